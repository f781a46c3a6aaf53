#!/bin/bash
# Run one workload without and then with memory.high, in a new pod each time, and compare them.
set -eu
cgroups=/sys/fs/cgroup

start_pod() { # NAME DIGIT MEMORY_HIGH
  local uid=5f0c9a1e-000$2-4b6d-9c3a-0d2e6f7a0000 id name
  id=$(printf "$2%.0s" {1..64})
  container=$cgroups
  for name in kubepods burstable "pod$uid" "$id"; do
    echo +memory > "$container/cgroup.subtree_control"
    container+=/$name
    mkdir -p "$container"
  done
  mkdir -p "/var/log/pods/shop_$1_$uid" /var/log/containers
  touch "/var/log/containers/$1_shop_app-$id.log"
  echo 64M > "$container/memory.max"
  echo "$3" > "$container/memory.high"
  memtool drop /scratch/data
  (echo $BASHPID > "$container/cgroup.procs" && exec memtool reread /scratch/data 10) > "$1.log" &
  until [ -s "$1.log" ]; do sleep 0.1; done
}

await_two_passes() { # NAME
  local target=$(($(wc -l < "$1.log") + 2))
  until [ "$(wc -l < "$1.log")" -ge $target ]; do sleep 0.1; done
}

# The file fits below memory.max, but not below memory.high.
memtool mkfile /scratch/data 32

start_pod web-5d8f7c9b6d-x2x7k 1 max
memqos measure-events --interval 1s -o json > off.json || [ $? = 1 ] # Exit 1 only reports findings.
echo 1 > "$container/cgroup.kill"
wait
rmdir "$container" "${container%/*}"

start_pod web-7f6c5b4d9c-q8w4z 2 24M
memqos snapshot --allow-incomplete before.tar
await_two_passes web-7f6c5b4d9c-q8w4z
sleep 3 # The time of a collected archive can be a second early, because btime has no fraction.
sh /job/in/collect.sh > after.tar || [ $? = 3 ] # This node has no checkpoint to collect.
echo 1 > "$container/cgroup.kill"
