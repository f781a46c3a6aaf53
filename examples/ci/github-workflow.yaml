# Copy this file to .github/workflows/. The runner's image has Python, Helm and Kustomize.
# Rendering is not a sandbox: add no secrets to this job, and do not use pull_request_target.
# A pull request can use up the runner's memory. If you host the runner, limit the job's memory.
name: memory-qos
on:
  pull_request:  # Do not filter by path: a required check that is skipped blocks the merge.
permissions:
  contents: read
jobs:
  plan-cgroups:
    runs-on: ubuntu-26.04
    timeout-minutes: 10  # memqos has a timeout for each run of Helm or Kustomize, but not overall.
    steps:
    - uses: actions/checkout@v7
      with:
        fetch-depth: 2  # HEAD merges the pull request, so HEAD^ is the base branch.
        persist-credentials: false
    - uses: OWNER/memqos/.github/actions/plan-cgroups@COMMIT  # Your copy of the memqos repository.
      # with:
      #   kubelet-config: node/kubelet.yaml  # This replaces the file or list in .memqos.yaml.
      #   download-dependencies: true  # For remote charts. A pull request chooses their URLs.
