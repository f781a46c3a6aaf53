"""Real kernel OOM reports, and builders for variations of them."""

from collections.abc import Iterable, Sequence
from contextlib import suppress
from typing import Any

from memqos.errors import InputError
from memqos.triage.postmortem.explanations import KillExplanation
from memqos.triage.postmortem.report import explain_text
from tests.support.paths import DATA


MIB = 1 << 20
UID = "5f0c9a1e-0002-4b6d-9c3a-0d2e6f7a0002"
ID = "0201" * 16
POD = f"/kubepods/burstable/pod{UID}"
CONTAINER = f"{POD}/{ID}"
DMESG_PREFIX = "[  123.456789] "
TALOS_PREFIX = "10.0.0.1: user: warning: [2026-01-12T20:27:31.9Z]: [talos] "

#: The output of tests/guest/scripts/oom_causes.sh on Linux 6.12.
REAL_LOGS = DATA / "oom-logs"
#: The causes that each scenario of that script provokes in its first event.
PROVOKED_CAUSES = {
    "own-limit": ["process-memory"],
    "group-kill": ["process-memory", "group-kill"],
    "tmpfs": ["tmpfs"],
    "bystander": ["bystander"],
    "hugepages": ["hugepages"],
    "shared-mapping": ["process-memory"],
    "swapped-leak": ["process-memory"],
    "nothing-killable": ["nothing-killable", "process-memory"],
}

HEADER = "app invoked oom-killer: gfp_mask=0xcc0(GFP_KERNEL), order=0, oom_score_adj=984"


def killed_line(pid: int = 7, name: str = "app", mib: int = 500, *, by_limit: bool = True) -> str:
    """Build the "Killed process" line of a kernel OOM report."""
    return (
        f"{'Memory cgroup out' if by_limit else 'Out'} of memory: Killed process {pid} ({name}) "
        f"total-vm:{mib << 10}kB, anon-rss:{mib << 10}kB, file-rss:0kB, shmem-rss:0kB, UID:0 "
        "pgtables:1kB oom_score_adj:984"
    )


def group_line(cgroup: str = CONTAINER) -> str:
    """Build the kernel message for a memory.oom.group kill."""
    return f"Tasks in {cgroup} are going to be killed due to memory.oom.group set"


def talos_kill_line(cgroup: str = POD) -> str:
    """Build the message of the Talos OOM handler."""
    return f'Sending SIGKILL to cgroup {{"cgroup": "/sys/fs/cgroup{cgroup}"}}'


def _summary_line(constraint: str, scope: str, cgroup: str, name: str, pid: int) -> str:
    return (
        f"oom-kill:constraint=CONSTRAINT_{constraint},nodemask=3,cpuset=x,mems_allowed=0,2,"
        f"{scope},task_memcg={cgroup},task={name},pid={pid},uid=0"
    )


def cgroup_report(
    limited: str = CONTAINER, *, name: str = "app", pid: int = 7, **stats_mib: int
) -> list[str]:
    """Build the report of a cgroup at its 512Mi limit, by default full of anonymous memory."""
    stats = {"anon": 500, "file": 2, "shmem": 1, **stats_mib}
    cgroup = CONTAINER if CONTAINER.startswith(limited) else limited
    return [
        HEADER,
        "memory: usage 524288kB, limit 524288kB, failcnt 3214",
        "swap: usage 0kB, limit 0kB, failcnt 0",
        f"Memory cgroup stats for {limited}:",
        *(f"{key} {mib * MIB}" for key, mib in stats.items()),
        _summary_line("MEMCG", f"oom_memcg={limited}", cgroup, name, pid),
        killed_line(pid, name, stats["anon"]),
    ]


def node_report(
    victim_mib: int = 5,
    others: Sequence[tuple[str, int]] = (),
    *,
    constraint: str = "NONE",
    page_kib: int = 4,
    **counters_mib: int,
) -> list[str]:
    """Build a node-level OOM report for an 8000Mi node. Processes are (name, MiB) pairs."""
    pages_per_mib = 1024 // page_kib
    tasks = [("app", victim_mib), *others]
    counters = {
        "active_anon": sum(mib for _, mib in tasks) + counters_mib.get("shmem", 0),
        **dict.fromkeys(("active_file", "slab_unreclaimable", "shmem", "free"), 0),
        **counters_mib,
    }
    return [
        HEADER,
        "Mem-Info:",
        " ".join(f"{name}:{mib * pages_per_mib}" for name, mib in counters.items()),
        f"{8000 * pages_per_mib} pages RAM",
        "[ pid ]   uid  tgid total_vm      rss nr_ptes nr_pmds swapents oom_score_adj name",
        *(
            f"[{pid:5}] 0 {pid} {mib * pages_per_mib} {mib * pages_per_mib} 9 3 0 "
            f"{984 if name == 'app' else 0} {name}"
            for pid, (name, mib) in enumerate(tasks, start=8)
        ),
        _summary_line(constraint, "global_oom", CONTAINER, "app", 8),
        killed_line(8, mib=victim_mib, by_limit=False),
    ]


def log_text(lines: Iterable[str], prefix: str = DMESG_PREFIX) -> str:
    """Join messages into a log."""
    return "".join(f"{prefix}{line}\n" for line in lines)


def explain(*lines: str, prefix: str = DMESG_PREFIX) -> tuple[KillExplanation, ...]:
    """Run `explain_text` on log messages."""
    return explain_text(log_text(lines, prefix)).events


def assert_no_event(log: str) -> None:
    """Assert that a log has no event. A log of unrelated programs may be rejected instead."""
    with suppress(InputError):
        assert explain_text(log).events == (), log


def pids(kill: KillExplanation) -> list[int]:
    """List the PIDs of the killed processes."""
    return [process.pid for process in kill.event.processes]


def certain_causes(kill: KillExplanation) -> list[str]:
    """List the codes of the diagnoses that are stated as certain."""
    return [diagnosis.code for diagnosis in kill.diagnoses if diagnosis.evidence["certain"]]


def killed_pod(
    name: str = "app", *, uid: str = UID, node: str = "node", container_id: str = ID
) -> dict[str, Any]:
    """Build a Pod whose container was OOM-killed at 2026-01-01T00:00:00Z."""
    ended = {
        "reason": "OOMKilled",
        "exitCode": 137,
        "finishedAt": "2026-01-01T00:00:00Z",
        "containerID": f"containerd://{container_id}",
    }
    container = {"name": "app", "resources": {"limits": {"memory": "512Mi"}}}
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": name, "uid": uid},
        "spec": {"nodeName": node, "containers": [container]},
        "status": {"containerStatuses": [{"name": "app", "lastState": {"terminated": ended}}]},
    }
