# The working directory holds an untrusted pull request. Python runs with -I, so that it imports
# nothing from there, and inputs go through env, so that they cannot become shell code.
name: memqos plan-cgroups
description: Check the memory settings of the manifests, Helm charts and kustomizations in a repository
inputs:
  kubelet-config:
    description: The path of the kubelet configuration. The action previews changes to this file.
    default: ""
  download-dependencies:
    description: Set to true to download remote charts and dependencies, from URLs that a pull request can choose.
    default: "false"
  download-options:
    description: Options for memqos download-charts, such as --allow-host HOST, separated by white space.
    default: ""
  allow-empty:
    description: Set to true to pass if there is nothing to check until a later step renders it.
    default: "false"
runs:
  using: composite
  steps:
  - id: refuse-link
    name: Refuse a link that leaves the repository
    if: inputs.kubelet-config != ''
    shell: bash
    env:
      CONFIG: ${{ inputs.kubelet-config }}
    run: |
      # A directory is refused too, because memqos would follow the links in it.
      # That test cannot use $real, which loses any newline at the end of a name.
      real=$(realpath -e --relative-base=. -- "$CONFIG") || true
      if [[ ! $real || ! -f $CONFIG || $real =~ ^(/|\.git/) ]]; then
        echo "::error::$CONFIG must be a file in the repository."
        exit 1
      fi
  - id: install
    name: Install memqos
    shell: bash
    # pip runs rustc, and a rust-toolchain.toml in the working directory can choose that program.
    working-directory: ${{ runner.temp }}
    run: |
      source="$GITHUB_ACTION_PATH/../../.."
      installer="$RUNNER_TEMP/memqos-installer"
      venv="$RUNNER_TEMP/memqos"
      # The runner's python3 can be too old for memqos. uv downloads Python 3.15 if it is missing.
      python3 -I -m venv --clear "$installer"
      "$installer/bin/python" -I -m pip install --quiet --constraint "$source/hack/constraints.txt" uv
      "$installer/bin/uv" venv --quiet --clear --no-project --python 3.15 "$venv"
      "$venv/bin/python" -I -m ensurepip > /dev/null
      "$venv/bin/python" -I -m pip install --quiet "$source"
      # Later steps get memqos, but keep their own python and pip.
      mkdir "$venv/path"
      ln -s ../bin/memqos "$venv/path"
      echo "$venv/path" >> "$GITHUB_PATH"
  - id: download
    name: Download charts
    if: inputs.download-dependencies == 'true'
    shell: bash
    env:
      OPTIONS: ${{ inputs.download-options }}
    run: |
      export MEMQOS_CHART_DIR="$RUNNER_TEMP/memqos-charts"
      echo "MEMQOS_CHART_DIR=$MEMQOS_CHART_DIR" >> "$GITHUB_ENV"
      read -r -a arguments <<< "${OPTIONS//$'\n'/ }"
      # The check decides: a missing chart makes it UNKNOWN, unless a baseline accepts that.
      memqos download-charts . "${arguments[@]}" -o text || true
  # This step never fails, so that a pull request can add or repair the configuration.
  - id: preview
    name: Preview the change and annotate the pull request
    shell: bash
    env:
      CONFIG: ${{ inputs.kubelet-config }}
      ALLOW_EMPTY: ${{ inputs.allow-empty == 'true' && 'true' || '' }}
    run: |
      options=()
      if [[ $CONFIG ]]; then
        options=(--kubelet-config "$CONFIG")
        checkout=$(mktemp -d -p "$RUNNER_TEMP")
        git worktree add --quiet --detach "$checkout" HEAD^ || true
        base="$checkout/$CONFIG"
        if cmp -s "$base" "$CONFIG"; then
          echo "$CONFIG is unchanged."
        elif memqos plan-cgroups --kubelet-config "$base" --validate ignore --fail-on error \
          < /dev/null > /dev/null
        then
          options=(--kubelet-config "$base" --diff "$CONFIG")
        else
          echo "::notice::No preview: the base branch has no valid $CONFIG, or fetch-depth is 1."
        fi
      fi
      memqos plan-cgroups . ${ALLOW_EMPTY:+--allow-empty} "${options[@]}" -o github || true
  - id: check
    name: Check the proposed configuration and the manifests
    shell: bash
    env:
      CONFIG: ${{ inputs.kubelet-config }}
      ALLOW_EMPTY: ${{ inputs.allow-empty == 'true' && 'true' || '' }}
    run: |
      memqos plan-cgroups . ${ALLOW_EMPTY:+--allow-empty} ${CONFIG:+--kubelet-config "$CONFIG"} -o text
