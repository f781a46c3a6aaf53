"""The messages of the kernel's OOM report, each with a sample.

A pod chooses its process names, so no pattern may let a name pass for another field, or take long
on a hostile line. A new message must also be listed in `wanted_lines`, or long logs lose it.

Source: mm/oom_kill.c, mm/memcontrol.c and mm/show_mem.c in Linux.
"""

from __future__ import annotations

import re


_NUMBER = r"([0-9]{1,18})"


# Each of the following patterns is matched at the start of a message.

# Rejects '"output": "...', because such a JSON key is short enough to pass for a process name.
_NO_JSON_KEY = r'(?!.{0,13}" ?: ?")'
# app invoked oom-killer: gfp_mask=0xcc0(GFP_KERNEL), order=0, oom_score_adj=0
# A process name has at most 15 bytes, each of which the log may escape.
HEADER = re.compile(_NO_JSON_KEY + r"(?:\\x[0-9a-f]{2}|.){0,16} invoked oom-killer:(.*)")
# app: page allocation failure: order:4
# sysrq: Show Memory
OTHER_DUMP = re.compile(r".{0,16}: page allocation (?:failure|stalls)|sysrq: .{0,9}Show Memory")
# mem_cgroup_out_of_memory+0x136/0x150
CHARGE_FRAME = re.compile(r"(?:\[<\w+>\] )?mem_cgroup_(?:out_of_memory|oom_synchronize)\+")

# memory: usage 98304kB, limit 98304kB, failcnt 136
USAGE = re.compile(rf"memory: usage {_NUMBER}kB, limit {_NUMBER}kB")
# cgroup v2: swap: usage 0kB, limit 0kB, failcnt 0
# cgroup v1: memory+swap: usage 5242880kB, limit 5242880kB, failcnt 8100
CGROUP_SWAP = re.compile(rf"(memory\+)?swap: usage {_NUMBER}kB(?:, limit {_NUMBER}kB)?")
# Total swap = 327676kB
NODE_SWAP = re.compile(rf"(Free|Total) swap += {_NUMBER}kB")
# kmem: usage 4kB, limit 8kB, failcnt 0
KMEM_USAGE = re.compile(rf"kmem: usage {_NUMBER}kB")
# Memory cgroup stats for /kubepods:
# Memory cgroup stats for /a: cache:0KB rss:4KB active_anon:4KB
# The groups are the path, which can contain colons or be cut off, and the rest of the line.
STATS_HEADER = re.compile(r"Memory cgroup stats for (?:(/.{0,999}?):(?= |$|anon |cache ))?(.*)")
# kernel 499712
STAT = re.compile(
    r"(anon|file|shmem|kernel|kernel_stack|pagetables|percpu|slab|sock|file_dirty|file_writeback"
    r"|file_mapped|active_file|inactive_file|unevictable"
    rf"|total_(?:rss|cache|shmem|dirty|writeback|mapped_file)) {_NUMBER}$"
)

# slab_reclaimable:384 slab_unreclaimable:2199
NODE_COUNTERS = re.compile(
    r"(?:active_anon|active_file|unevictable|slab_reclaimable|mapped|sec_pagetables|free):[0-9]+ "
)
# Node 0 active_anon:4kB inactive_anon:8kB
NUMA_NODE_ANON = re.compile(rf"Node [0-9]+ active_anon:{_NUMBER}kB")
# 130933 pages RAM
NODE_TOTAL = re.compile(rf"{_NUMBER} pages (RAM|reserved)")
# Node 0 DMA: 3*4kB (UM) 3*8kB (UM) 0*16kB ...
FREE_LIST = re.compile(r"(?:Node [0-9]+ )?\w{1,9}: [0-9]+\*(4|16|64)kB ")
# Node 0 hugepages_total=16 hugepages_free=16 hugepages_surp=0 hugepages_size=2048kB
HUGEPAGES = re.compile(
    rf"Node [0-9]+ hugepages_total={_NUMBER} hugepages_free={_NUMBER} \S+ "
    rf"hugepages_size={_NUMBER}kB"
)
# kmalloc-64              1024KB       2048KB
# The sizes are the used part and the total. A cgroup can follow the name in parentheses.
SLAB_CACHE = re.compile(rf"([\w.-]{{1,64}})(?:\(\S{{1,200}}\))? +[0-9]+KB +{_NUMBER}KB$")

