"""OOM kills in a log: what the kernel says of each, and those who kill beside it.

Source: mm/oom_kill.c and mm/memcontrol.c of the kernel; the log lines of Talos' OOM handler, of
systemd-oomd, earlyoom and nohang, and of kubelet's eviction manager.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterable
from typing import Final, NamedTuple

from attrs import define, field

from memqos._util import parse_int
from memqos.cgroup import is_below
from memqos.errors import InputError
from memqos.oom.postmortem.log_lines import LogLine, read_lines


class KilledProcess(NamedTuple):
    """One process that was killed; bytes and oom_score_adj are None where they were not logged."""

    pid: int
    name: str
    anon_bytes: int | None
    file_bytes: int | None
    shmem_bytes: int | None
    oom_score_adj: int | None


@define(kw_only=True)
class KernelKill:
    """One OOM kill.

    Attributes:
        node: whose log it is, empty where the log does not say.
        when: the time as the log has it, empty without one.
        cgroup: of the victim, empty where it was not logged.
        by_sysrq: whether somebody asked the kernel for it.
        by_limit: whether a cgroup was at its limit, not the node; None where it was not logged.
        limited: whose limit was reached, None for the node's memory, or where it was not logged.
        usage_bytes: what `limited` used, None where it was not logged.
        limit_bytes: its limit, None where it was not logged.
        held: kinds of memory that `limited` held, such as ``anon``, ``file`` and ``shmem``: bytes.
        processes: who was killed.
        is_group: whether memory.oom.group ended the whole container.
        numa_nodes: the only ones that whoever needed memory could use, such as ``0-1``, empty
            where the log does not say which, None for all.
        killer: who killed it if it was not the kernel: ``kubelet``, ``earlyoom``, ``nohang``, or a
            key of `HANDLERS`.
        short_of: the resource for which kubelet evicted, None where it was not logged.
        pod: its ``namespace/name`` where the log has it.
        used: for an eviction: containers, what each used and what it requests; as far as logged.
        reason: for an eviction: kubelet's, where the node had not run short; None otherwise.
    """

    node: str = ""
    when: str = ""
    cgroup: str = ""
    by_sysrq: bool = False
    by_limit: bool | None = None
    limited: str | None = None
    usage_bytes: int | None = None
    limit_bytes: int | None = None
    held: dict[str, int] = field(factory=dict)
    processes: list[KilledProcess] = field(factory=list)
    is_group: bool = False
    numa_nodes: str | None = None
    killer: str | None = None
    short_of: str | None = None
    pod: str | None = None
    used: list[tuple[str, str, str]] = field(factory=list)
    reason: str | None = None


#: what OOM handlers say of a kill, with the cgroup's path
HANDLERS: Final = {
    # Talos' dashboard fills its lines up with spaces, and wraps within the path.
    "Talos": re.compile(
        r"Sending SIGKILL to cgroup.{0,999}?(/[^\s\"'}]+(?:\s+[^\s\"'}]+(?=\"))?)"
    ),
    "systemd-oomd": re.compile(
        r"(?:Killed|Marked) (/\S+) (?:for killing )?due to (?:memory|swap)"
    ),
    "memqos": re.compile(r"trigger fired: (?:partly-)?killed (/\S+) "),
}
# Those that know no cgroups say which process; nohang does so before.
_SIGNALLED = re.compile(
    r"[Ss]end(?:ing)? SIG(?:TERM|KILL) to "
    r"(?:the victim|process (?P<pid>[0-9]{1,10}) (?:uid [0-9]+ )?\\?\"(?P<name>.{0,99}?)\\?\":)"
)
_CHOSEN = re.compile(r"PID: (?P<pid>[0-9]{1,10}), [Nn]ame: (?P<name>.{0,99}?), badness: ")
_EVICTED = re.compile(
    r"pod is evicted successfully\\?\" pod=\\?\"([^\"\\]+)"
    r"|viction manager: pod ([^\s_]+)_([^\s(]+)\(\S+\) is evicted successfully"  # before 1.20
)
_SHORT = re.compile(r"viction manager: [\w ()]+ to reclaim(?:\\?\" resourceName=\\?\"| )([\w-]+)")
# What kubelet writes into the status of the pod, its event and, at -v=3, the log.
_LOW = re.compile(r"The node was low on resource: \[?([\w-]+).*")
# Kubelets before 1.10 name the node's condition in place of the resource.
_CONDITIONS = {"MemoryPressure": "memory", "DiskPressure": "disk", "PIDPressure": "pids"}
_USED = re.compile(r"Container (\S{1,63}) was using (\w+), .{0,30}?request (?:is|of) (\w+)")
_REASON = re.compile(
    r"The node had condition: \[[\w ]{1,99}\]"
    r"|Usage of EmptyDir volume .{1,99}? exceeds the limit [^.]{1,99}"
    r"|Container \S{1,63} exceeded its local ephemeral storage limit [^.]{1,99}"
    r"|Pod ephemeral local storage usage exceeds the total limit of containers [^.]{1,99}"
)
_DESCRIBED = re.compile(r"(Name|Namespace): {2,99}(\S{1,253})$")
_POD = re.compile(r"\b(?:pod/|(?:pod|object)=\\?\")([\w./-]+)")
# What Kubernetes, container runtimes and systemd say of a kill by the kernel.
_STATUS = re.compile(
    r"OOMKilled\b(?!\"?: *false)|System OOM encountered|Created an OOM event|Got sys oom event"
    r"|TaskOOM\b|/tasks/oom\b|container oom [0-9a-f]{12}|by the OOM killer|result 'oom-kill'"
    r"|Container killed due to memory"
)
_SIGKILL = re.compile(r"[Ee]xit[ _]?(?:[Cc]ode|status)\"?[:= ] *137\b")
_EVICTION = re.compile(r"Evicted\b")
_PROGRAM = re.compile(r"OutOfMemoryError|MemoryError\b|heap out of memory|runtime: out of memory")

_USAGE = re.compile(r"memory: usage ([0-9]{1,18})kB, limit ([0-9]{1,18})kB")
_KERNEL = re.compile(r"kmem: usage ([0-9]{1,18})kB")  # of cgroup v1
_KIND = re.compile(
    r"(?:^\s*|[]:}\t\"] {0,9})(anon|file|shmem|kernel|slab|sock) ([0-9]{1,18})(?=[\\\",]|$)"
)
_OLD_KIND = re.compile(r"\b(rss|cache|shmem):([0-9]{1,18})KB")
_OLD_KINDS = {"rss": "anon", "cache": "file", "shmem": "shmem"}
# The name of the process comes last, and may be anything.
_BEGUN = re.compile(r"invoked oom-killer:|Memory cgroup stats for")
# In the call trace; what begins with ? may be left from an earlier call.
_CHARGED = re.compile(r"(?<!\? )mem_cgroup_(?:out_of_memory|oom_synchronize)\+")
# Some kernels of 3.10 name no constraint.
_KILL = re.compile(
    r"oom-kill:(?:constraint=CONSTRAINT_(NONE|CPUSET|MEMORY_POLICY|MEMCG)\b|,cpuset=)"
)
_LIMITED = re.compile(r",mems_allowed=[0-9,-]*,oom_memcg=(/.{0,999}?),task_memcg=")
_GLOBAL = re.compile(r",mems_allowed=[0-9,-]*,global_oom,")
_VICTIM = re.compile(r",task_memcg=(/.{0,999}?),task=")
_TASK = re.compile(r",task=(?P<name>.{0,99}?),pid=(?P<pid>[0-9]{1,10}),uid=")
_NUMA = {
    "CPUSET": re.compile(r",mems_allowed=([0-9,-]+),(?:oom_memcg|global_oom)"),
    "MEMORY_POLICY": re.compile(r",nodemask=([0-9,-]+),cpuset="),
}
_OLD = re.compile(r"Task in (\S+) killed as a result of limit of (\S+)")
_SCOPE = re.compile(r"(Memory cgroup out|\bOut) of memory\b[^:]{0,99}: Kill")
_ENDED = re.compile(r"Killed process [0-9]|no killable processes")
# Before Linux 4.19 it says "Kill process", and then whom it killed: that process or a child.
# What oom_reaper says is all that people find who search for "oom".
_KILLED = re.compile(
    r"(?P<verb>Killed|Kill|oom_reaper: reaped) process (?P<pid>[0-9]{1,10})(?:, UID [0-9]+,)? "
    r"\((?P<name>.{0,99}?)\)(?=[, ]|$)(?P<figures>.*)"
)
_RSS = re.compile(r"\b(anon|file|shmem)-rss:([0-9]{1,18})kB")
_ADJ = re.compile(r"oom_score_adj:(-?[0-9]{1,4})")
_STATS = re.compile(r"Memory cgroup stats for (/.{0,999}?):(?: |$)")
_GROUP = re.compile(r"Tasks in (\S+) are going to be killed due to memory\.oom\.group set")


def find_kills(text: str) -> list[KernelKill]:
    """List the OOM kills in a log, in its order.

    Raises:
        InputError: no line of it is that of a log, or what Kubernetes says of a kill is all.
    """
    nodes: dict[str, _NodeLog] = defaultdict(_NodeLog)
    found = []
    is_log = False
    lines: Iterable[LogLine] = read_lines(text)
    for line in reversed([*lines]) if _is_newest_first(text) else lines:
        # A list of pods has nodes and messages, and does not tell that nobody was killed.
        is_log = is_log or (not line.pod and any((line.node, line.when, line.program)))
        kill = nodes[line.node].read(line)
        if kill is not None:
            kill.node, kill.when = line.node, line.when
            found.append(kill)
    # A log may end before the victim is named.
    found += [log.ahead for log in nodes.values() if log.is_open and log.ahead is not log.last]
    if not found and (problem := _problem(text, is_log=is_log)):
        raise InputError(problem)
    return found


def _problem(text: str, *, is_log: bool) -> str | None:
    """Say why a text without kills does not answer whether there were any, None where it does."""
    kernel_log = "give the kernel's log of that node, as dmesg or journalctl -k prints it"
    if _STATUS.search(text):
        return f"it says only that a process was killed, not whose memory ran out; {kernel_log}"
    if _SIGKILL.search(text) and " kernel: " not in text:
        return (
            "exit code 137 is any SIGKILL, as that after a failed liveness probe; to see whether "
            f"memory ran out, {kernel_log}"
        )
    if is_log:
        return None
    if _EVICTION.search(text):
        return "it says only that a pod was evicted; give what kubectl describe pod prints"
    if _PROGRAM.search(text):
        return (
            "a program reached a limit of its own, such as Java's -Xmx, and nobody killed it: "
            "raise that limit"
        )
    what = "no log" if text.strip() else "empty"
    return f"{what}; expected what dmesg or journalctl -k prints, maybe as root"


def _is_newest_first(text: str) -> bool:
    """Tell whether a process is killed before the kernel chooses it, as with journalctl -r."""
    killed = _KILLED.search(text)
    if killed is None:
        return False
    chosen = f",pid={killed['pid']},uid="
    return text.find(chosen, killed.end("name")) >= 0 and text.find(chosen, 0, killed.start()) < 0


@define
class _NodeLog:
    """What the log of one node has said so far."""

    # What the kernel says before it names a victim; before Linux 4.19, partly afterwards.
    ahead: KernelKill = field(factory=KernelKill)
    last: KernelKill | None = None
    # Whether the kernel has begun to tell of a kill, and not yet named the victim.
    is_open: bool = False
    # Whether the last process of `last` is one that the kernel is about to kill.
    is_announced: bool = False
    short_of: str | None = None
    evicting: str | None = None
    # What kubectl describes; a pod has a namespace.
    described: str = ""
    # Whom nohang is about to kill.
    chosen: KilledProcess | None = None
    # Those whose death was read, by pid: handlers try again, and the kernel may tell of it twice.
    dead: dict[int, KilledProcess] = field(factory=dict)

    def read(self, line: LogLine) -> KernelKill | None:
        """Return the kill that a line begins; add what it says of an earlier one."""
        if line.program in ("", "kernel"):  # others repeat what the kernel says
            kill = self._read_kernel(line.text)
            if _BEGUN.search(line.text):
                self.is_open = True
                self.ahead.node, self.ahead.when = line.node, line.when
            elif self.is_open:
                self.is_open = kill is None and not _ENDED.search(line.text)
            if kill is not None:
                self.last = kill
                return kill
        for name, pattern in HANDLERS.items():
            if match := pattern.search(line.text):
                path = "".join(match[1].split()).removeprefix("/sys/fs/cgroup")
                return KernelKill(cgroup=path, killer=name)
        if match := _CHOSEN.search(line.text):
            self.chosen = _process(match)
        elif match := _SIGNALLED.search(line.text):
            if match["pid"]:
                return self._report(_process(match), "earlyoom")
            return self._report(self.chosen, "nohang")
        return self._read_eviction(line.text, line.pod)

    def _report(self, process: KilledProcess | None, killer: str) -> KernelKill | None:
        """Return the kill by a handler that knows no cgroups; it may try more than once."""
        if process is None:
            return KernelKill(killer=killer)
        if self.dead.get(process.pid) == process:
            return None
        self.dead[process.pid] = process
        return KernelKill(killer=killer, processes=[process])

    def _read_eviction(self, text: str, pod: str) -> KernelKill | None:
        """Kubelet evicts one pod at a time, and says so up to three times."""
        if match := _DESCRIBED.match(text):
            name = self.described.rpartition("/")[2]
            self.described = match[2] if match[1] == "Name" else f"{match[2]}/{name}"
        elif match := _SHORT.search(text):
            self.short_of = match[1]
        elif match := _LOW.search(text) or _REASON.search(text):
            if not pod:
                named = _POD.search(text)
                pod = named[1] if named else self.described
            last, self.evicting = self.evicting, pod or match[0].rstrip(" ,\"'")
            if self.evicting != last:
                return KernelKill(
                    pod=pod or None,
                    killer="kubelet",
                    short_of=_CONDITIONS.get(match[1], match[1]) if match.re is _LOW else None,
                    used=_USED.findall(match[0]),
                    reason=match[0].replace("\\", "") if match.re is _REASON else None,
                )
        elif match := _EVICTED.search(text):
            last, self.evicting = self.evicting, None
            short_of, self.short_of = self.short_of, None
            pod = match[1] or f"{match[3]}/{match[2]}"
            if pod != last:
                return KernelKill(pod=pod, killer="kubelet", short_of=short_of)
        return None

    def _read_kernel(self, text: str) -> KernelKill | None:
        if "invoked oom-killer:" in text:
            self.ahead = KernelKill(by_sysrq=" order=-1," in text)
            self.is_announced = False
        elif self.is_open and _CHARGED.search(text):  # not that of a hung task
            self.ahead.by_limit = True
        elif match := _USAGE.search(text):
            self.ahead.usage_bytes, self.ahead.limit_bytes = (
                parse_int(match[n]) * 1024 for n in (1, 2)
            )
        elif match := _KERNEL.search(text):
            self.ahead.held["kernel"] = parse_int(match[1]) * 1024
        elif self.is_open and (match := _KIND.search(text)):
            self.ahead.held[match[1]] = parse_int(match[2])
        elif "Memory cgroup stats for" in text:
            if match := _STATS.search(text):  # first whose limit was reached, then those below it
                self.ahead.limited, self.ahead.by_limit = self.ahead.limited or match[1], True
            for name, size in _OLD_KIND.findall(text):  # of each cgroup alone
                kind = _OLD_KINDS[name]
                self.ahead.held[kind] = self.ahead.held.get(kind, 0) + parse_int(size) * 1024
        elif match := _KILL.search(text):
            kill, self.ahead = self._next(), KernelKill()
            if task := _TASK.search(text):
                kill.processes, self.is_announced = [_process(task)], True
            return _name_victim(kill, match[1] or "NONE", text)
        elif match := _OLD.search(text):
            kill = self._next()
            kill.cgroup, kill.by_limit = match[1], True
            if is_below(match[1], [match[2]]):  # else the line was cut
                kill.limited = match[2]
            return kill
        elif match := _GROUP.search(text):
            return self._begin_group(match[1])
        return self._add_process(text)

    def _next(self) -> KernelKill:
        """Return what was said ahead of the next kill; old kernels also go on about the last."""
        if self.ahead is self.last:
            self.ahead = KernelKill()
        return self.ahead

    def _add_process(self, text: str) -> KernelKill | None:
        """Add a victim to the last kill, or begin one of which the kernel has said no more.

        It leaves out the rest where many are killed within seconds.
        """
        match = _KILLED.search(text)
        if match is None:
            return None
        was_announced, self.is_announced = self.is_announced, match["verb"] == "Kill"
        is_reaped = match["verb"] == "oom_reaper: reaped"  # its figures are what is left
        process = _process(match, "" if is_reaped else match["figures"])
        if not self.is_announced:
            known = self.dead.get(process.pid)
            if known == process or (known and is_reaped):
                return None
            self.dead[process.pid] = process
        last = self.last
        if last is not None and last.processes and was_announced:
            last.processes.pop()
        is_next = last is None or (last.processes and not last.is_group)
        ahead = self._next() if is_next else self.ahead
        if scope := _SCOPE.search(text):
            ahead.by_limit = scope[1] != "Out"
        if last is None or is_next:
            kill, self.ahead = ahead, KernelKill()
            kill.processes.append(process)
            return kill
        if last.by_limit is None:
            last.by_limit = ahead.by_limit
        if not (last.processes and last.processes[0].pid == process.pid):
            last.processes.append(process)  # the first is told again with its group, half reaped
        return None

    def _begin_group(self, cgroup: str) -> KernelKill | None:
        """Note that the last victim's container ends with it."""
        kill, begun = self.last, None
        if kill is None:
            kill = begun = KernelKill()
        elif kill.is_group:  # the last victim was no member of the group before
            victim = kill.processes[-1:]
            del kill.processes[-1:]
            kill = begun = KernelKill(by_limit=self.ahead.by_limit, processes=victim)
        kill.is_group = True
        kill.cgroup = kill.cgroup or cgroup
        return begun


def _process(match: re.Match[str], figures: str = "") -> KilledProcess:
    """Return the process that a line names, with what the kernel says of its memory."""
    sizes = {name: parse_int(size) * 1024 for name, size in _RSS.findall(figures)}
    adj = _ADJ.search(figures)
    return KilledProcess(
        parse_int(match["pid"]),
        match["name"],
        sizes.get("anon"),
        sizes.get("file"),
        sizes.get("shmem"),
        None if adj is None else parse_int(adj[1]),
    )


def _name_victim(kill: KernelKill, constraint: str, text: str) -> KernelKill:
    """Add what the line ``oom-kill:`` says; one that was cut says less."""
    # Before Linux 5.2 it may say NONE for a cgroup's limit, too.
    if constraint != "NONE" or _GLOBAL.search(text):
        kill.by_limit = constraint == "MEMCG"
    if match := _LIMITED.search(text):
        kill.limited, kill.by_limit = match[1], True
    if match := _VICTIM.search(text):
        kill.cgroup = match[1]
    if constraint in _NUMA:
        match = _NUMA[constraint].search(text)
        kill.numa_nodes = match[1] if match else ""
    return kill
