#!/usr/bin/env bash
# Demonstrate the three subsystems on a temporary copy of the examples.
set -eu
copy=$(mktemp -d)
trap 'rm -rf "$copy"' EXIT
examples=$(dirname "$0")
cp -R "$examples/worker-1" "$examples/ci" "$copy"
cd "$copy"

# Usage: show EXPECTED_EXIT_CODE COMMAND...
show() {
    local expected=$1 status=0
    shift
    printf '$ %s\n' "$*"
    "$@" || status=$?
    echo
    if [ "$status" -ne "$expected" ]; then
        echo "Expected exit code $expected, got $status." >&2
        exit 1
    fi
}

echo "# 1. Memory Manager: after a reboot, kubelet rejects its checkpoint."
show 1 memqos validate-checkpoint --root worker-1/rebooted
echo "# Repair the checkpoint. The demo works on a copy."
show 0 memqos rebaseline-checkpoint --root worker-1/rebooted --write
echo "# kubelet now accepts it."
show 0 memqos validate-checkpoint --root worker-1/rebooted

echo "# 2. Memory QoS: preview the cgroup values for three workloads."
show 0 memqos plan-cgroups ci/pods.yaml --kubelet-config ci/kubelet-next.yaml --capacity 64Gi

echo "# 3. OOM handling: find the pod that the Talos policy would kill first."
show 0 memqos select-victim --root worker-1/after.tar.gz -f worker-1/pods.json

echo "# Next: docs/quick-start.md"
