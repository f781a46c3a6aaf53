"""Diagnose evictions by kubelet and kills by userspace OOM handlers."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator

from attrs import evolve

from memqos._util import counted
from memqos.errors import MissingDependencyError
from memqos.findings import Finding, Location, Note, Report
from memqos.manifests.pod import ContainerRole, Pod, qos_class
from memqos.oom.config import parse_config
from memqos.oom.killable import find_killable
from memqos.oom.postmortem import rules
from memqos.oom.postmortem.events import Eviction, HandlerFailure, Killer, KillOutcome, OOMEvent
from memqos.oom.postmortem.incident import Incident, diagnosis
from memqos.oom.postmortem.log_lines import seconds_between
from memqos.oom.postmortem.remedies import fit_pod_to_node, kubectl_pod, run, talosctl
from memqos.qos import QOSClass
from memqos.results import Advice, AdviceType, Command, MissingInput, SkippedCheck, Step, fix


_HANDLER_ADVICE = {
    Killer.MEMQOS: fix("Pass the action log to memqos replay-oom to see which clause fired."),
    Killer.EARLYOOM: fix("Adjust earlyoom's -m and -s, or disable it and let kubelet evict pods."),
    Killer.NOHANG: fix("Adjust nohang's thresholds, or disable it and let kubelet evict pods."),
    Killer.OOMD: fix(
        "Set ManagedOOMMemoryPressure=auto and ManagedOOMSwap=auto on the monitored slice.",
        run("List the monitored slices:", "oomctl"),
    ),
}
_TALOS_NOTES = (
    Note("Talos acts on memory pressure (PSI), not on free memory"),
    Note("reading oomactions needs the os:admin role, and the records are lost on reboot"),
    Note("the default ranking of the current Talos release is assumed"),
)
_LIMIT_SIDE_EFFECT = "The kernel's OOM killer still kills a container that exceeds its limit."
# How long the default trigger waits after a kill, since Talos 1.13.6 and 1.12.10.
_TALOS_WAIT_SECONDS = 5
_BEST_EFFORT = "The pod is BestEffort, the class that Talos kills first."
_NOT_ELIGIBLE = (
    "The default ranking does not choose {victim}. The node may use a custom ranking, or the "
    "pod's spec may have changed since the kill. Also check the Talos version: 1.12 before "
    "1.12.9 and 1.13 before 1.13.4 can kill a cgroup even if it scores 0."
)


def diagnose_userspace_kill(incident: Incident) -> Report:
    """Diagnose an eviction or a kill by a userspace OOM handler. The report has one finding."""
    event = incident.event
    if event.eviction is not None:
        return Report(findings=[_eviction(incident, event.eviction)])
    if event.killer is Killer.TALOS:
        return evolve(_talos(incident), notes=_TALOS_NOTES)
    if event.termination and event.termination.killed_together:
        return Report(findings=[_unknown_handler(event.node, event.termination.killed_together)])
    evidence = (
        f"{event.killer} acted because its own thresholds were reached. "
        "This was not a kernel OOM kill."
    )
    return Report(findings=[diagnosis(rules.OOM_HANDLER, evidence, _HANDLER_ADVICE[event.killer])])


def diagnose_talos_nodes(
    events: Iterable[OOMEvent], failures: Iterable[HandlerFailure], source: str
) -> Iterator[Finding]:
    """Yield the problems of each node's Talos OOM handler that no single kill shows."""
    for failure, count in Counter(failures).items():
        error = f" ({failure.error})" if failure.error else ""
        check = Command(
            talosctl(failure.node, "get", "machineconfig", "-o", "yaml"),
            pipe_to=("memqos", "check-oom-config", "-"),
        )
        yield Finding(
            rule=rules.TALOS_HANDLER_FAILS,
            message=f"Talos could not evaluate the trigger expression {counted(count, 'time')}"
            f"{error}. While it fails, the OOM handler does not protect "
            f"{failure.node or 'the node'}.",
            advice=fix(
                "Correct triggerExpression in the OOMConfig, or remove it to use the default.",
                Step("", check),
            ),
            location=Location(source, failure.line),
            evidence={"node": failure.node, "count": count},
        )
    kills: dict[str, list[OOMEvent]] = defaultdict(list)
    for event in events:
        if event.killer is Killer.TALOS and (
            event.outcome is KillOutcome.KILLED or event.was_empty
        ):
            kills[event.node].append(event)
    for node, series in kills.items():
        if early := [later for kill, later in zip(series, series[1:]) if _is_early(kill, later)]:
            yield Finding(
                rule=rules.TALOS_KILL_STORM,
                message=f"On {node or 'the node'}, {len(early)} of {len(series)} kills came less "
                f"than {_TALOS_WAIT_SECONDS} seconds after the previous one, before the pressure "
                "could fall. The node runs an older Talos release, or a trigger with a shorter "
                "wait.",
                location=Location(source, early[0].line),
                evidence={"node": node, "count": len(early)},
            )