# [  pid  ]   uid  tgid total_vm      rss pgtables_bytes swapents oom_score_adj name
TASK_HEADER = re.compile(r"\[ *pid *\]( +uid +tgid +total_vm +rss .{0,200}oom_score_adj) name")
# [  41877]     0 41877     1295      395    45056        0           998 cp
TASK_ROW = re.compile(rf"\[ *{_NUMBER}\]( +[0-9].*)")
# The same row, recognized without a header: its third number, the tgid, repeats the PID.
HEADLESS_TASK_ROW = re.compile(r"\[ *([0-9]+)\]( +[0-9]+ +\1(?: +-?[0-9]+){5,8}) +\S")

# oom-kill:constraint=CONSTRAINT_CPUSET,nodemask=(null),cpuset=a,mems_allowed=0,global_oom,...
SUMMARY = re.compile(
    r"oom-kill:(?:constraint=CONSTRAINT_(NONE|CPUSET|MEMORY_POLICY|MEMCG)\b|,cpuset=)"
)
# Task in /a killed as a result of limit of /a
LEGACY_SUMMARY = re.compile(r"Task in (\S+) killed as a result of limit of (\S+)")
# The parts that the next three messages share. The scope is "Out" if the node was full.
_PROCESS = (
    r" process (?P<pid>[0-9]{1,10})(?:, UID [0-9]+,)? \((?P<name>.{0,64})\)(?P<details>[, ].*|$)"
)
_SCOPE = r"(?P<scope>Memory cgroup out|Out) of memory(?: \(\w+\))?: "
# Out of memory: Kill process 7 (app) score 1 or sacrifice child
LEGACY_CHOICE = re.compile(rf"{_SCOPE}Kill{_PROCESS}")
# Memory cgroup out of memory: Killed process 400 (supervisor) total-vm:6000kB, anon-rss:3000kB
KILLED_PROCESS = re.compile(rf"(?:{_SCOPE})?Killed{_PROCESS}")
# oom_reaper: reaped process 7 (app), now anon-rss:0kB
REAPED = re.compile(rf"oom_reaper: reaped{_PROCESS}")
# Tasks in /a are going to be killed due to memory.oom.group set
GROUP = re.compile(r"Tasks in (\S+) are going to be killed due to memory\.oom\.group set")
# Out of memory and no killable processes...
NO_VICTIM = re.compile(r"(?:Kernel panic - not syncing: )?Out of memory and no killable process")


# The remaining patterns find fields in a message that one of the above has identified.

# After STATS_HEADER on cgroup v1: "rss:4KB", and "active_anon:4KB"
V1_STAT = re.compile(rf"\b(rss|cache|shmem|dirty|writeback|mapped_file):{_NUMBER}KB")
V1_ANON_LIST = re.compile(rf"\b(?:in)?active_anon:{_NUMBER}KB")
# In NODE_COUNTERS: "slab_reclaimable:384"
COUNTER = re.compile(rf"\b([a-z_]{{1,30}}):{_NUMBER}\b")
# In SUMMARY, each field must be followed by the next, which shows that it was not cut off.
# Matches ",mems_allowed=0,global_oom," or ",mems_allowed=0,oom_memcg=/kubepods,task_memcg="
SUMMARY_SCOPE = re.compile(
    r",mems_allowed=[0-9,-]*,(?:global_oom,|oom_memcg=(/.{0,999}?),task_memcg=)"
)
# The victim is in ",task_memcg=/a,task="
SUMMARY_CGROUP = re.compile(r",task_memcg=(/.{0,999}?),task=")
# The victim is ",task=app,pid=7,uid="
SUMMARY_TASK = re.compile(r",task=(?P<name>.{0,64}),pid=(?P<pid>[0-9]{1,10}),uid=")
# By constraint: ",mems_allowed=0,2,global_oom" and ",nodemask=3,cpuset="
SUMMARY_NUMA_NODES = {
    "CPUSET": re.compile(r",mems_allowed=([0-9,-]+),(?:oom_memcg|global_oom)"),
    "MEMORY_POLICY": re.compile(r",nodemask=([0-9,-]+),cpuset="),
}
# Matches "oom-kill:constraint=CONSTRAINT_CPUSET,nodemask=(null),cpuset=a,mems_allowed="
SUMMARY_CPUSET = re.compile(r"[^,]+_CPUSET,nodemask=[^=]+,cpuset=([\w.:@-]{1,255}),mems_allowed=")
# In KILLED_PROCESS: "anon-rss:3000kB", and "oom_score_adj:-997"
PROCESS_SIZE = re.compile(rf"\b(total-vm|anon-rss|file-rss|shmem-rss):{_NUMBER}kB")
SCORE_ADJ = re.compile(r"oom_score_adj:(-?[0-9]{1,4})")
# A cell of TASK_ROW: "-998"
INTEGER = re.compile(r"-?[0-9]{1,18}")
