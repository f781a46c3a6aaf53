#!/bin/sh
# Collect the files that memqos reads from a node without Python. Needs POSIX sh or BusyBox.
#
#   ssh node sudo sh -s -- [--root-dir DIR] [--no-cgroups] < collect.sh > node.tar
#
# To check the node, add kubelet's files to the result as memqos' guide docs/any-node.md shows.
# --root-dir is kubelet's --root-dir. Set ROOT=/host if the node is mounted there.
# The script inspects no other process, executes nothing it finds, and copies no configuration.
# Exit code 3 means that the archive is incomplete. Its file memqos/not-collected says why.
set -u
umask 077
export LC_ALL=C

CGROUP_FILES='cgroup.events memory.current memory.events memory.events.local memory.high memory.low
memory.max memory.min memory.oom.group memory.peak memory.pressure memory.stat
memory.swap.max cpuset.mems cgroup.controllers'

fail() { printf 'collect.sh: %s\n' "$2" >&2; exit "$1"; }
missing() { printf '%s\n' "$1" >>"$work/memqos/not-collected" || exit 3; }

# absent FILE: false if the file exists, or if an ancestor cannot be searched to find out.
absent() {
    path=./$1
    [ -e "$path" ] && return 1
    until [ -e "$path" ]; do path=${path%/*}; done
    [ -x "$path" ]
}

# copy FILE [TARGET]: use cat, because files in /proc and /sys report the wrong size.
# An unreadable file becomes a directory, so that memqos does not mistake it for an absent one.
copy() {
    target=$work/${2:-$1}
    absent "$1" && return 1
    mkdir -p "${target%/*}"
    [ -f "$1" ] && cat "$1" >"$target" 2>/dev/null && return
    rm -f "$target" && mkdir "$target"
    missing "/${1#./} cannot be read"
}

# extract FILE GREP_ARGUMENT...: copy only the matches, because the rest can be secret.
extract() {
    file=$1 && shift
    absent "$file" && return
    [ -f "$file" ] && { grep -s "$@" "$file" >"$work/$file" || [ $? = 1 ]; } && return
    rm -f "$work/$file"
    missing "/$file cannot be read"
}

# Print the kernel's entries of /proc/iomem as if it started at 0, because its address is secret.
# The file is sorted by address. Its lines are like "  3b600000-3c5fffff : Kernel code".
kernel_sizes() {
    base=
    while IFS=' :-' read -r start end name; do
        case $start$end in '' | *[!0-9a-f]*) continue ;; esac
        case $name in
        'Kernel code' | 'Kernel rodata' | 'Kernel data' | 'Kernel bss')
            if [ $((0x$end)) = 0 ]; then offset=0; else offset=${base:=$start}; fi ;;
        'Crash kernel' | 'Crash kernel (low)') offset=$start ;;
        *) continue ;;
        esac
        printf '%08x-%08x : %s\n' $((0x$start - 0x$offset)) $((0x$end - 0x$offset)) "$name"
    done <proc/iomem
    # This tells a complete file from an empty one, even if it does not list the kernel.
    if grep -q ' : System RAM' proc/iomem; then echo '00000000-00000000 : System RAM'; fi
}

has_os_id() { grep -Eqs "^ID=[\"']?$1[\"']?\$" etc/os-release; }
is_enabled() { [ -L "etc/systemd/system/multi-user.target.wants/$1.service" ]; }

# Print the node's key in memqos' table of distributions. The kernel's release identifies Talos.
distribution() {
    openshift_ca='^[^#]*clientCAFile.*[ "]/etc/kubernetes/kubelet-ca\.crt'
    if grep -qs "$openshift_ca" etc/kubernetes/kubelet.conf; then echo openshift
    elif has_os_id bottlerocket; then echo bottlerocket
    elif [ -e etc/eks/kubelet/environment ]; then echo eks
    elif [ -e home/kubernetes/kubelet-config.yaml ] && has_os_id cos; then echo gke-cos
    elif [ -e home/kubernetes/kubelet-config.yaml ]; then echo gke
    elif is_enabled kubelet; then return # The units below can be left over.
    elif is_enabled rke2-server || is_enabled rke2-agent; then echo rke2
    elif is_enabled k3s || is_enabled k3s-agent; then echo k3s
    fi
}

root_dir=/var/lib/kubelet
cgroups=yes
while [ $# -gt 0 ]; do
    case $1 in
    --no-cgroups) cgroups= ;;
    --root-dir=*) root_dir=${1#*=} ;;
    --root-dir) [ $# -gt 1 ] || fail 2 "--root-dir needs a directory"; root_dir=$2; shift ;;
    *) fail 2 "unknown argument $1; expected --root-dir DIR or --no-cgroups" ;;
    esac
    shift
done
case $root_dir in /*) ;; *) fail 2 "--root-dir must be an absolute path" ;; esac
[ -t 1 ] && fail 2 "the output is a tar archive; redirect it to a file"

cd "${ROOT:-/}" || exit 3
for parent in "${TMPDIR:-/run}" /run /dev/shm /tmp; do
    work=$(mktemp -d "$parent/memqos-collect.XXXXXX" 2>/dev/null) && break
done
[ -n "$work" ] || fail 3 "there is no writable temporary directory; set TMPDIR"
trap 'rm -rf "$work"' EXIT
trap 'exit 130' HUP INT PIPE TERM
mkdir -p "$work/memqos" "$work/proc/self" "$work/sys/kernel/mm"

for file in meminfo sys/kernel/osrelease; do
    copy "proc/$file" || missing "/proc/$file does not exist"
done
if [ -f proc/iomem ] && [ -r proc/iomem ]; then kernel_sizes >"$work/proc/iomem" || exit 3; fi
grep -qs '^ *0*[1-9a-f]' proc/iomem || missing "/proc/iomem has no addresses; run as root"
copy proc/swaps
extract proc/stat '^btime '
extract proc/self/smaps -m 1 '^KernelPageSize:'
copy proc/uptime
copy sys/devices/system/cpu/online
copy sys/kernel/mm/lru_gen/enabled
[ -d sys/kernel/mm/hugepages ] && mkdir "$work/sys/kernel/mm/hugepages"
[ -d sys/devices/system/node/node0 ] || missing "/sys/devices/system/node has no NUMA nodes"
for node in sys/devices/system/node/node[0-9]*; do
    [ -d "$node/hugepages" ] && mkdir -p "$work/$node/hugepages"
    for file in "$node/meminfo" "$node/cpulist" "$node"/hugepages/*/nr_hugepages; do
        copy "$file"
    done
done

key=$(distribution)
[ -z "$key" ] || echo "$key" >"$work/memqos/distribution" || exit 3
printf '%s\n' "$root_dir" >"$work/memqos/kubelet-root-dir" || exit 3
if ! copy ".$root_dir/memory_manager_state" var/lib/kubelet/memory_manager_state; then
    mkdir -p "$work/var/lib/kubelet/memory_manager_state" # An absent file means a first start.
    missing "$root_dir/memory_manager_state does not exist; pass kubelet's --root-dir"
fi
copy ".$root_dir/cpu_manager_state" var/lib/kubelet/cpu_manager_state

if [ -n "$cgroups" ]; then
    extract proc/mounts -E '^[^ ]+ [^ ]+ cgroup2? '
    [ -s "$work/proc/mounts" ] || rm -f "$work/proc/mounts" # An empty file counts as damaged.
    for logs in var/log/pods var/log/containers; do # Copy only the names.
        absent "$logs" || [ -r "$logs/." ] || missing "/$logs cannot be read"
        for entry in "$logs"/*; do
            [ -e "$entry" ] || [ -L "$entry" ] || continue
            mkdir -p "$work/$entry" || exit 3
        done
    done
    # Pods can name cgroups, so the names are passed as arguments, and never parsed or printed.
    # A cgroup may disappear meanwhile, and reading memory.pressure fails if PSI is disabled.
    errors=$(WORK=$work FILES=$CGROUP_FILES find sys/fs/cgroup -type d -exec sh -c '
        for cgroup; do
            mkdir -p "$WORK/$cgroup" || echo error
            for name in $FILES; do
                file=$cgroup/$name
                [ -r "$cgroup/." ] && [ ! -f "$file" ] && continue
                cat "$file" >"$WORK/$file" && continue
                rm -f "$WORK/$file"
                [ -d "$cgroup" ] && [ "$name" != memory.pressure ] || continue
                mkdir "$WORK/$file"
                echo error
            done
            [ -d "$cgroup" ] || rm -rf "${WORK:?}/$cgroup"
        done' sh {} + 2>/dev/null)
    absent sys/fs/cgroup || [ -d "$work/sys/fs/cgroup" ] || errors=error
    [ -z "$errors" ] || missing "some files in /sys/fs/cgroup cannot be read"
    v1_marker=sys/fs/cgroup/memory/cgroup.procs
    [ -f "$v1_marker" ] && : >"$work/$v1_marker"
fi

tar -C "$work" -cf - . || exit 3
[ -e "$work/memqos/not-collected" ] || exit 0
sed 's/^/collect.sh: not collected: /' "$work/memqos/not-collected" >&2
exit 3
