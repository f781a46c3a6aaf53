#!/bin/bash
# Provoke one OOM kill per cause, and save the kernel log of each as SCENARIO.log.
set -u
cgroups=/sys/fs/cgroup
container=kubepods/burstable/pod5f0c9a1e-0001-4b6d-9c3a-0d2e6f7a0001/$(printf '3c9e%.0s' {1..16})
service=system.slice/backup.service
neighbor=system.slice/neighbor.service

create() { # CGROUP [LIMIT]
  local directory=$cgroups name
  for name in ${1//\// }; do
    echo +memory > "$directory/cgroup.subtree_control"
    directory+=/$name
    mkdir -p "$directory"
  done
  echo "${2:-max}" > "$directory/memory.max"
}

run() ( # CGROUP OOM_SCORE_ADJ COMMAND...
  echo $BASHPID > "$cgroups/$1/cgroup.procs"
  echo "$2" > /proc/self/oom_score_adj
  exec "${@:3}" > /dev/null
)

start_idle_process() {
  run "$container" 998 /tmp/sidecar 1000 &
  until grep -qsx sidecar /proc/[0-9]*/comm; do sleep 0.1; done
}

start_service() { # NAME PROCESS_COUNT PYTHON_CODE
  create "$neighbor"
  echo 0 > "$cgroups/$neighbor/memory.swap.max"
  ln -s /usr/bin/python3 "/tmp/$1"
  mkfifo "/tmp/$1.ready"
  exec 3<> "/tmp/$1.ready"
  run "$neighbor" 0 "/tmp/$1" -ISc "import mmap, os, signal
$3
os.write(3, b'.')
signal.pause()" &
  read -r -t 120 -N "$2" -u 3 || { echo "$1 did not start" >&2 && exit 1; }
  echo "$SECONDS s: started $1" >&2
}

stop_service() {
  echo 1 > "$cgroups/$neighbor/cgroup.kill"
  until rmdir "$cgroups/$neighbor" 2> /dev/null; do sleep 0.2; done
}

save() { # SCENARIO
  echo 1 > "$cgroups/$container/cgroup.kill"
  wait
  busybox dmesg -c > "$1.log"
  rmdir "$cgroups/$container"
  echo "$SECONDS s: saved $1" >&2
}

# The kernel logs the name of the executable. dd allocates one buffer of its block size.
ln -s /usr/bin/dd /tmp/worker
ln -s /usr/bin/dd /tmp/backup-agent
ln -s /usr/bin/sleep /tmp/sidecar
allocate=(if=/dev/zero of=/dev/null bs=1G count=1 iflag=fullblock)
echo 1 > /proc/sys/vm/overcommit_memory # as kubelet does
echo -1000 > /proc/self/oom_score_adj
busybox dmesg -c > /dev/null

create "$container" 64M
run "$container" 998 /tmp/worker "${allocate[@]}"
save own-limit

create "$container" 64M
echo 1 > "$cgroups/$container/memory.oom.group"
start_idle_process
run "$container" 998 /tmp/worker "${allocate[@]}"
save group-kill

create "$container" 64M
run "$container" 998 /tmp/worker if=/dev/zero of=/tmp/empty-dir bs=64k count=2048
rm /tmp/empty-dir
save tmpfs

create "$container"
create "$service"
start_idle_process
run "$service" 0 /tmp/backup-agent "${allocate[@]}"
save bystander

create "$container"
echo 160 > /proc/sys/vm/nr_hugepages
run "$container" 998 /tmp/worker "${allocate[@]}"
echo 0 > /proc/sys/vm/nr_hugepages
save hugepages

# Eight workers map the same 64Mi, so their RSS adds up to more than the node has.
create "$container"
start_service database 8 "shared = mmap.mmap(-1, 64 << 20, mmap.MAP_SHARED | mmap.MAP_POPULATE)
os.fork(), os.fork(), os.fork()
shared[::4096]"
run "$container" 998 /tmp/worker "${allocate[@]}"
stop_service
save shared-mapping

# The cache cannot swap, so it has more resident memory than the leak.
create "$container"
busybox umount /scratch
busybox mkswap /dev/vde > /dev/null
busybox swapon /dev/vde
start_service cache 1 "private = mmap.mmap(-1, 300 << 20, mmap.MAP_PRIVATE | mmap.MAP_POPULATE)"
run "$container" 998 /tmp/worker "${allocate[@]}"
stop_service
save swapped-leak
busybox swapoff /dev/vde

# The kernel limits full reports to ten in five seconds.
sleep 5
create "$container" 16M
# An unkillable worker prints reports until they overwrite the first one in the kernel's buffer.
# The guard stops it after that report. As a real-time task on the same CPU, it cannot fall behind.
busybox taskset -p 1 $$ > /dev/null
start_service guard 1 "os.sched_setscheduler(0, os.SCHED_FIFO, os.sched_param(1))
log = os.open('/dev/kmsg', os.O_RDONLY)
os.lseek(log, 0, os.SEEK_END)
os.write(3, b'.')
while b'no killable processes' not in os.read(log, 8192):
    pass
os.write(os.open('$cgroups/$container/cgroup.kill', os.O_WRONLY), b'1')"
run "$container" -1000 /tmp/worker if=/dev/zero of=/dev/null bs=32M count=1
stop_service
save nothing-killable
sed -i '/no killable processes/q' nothing-killable.log
