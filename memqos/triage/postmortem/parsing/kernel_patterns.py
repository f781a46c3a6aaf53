"""The messages of the kernel's OOM report."""

from __future__ import annotations

import re


_NUMBER = r"([0-9]{1,18})"

# These patterns are matched at the start of a message. A process name has at most 15 bytes.
_NO_JSON_KEY = r'(?!.{0,13}" ?: ?")'  # A key such as "output" is short enough to pass for a name.
HEADER = re.compile(_NO_JSON_KEY + r"(?:\\x[0-9a-f]{2}|.){0,16} invoked oom-killer:(.*)")
OTHER_DUMP = re.compile(r".{0,16}: page allocation (?:failure|stalls)|sysrq: .{0,9}Show Memory")
CHARGE_FRAME = re.compile(r"(?:\[<\w+>\] )?mem_cgroup_(?:out_of_memory|oom_synchronize)\+")
USAGE = re.compile(rf"memory: usage {_NUMBER}kB, limit {_NUMBER}kB")
CGROUP_SWAP = re.compile(rf"(memory\+)?swap: usage {_NUMBER}kB(?:, limit {_NUMBER}kB)?")
NODE_SWAP = re.compile(rf"(Free|Total) swap += {_NUMBER}kB")
KMEM_USAGE = re.compile(rf"kmem: usage {_NUMBER}kB")
STATS_HEADER = re.compile(r"Memory cgroup stats for (?:(/.{0,999}?):(?= |$|anon |cache ))?(.*)")
STAT = re.compile(
    r"(anon|file|shmem|kernel|kernel_stack|pagetables|percpu|slab|sock|file_dirty|file_writeback"
    rf"|file_mapped|unevictable|total_(?:rss|cache|shmem|dirty|writeback|mapped_file)) {_NUMBER}$"
)
NODE_COUNTERS = re.compile(
    r"(?:active_anon|active_file|unevictable|slab_reclaimable|mapped|sec_pagetables|free):[0-9]+ "
)
NUMA_NODE_ANON = re.compile(rf"Node [0-9]+ active_anon:{_NUMBER}kB")
NODE_TOTAL = re.compile(rf"{_NUMBER} pages (RAM|reserved)")
FREE_LIST = re.compile(r"(?:Node [0-9]+ )?\w{1,9}: [0-9]+\*(4|16|64)kB ")
HUGEPAGES = re.compile(
    rf"Node [0-9]+ hugepages_total={_NUMBER} hugepages_free={_NUMBER} \S+ "
    rf"hugepages_size={_NUMBER}kB"
)
SLAB_CACHE = re.compile(rf"([\w.-]{{1,64}})(?:\(\S{{1,200}}\))? +[0-9]+KB +{_NUMBER}KB$")
TASK_HEADER = re.compile(r"\[ *pid *\]( +uid +tgid +total_vm +rss .{0,200}oom_score_adj) name")
TASK_ROW = re.compile(rf"\[ *{_NUMBER}\]( +[0-9].*)")
# A row whose header is missing. Its third number, the tgid, repeats the PID.
HEADLESS_TASK_ROW = re.compile(r"\[ *([0-9]+)\]( +[0-9]+ +\1(?: +-?[0-9]+){5,8}) +\S")
SUMMARY = re.compile(
    r"oom-kill:(?:constraint=CONSTRAINT_(NONE|CPUSET|MEMORY_POLICY|MEMCG)\b|,cpuset=)"
)
LEGACY_SUMMARY = re.compile(r"Task in (\S+) killed as a result of limit of (\S+)")
_PROCESS = (
    r" process (?P<pid>[0-9]{1,10})(?:, UID [0-9]+,)? \((?P<name>.{0,64})\)(?P<details>[, ].*|$)"
)
_SCOPE = r"(?P<scope>Memory cgroup out|Out) of memory(?: \(\w+\))?: "
LEGACY_CHOICE = re.compile(rf"{_SCOPE}Kill{_PROCESS}")
KILLED_PROCESS = re.compile(rf"(?:{_SCOPE})?Killed{_PROCESS}")
REAPED = re.compile(rf"oom_reaper: reaped{_PROCESS}")
GROUP = re.compile(r"Tasks in (\S+) are going to be killed due to memory\.oom\.group set")
NO_VICTIM = re.compile(r"(?:Kernel panic - not syncing: )?Out of memory and no killable process")

# These are searched within a message that one of the above has identified.
V1_STAT = re.compile(rf"\b(rss|cache|shmem|dirty|writeback|mapped_file):{_NUMBER}KB")
V1_ANON_LIST = re.compile(rf"\b(?:in)?active_anon:{_NUMBER}KB")
COUNTER = re.compile(rf"\b([a-z_]{{1,30}}):{_NUMBER}\b")
SUMMARY_SCOPE = re.compile(
    r",mems_allowed=[0-9,-]*,(?:global_oom,|oom_memcg=(/.{0,999}?),task_memcg=)"
)
SUMMARY_CGROUP = re.compile(r",task_memcg=(/.{0,999}?),task=")
SUMMARY_TASK = re.compile(r",task=(?P<name>.{0,64}),pid=(?P<pid>[0-9]{1,10}),uid=")
SUMMARY_NUMA_NODES = {
    "CPUSET": re.compile(r",mems_allowed=([0-9,-]+),(?:oom_memcg|global_oom)"),
    "MEMORY_POLICY": re.compile(r",nodemask=([0-9,-]+),cpuset="),
}
# crun runs every container in a child cgroup named "container", which identifies none.
SUMMARY_CPUSET = re.compile(
    r"[^,]+_CPUSET,nodemask=[^=]+,cpuset=(?!container,)([\w.:@-]{1,255}),mems_allowed="
)
PROCESS_SIZE = re.compile(rf"\b(total-vm|anon-rss|file-rss|shmem-rss):{_NUMBER}kB")
SCORE_ADJ = re.compile(r"oom_score_adj:(-?[0-9]{1,4})")
INTEGER = re.compile(r"-?[0-9]{1,18}")
