#!/usr/bin/env bash
# Demonstrate the three designs. The commands also work in the root directory of a clone.
set -eu
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cp -R "$(dirname "$0")" "$work/examples"
cd "$work"

# Run a command, and print the first paragraphs of its output.
# Usage: show EXPECTED_EXIT_CODE PARAGRAPHS COMMAND...
show() {
    local expected=$1 paragraphs=$2 status=0
    shift 2
    printf '$ %s\n' "$*"
    "$@" >output || status=$?
    awk -v RS= -v last="$paragraphs" '
        NR <= last { print (NR > 1 ? "\n" : "") $0 }
        END { print (NR > last ? "…\n" : "") }' output
    if [ "$status" -ne "$expected" ]; then
        echo "Expected exit code $expected, got $status." >&2
        exit 1
    fi
}

echo "# To repeat these commands in the clone, first run: . .venv/bin/activate"
echo
echo "# 1. Memory Manager drift (KEP-6232)"
show 0 0 cp -R examples/worker-1/rebooted/. node
echo "# A reboot moved the kernel image. Its size in /proc/iomem bounds the drift."
show 0 3 memqos derive-tolerance --root node
echo "# Today's kubelet rejects any drift."
show 1 2 memqos validate-checkpoint --root node
echo "# A kubelet with KEP-6232 would tolerate the same drift."
show 0 2 memqos validate-checkpoint --root node --drift-tolerance auto
echo "# Until then, memqos repairs the checkpoint by the same rule."
show 0 1 memqos rebaseline-checkpoint --root node --write
show 0 1 memqos validate-checkpoint --root node

echo "# 2. Memory QoS (KEP-2570)"
echo "# Protecting memory requests would put the database at risk."
show 1 3 memqos plan-cgroups examples/ci/pods.yaml \
    --kubelet-config examples/ci/kubelet-next.yaml --capacity 64Gi --fail-on warning

echo "# 3. The Talos OOM handler"
echo "# In this recording, a pod takes all memory and system services stall."
show 0 3 memqos replay-oom examples/recordings/storm.jsonl.gz -f examples/recordings/pods.yaml

echo "# Next: docs/quick-start.md"
