# Copy this file to .github/workflows/. It expects the kubelet configuration in
# node/kubelet.yaml. The runner's image has Helm and Kustomize.
# Rendering is not a sandbox: add no secrets to this job, and do not use pull_request_target.
name: memory-qos
on:
  pull_request:  # Do not filter by path: a required check that is skipped blocks the merge.
permissions:
  contents: read
jobs:
  plan-cgroups:
    runs-on: ubuntu-24.04
    timeout-minutes: 10  # memqos has a timeout for each run of Helm or Kustomize, but not overall.
    env:
      CONFIG: node/kubelet.yaml
      MEMQOS_KUBELET_VERSION: "1.37"
      MEMQOS_CAPACITY: 64Gi
    steps:
    - uses: actions/checkout@v5
      with:
        fetch-depth: 2  # HEAD merges the pull request, so HEAD^ is the base branch.
        persist-credentials: false
    - uses: actions/setup-python@v6
      with:
        python-version: "3.13"
    - name: Install memqos  # Use a pinned commit from your copy of the memqos repository.
      run: pip install git+https://github.com/OWNER/memqos@COMMIT
    - name: Refuse a link that leaves the repository
      run: |
        if [[ "$(realpath -m --relative-base=. "$CONFIG")" =~ ^(/|\.git/) ]]; then
          echo "::error::$CONFIG must be a file in the repository."
          exit 1
        fi
    # This step never fails, so that a pull request can add or repair the configuration.
    - name: Preview the change and annotate the pull request
      run: |
        git worktree add --quiet --force --detach "$RUNNER_TEMP/base" HEAD^ || true
        base="$RUNNER_TEMP/base/$CONFIG"
        options=(--kubelet-config "$CONFIG")
        if cmp -s "$base" "$CONFIG"; then
          echo "$CONFIG is unchanged."
        elif memqos plan-cgroups --kubelet-config "$base" --validate ignore --fail-on error \
          < /dev/null > /dev/null
        then
          options=(--kubelet-config "$base" --diff "$CONFIG")
        else
          echo "::notice::No preview: the base branch has no valid $CONFIG."
        fi
        memqos plan-cgroups . "${options[@]}" -o github || true
    # To fail if a chart or kustomization stops rendering, save a baseline with -o json, and add:
    #   --baseline baseline.json --fail-on not-rendered
    - name: Check the proposed configuration and the manifests
      run: memqos plan-cgroups . --kubelet-config "$CONFIG" -o text
