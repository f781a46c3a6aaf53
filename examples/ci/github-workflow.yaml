# Copy this file to .github/workflows/. It expects a kustomization in deploy/ and the kubelet
# configuration in node/kubelet.yaml. Add "buildMetadata: [originAnnotations]" to the
# kustomization, so that findings point to the source files.
name: memory-qos
on:
  pull_request:
    paths: ["deploy/**", "node/**"]
permissions:
  contents: read
  security-events: write
jobs:
  plan-cgroups:
    runs-on: ubuntu-24.04
    steps:
    - uses: actions/checkout@v5
    - uses: actions/setup-python@v6
      with:
        python-version: "3.13"
    - name: Install memqos  # Build the wheel with "pip wheel --no-deps ." and commit it.
      run: pip install ./memqos-0.1.0-py3-none-any.whl
    - name: Plan the cgroups
      shell: bash  # Enables pipefail, so that a kustomize error fails the job.
      run: >-
        kustomize build deploy |
        memqos plan-cgroups -f - --kubelet-config node/kubelet.yaml --capacity memory=64Gi
        --source-dir deploy --fail-on warning -o sarif > memory-qos.sarif
    - name: Show the findings in the pull request
      if: always() && hashFiles('memory-qos.sarif') != ''
      uses: github/codeql-action/upload-sarif@v4
      with:
        sarif_file: memory-qos.sarif
        category: memory-qos
