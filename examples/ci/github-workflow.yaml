# Copy this file to .github/workflows/. It expects the kubelet configuration in
# node/kubelet.yaml. The runner's image has Helm and Kustomize.
# Rendering is not a sandbox: add no secrets to this job, and do not use pull_request_target.
name: memory-qos
on:
  pull_request:  # Do not filter by path: a required check that is skipped blocks the merge.
permissions:
  contents: read
  security-events: write
jobs:
  plan-cgroups:
    runs-on: ubuntu-24.04
    timeout-minutes: 10  # memqos limits only each run of Helm or Kustomize.
    steps:
    - uses: actions/checkout@v5
      with:
        persist-credentials: false
    - uses: actions/setup-python@v6
      with:
        python-version: "3.13"
    - name: Install memqos  # From a pinned commit of your copy of its repository.
      run: pip install git+https://github.com/OWNER/memqos@COMMIT
    # To fail if a target stops rendering, save a baseline with -o json, and add:
    #   --baseline baseline.json --fail-on not-rendered
    - name: Plan the cgroups
      run: >-
        memqos plan-cgroups . --kubelet-config node/kubelet.yaml --kubelet-version 1.37
        --capacity 64Gi -o sarif > memory-qos.sarif
    - name: Show the findings in the pull request
      if: always() && hashFiles('memory-qos.sarif') != ''
      uses: github/codeql-action/upload-sarif@v4
      with:
        sarif_file: memory-qos.sarif
        category: memory-qos
