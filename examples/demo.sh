#!/usr/bin/env bash
# Demonstrate what memqos does. The commands also work in the root directory of a clone.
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
echo "# 1. Catch a wrong memory size"
echo "# This manifest requests 512m of memory instead of 512Mi. Kubernetes accepts it."
show 1 3 memqos plan-cgroups examples/repository

echo "# 2. Find out why a container was OOMKilled"
echo "# The kernel log shows that this sidecar was killed because another process had"
echo "# filled the node, so a higher limit for the sidecar would not help."
show 1 3 memqos explain-oom examples/dmesg.txt

echo "# 3. Turn on Memory QoS without making containers hang (KEP-2570)"
echo "# kubelet can protect memory requests and throttle containers near their limits."
echo "# A week of peak usage from Prometheus shows which throttling factor is safe."
show 1 3 memqos plan-cgroups examples/rollout/shop.yaml \
    --peaks examples/rollout/peaks.json --memory-throttling-factor 0.9
echo "# This CI check finds a workload that a proposed configuration puts at risk."
show 1 3 memqos plan-cgroups examples/ci/pods.yaml \
    --kubelet-config examples/ci/kubelet-next.yaml --capacity 64Gi --fail-on warning

echo "# 4. Repair a kubelet that does not start after a reboot (KEP-6232)"
echo "# kubelet records the size of each NUMA node in a checkpoint file. On this"
echo "# example node, a reboot moved the kernel in memory and changed those sizes."
show 0 0 cp -R examples/worker-1/rebooted/. node
echo "# The change is called drift. The kernel's size determines how much is harmless."
show 0 3 memqos derive-tolerance --root node
echo "# Released versions of kubelet refuse to start if there is any drift."
show 1 2 memqos validate-checkpoint --root node
echo "# A kubelet with the tolerance that KEP-6232 proposes would start."
show 0 2 memqos validate-checkpoint --root node --drift-tolerance auto
echo "# memqos uses the same tolerance to update the sizes in the checkpoint."
show 0 1 memqos rebaseline-checkpoint --root node --write
echo "# The repaired checkpoint passes the check that failed before."
show 0 1 memqos validate-checkpoint --root node

echo "# 5. See which pod Talos would kill"
echo "# Talos Linux kills a pod when system services stall for lack of memory. memqos"
echo "# replays a recording of such a stall to show which pod Talos would kill."
show 0 3 memqos replay-oom examples/recordings/storm.jsonl.gz -f examples/recordings/pods.yaml

echo "# To learn how to check your own nodes, read docs/doctor.md."