def _is_early(kill: OOMEvent, later: OOMEvent) -> bool:
    elapsed = seconds_between(kill.when, later.when)
    return elapsed is not None and 0 <= elapsed < _TALOS_WAIT_SECONDS


def _unknown_handler(node: str, pod_count: int) -> Finding:
    return diagnosis(
        rules.OOM_HANDLER,
        f"A userspace OOM handler killed it: {pod_count} pods of unrelated workloads on this node "
        "got SIGKILL within seconds. Kubernetes does not report such kills as OOMKilled.",
        fix(
            "Pass the handler's records to memqos explain-oom.",
            run("On Talos:", *talosctl(node, "get", "oomactions", "-o", "yaml")),
            run(
                "On other nodes:",
                *("journalctl", "-u", "systemd-oomd", "-u", "earlyoom", "-u", "nohang"),
                needs_root=True,
            ),
        ),
        certain=False,
    )


def _eviction(incident: Incident, eviction: Eviction) -> Finding:
    if eviction.reason and eviction.reason.startswith("The node"):
        evidence = f"The pod was rejected before it started: {eviction.reason}."
        explanation = "Relieve the pressure on the node."
        if "[MemoryPressure]" in eviction.reason:  # any other condition rejects every QoS class
            explanation += (
                " Alternatively, set a memory request: MemoryPressure rejects only BestEffort "
                "pods."
            )
        advice = fix(explanation)
    elif eviction.reason:
        evidence = f"{eviction.reason}."
        advice = fix("Raise the pod's storage limit, or reduce the data that it writes.")
    elif eviction.resource == "memory":
        usages = [
            f"Container {container.name} used {container.usage} and requests {container.request}."
            for container in eviction.containers
        ]
        evidence = " ".join(["Available memory fell below the eviction threshold.", *usages])
        advice = fit_pod_to_node(incident)
        if incident.qos is None:
            advice = fix(
                f"Set resources.requests.memory of {incident.subject} to its real usage.",
                side_effects=["Fewer pods fit on the node, and the pod's QoS class can change."],
            )
    elif eviction.resource:
        evidence = f"The node was low on {eviction.resource}, not on memory."
        advice = fix(f"Find what uses the node's {eviction.resource}.")
    else:
        get_pod = run("", *kubectl_pod("get", incident.pod or ""), "-o", "yaml")
        return diagnosis(
            rules.UNDETERMINED,
            "The log does not name the resource that the node was low on.",
            fix("Pass the pod's status to memqos explain-oom.", get_pod),
            certain=False,
        )
    return diagnosis(rules.EVICTION, evidence, advice)


