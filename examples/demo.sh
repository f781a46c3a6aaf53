#!/usr/bin/env bash
# The main job on nodes that ship with the project; each command is one a user would type.
set -u
cd "$(dirname "$0")/.." || exit 1  # where the commands can be pasted
failed=0

show() { # expected exit status, then the command
    local expected=$1 status=0
    shift
    printf '$ %s\n' "$*"
    "$@" || status=$?
    printf 'exit status %d\n\n' "$status"
    [ "$status" -eq "$expected" ] && return
    echo "expected exit status $expected; 'git checkout examples' undoes changes of these files" >&2
    failed=1
}

echo "# A reboot moved the kernel image to the other NUMA node, so kubelet 1.37 does not start:"
show 1 memqos validate-checkpoint --root examples/nodes/drifted
echo "# Re-baseline a copy of the node. kubelet then accepts the checkpoint:"
copy=$(mktemp -d) || exit 1
trap 'rm -rf "$copy"' EXIT
cp -R examples/nodes/drifted/. "$copy"
show 0 memqos rebaseline-checkpoint --root "$copy" --write
show 0 memqos validate-checkpoint --root "$copy"
echo "# The same drift on a kubelet with KEP-6232, which no release up to 1.38 includes:"
show 0 memqos validate-checkpoint --root examples/kep-6232
echo "# Half of a node's memory is gone:"
show 1 memqos validate-checkpoint --root examples/nodes/lost-dimm
echo "# Somebody edited the file:"
show 1 memqos validate-checkpoint --root examples/nodes/corrupt
exit "$failed"
