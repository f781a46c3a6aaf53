"""Explain why pods were killed, given the text of a log, the pods, or both."""

from __future__ import annotations

from memqos.memory_qos.inputs import PodsInput
from memqos.triage.arguments import as_log, as_pod_list, pods_as_log
from memqos.triage.postmortem.analysis import OOMAnalysis
from memqos.triage.postmortem.report import explain_text


def explain_oom(log: str | None, pods: PodsInput = ()) -> OOMAnalysis:
    """Find the causes of OOM kills and evictions, as ``memqos explain-oom`` does.

    Source: the kernel's ``mm/oom_kill.c``, kubelet's eviction manager and the Talos OOM
    controller.

    Args:
        log: The unfiltered kernel log of one or more nodes, or a log of kubelet, Talos or another
            OOM handler. With None, only the kills that `pods` record are explained.
        pods: Pods, Events or both from the API server, as text, mappings or client objects, or the
            result of `parse_manifests`. They name the victims in `log`, and add the kills and
            evictions on its nodes that it lacks. An evicted pod that was deleted or replaced is
            only in the Events.

    Returns:
        The kills and their causes. The status is FAIL if there are any. The report's findings are
        grouped by workload, so look for a particular pod in `OOMAnalysis.kills`.

    Raises:
        InputError: An input is malformed, or cannot show whether a kill occurred. That includes
            an empty `log`, which is what a failed ``dmesg`` prints.
        TypeError: An argument has the wrong type.
    """
    if log is None:
        return explain_text(pods_as_log(pods), source="pods")
    text = as_log(log, "log")
    pod_list = as_pod_list(pods)
    running = pod_list.require_running("pods", or_events=True)
    return explain_text(text, running, source="log", pod_objects=pod_list.pod_objects)