def _talos(incident: Incident) -> Report:
    replay = _replay_step(incident.event.node)
    if incident.event.outcome is not KillOutcome.KILLED:
        return Report(findings=[_talos_without_victim(incident, replay)])
    missing = MissingInput.PODS
    if incident.manifest is not None:
        try:
            return Report(findings=[_talos_by_manifest(incident.manifest, replay)])
        except MissingDependencyError:
            missing = MissingInput.CEL_ENGINE
    return Report(
        findings=[_talos_by_class(incident, replay)],
        # An action record does not identify the pod, so a manifest would not help.
        skipped=[SkippedCheck("talos-ranking", missing)] if incident.event.cgroup else [],
    )


def _talos_without_victim(incident: Incident, replay: Step) -> Finding:
    pressure = talosctl(incident.event.node, "cgroups", "--preset=psi")
    if incident.event.was_empty:
        return diagnosis(
            rules.TALOS_EMPTY_VICTIM,
            "The cgroup was already empty, so the kill freed nothing. Memory that outlives its "
            "processes, such as page cache, still counts toward its score.",
            fix(
                "Set resources.limits.memory on every container of the pod, so that the default "
                "ranking skips it.",
                run("Find the cgroup under pressure:", *pressure),
                side_effects=[_LIMIT_SIDE_EFFECT],
            ),
        )
    if incident.event.outcome is KillOutcome.NO_VICTIM:
        return diagnosis(
            rules.NOTHING_KILLABLE,
            '"no eligible cgroup to kill" means that no cgroup scored above 0. Pods with '
            "memory limits and system services score 0, so the pressure continued.",
            fix(
                "Find the cgroup under pressure. Give it more memory, or reduce its load.",
                run("", *pressure),
            ),
        )
    return diagnosis(
        rules.UNDETERMINED,
        "The log does not show whether a pod was killed.",
        fix("Collect the Talos OOM handler's action records.", replay),
        certain=False,
    )


def _talos_by_class(incident: Incident, replay: Step) -> Finding:
    """Explain why Talos chose the victim, using only the QoS class in its cgroup path."""
    advice = _set_limits(replay)
    if not incident.event.cgroup:
        evidence = (
            "The record does not name the pod. The default ranking chooses among the pods that "
            "lack a memory limit."
        )
    elif incident.qos is QOSClass.BEST_EFFORT:
        evidence = _BEST_EFFORT
    elif incident.qos is QOSClass.BURSTABLE:
        evidence = "Talos can kill a Burstable pod if any container lacks a memory limit."
    else:
        return _talos_not_eligible("Guaranteed pods or system services", replay)
    return diagnosis(rules.TALOS_PRESSURE, evidence, advice)


def _talos_by_manifest(pod: Pod, replay: Step) -> Finding:
    (ranking,) = find_killable(parse_config(), [evolve(pod, active=True)])
    if not ranking.eligible:
        return _talos_not_eligible("this pod, which has a memory limit", replay)
    unlimited = ", ".join(
        f"{'' if container.role is ContainerRole.APP else 'init '}container {container.name}"
        for container in pod.containers
        if not container.limits.memory and container.role is not ContainerRole.EPHEMERAL
    )
    evidence = f"The pod is Burstable, with no memory limit on {unlimited}."
    return diagnosis(
        rules.TALOS_PRESSURE,
        _BEST_EFFORT if qos_class(pod) is QOSClass.BEST_EFFORT else evidence,
        _set_limits(replay),
    )


def _talos_not_eligible(victim: str, replay: Step) -> Finding:
    return diagnosis(
        rules.TALOS_PRESSURE,
        _NOT_ELIGIBLE.format(victim=victim),
        fix("Upgrade Talos, or correct the ranking expression in its OOMConfig.", replay),
    )


def _set_limits(replay: Step) -> Advice:
    return Advice(
        AdviceType.WORKAROUND,
        "Set resources.limits.memory on every container and init container.",
        (replay,),
        (_LIMIT_SIDE_EFFECT,),
    )


def _replay_step(node: str) -> Step:
    argv = talosctl(node, "get", "oomactions", "-o", "yaml")
    return Step(
        "Find out why the trigger fired:", Command(argv, pipe_to=("memqos", "replay-oom", "-"))
    )
