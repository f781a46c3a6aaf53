"""Tests that the fixes, locations and notes of a plan lead to the right change."""

from typing import Any

import pytest

from tests.support.commands.program import CommandResult, memqos
from tests.support.repository.repositories import CHART, deployment, limit_range, plan, write_files


pytestmark = pytest.mark.usefixtures("work_tree")

NODE = ("--capacity=8Gi", "--kubelet-version=1.37", "--kubelet-config=kubelet.yaml")
KUBELET = """\
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
memoryThrottlingFactor: 0.5
memoryReservationPolicy: TieredReservation
kubeReserved: {memory: 2Gi}
evictionHard: {memory.available: 1Gi}
"""
ABOVE_LIMIT = "{requests: {memory: 2Gi}, limits: {memory: 1Gi}}"


def workload(resources: str) -> str:
    return deployment(None).replace("{}", resources)


def finding(result: CommandResult, code: str) -> Any:
    (found,) = (item for item in result.json["findings"] if item["code"] == code)
    return found


def note_about(result: CommandResult, text: str) -> str:
    (found,) = (item["message"] for item in result.json["notes"] if text in item["message"])
    return str(found)


def write_chart(resources: str) -> None:
    """Write a chart whose only workload takes its resources from line 2 of prod.yaml."""
    write_files(
        {
            "kubelet.yaml": KUBELET,
            ".memqos.yaml": "charts: [{path: ., values: [prod.yaml]}]",
            "Chart.yaml": CHART,
            "prod.yaml": f"unused: {{resources: {resources}}}\nweb: {{resources: {resources}}}",
            "templates/web.yaml": workload("{{ toJson .Values.web.resources }}"),
        }
    )


@pytest.mark.parametrize("code", ["request-above-allocatable", "protection-exceeds-allocatable"])
def test_request_is_not_cut_to_the_size_of_the_node(code: str) -> None:
    write_files({"kubelet.yaml": KUBELET, "web.yaml": deployment("512Gi")})

    advice = finding(plan(*NODE), code)["advice"]

    assert (advice["type"], advice["steps"]) == ("fix", [])


@pytest.mark.tools
@pytest.mark.usefixtures("renderers")
@pytest.mark.parametrize(
    ("resources", "code"),
    [
        ("{requests: {memory: 9Gi}}", "protection-exceeds-allocatable"),
        ("{limits: {memory: 9Gi}}", "request-above-allocatable"),
        ("{requests: {memory: 99Mi}, limits: {memory: 100Mi}}", "request-near-limit"),
    ],
)
def test_request_to_lower_is_located_in_the_values_file(resources: str, code: str) -> None:
    write_chart(resources)

    location = finding(plan(*NODE), code)["location"]

    assert (location["file"], location["line"]) == ("prod.yaml", 2)


@pytest.mark.tools
@pytest.mark.usefixtures("renderers")
def test_literal_request_is_located_in_its_template_despite_an_equal_value() -> None:
    write_chart("{limits: {memory: 9Gi}}")
    write_files({"templates/web.yaml": deployment("9Gi")})

    location = finding(plan(*NODE), "request-above-allocatable")["location"]

    assert location["file"] == "templates/web.yaml"


@pytest.mark.tools
@pytest.mark.usefixtures("renderers")
def test_node_finding_names_the_chart_and_its_values_in_words() -> None:
    write_chart("{requests: {memory: 1Gi}}")
    write_files({"other.yaml": deployment(None, "other")})

    message = finding(plan(*NODE), "protection-node-wide")["message"]

    assert "Helm chart in the current directory, rendered with prod.yaml" in message


@pytest.mark.tools
@pytest.mark.usefixtures("renderers")
def test_disabled_template_is_not_called_unparsable() -> None:
    write_chart("{}")
    write_files({"templates/ai.yaml": "{{- if .Values.ai }}\n" + deployment() + "{{- end }}"})

    assert "disabled" in note_about(plan(), "templates/ai.yaml")


def test_replicas_hint_states_that_it_assumes_one_node() -> None:
    write_files({"kubelet.yaml": KUBELET, "web.yaml": deployment()})

    screen = " ".join(memqos("plan-cgroups", ".", *NODE, "-v").out.split())

    assert "--replicas to assume that all replicas of all workloads run on one node" in screen


def test_throttling_without_a_limit_is_not_called_a_share_of_allocatable() -> None:
    write_files({"kubelet.yaml": KUBELET, "web.yaml": deployment(None)})

    message = finding(plan(*NODE), "besteffort-throttled")["message"]

    assert "3Gi" in message  # This is half of 8Gi minus 2Gi, although 5Gi is allocatable.
    assert "allocatable" not in message


def test_unused_component_is_not_described_as_rendered() -> None:
    write_files(
        {
            "web.yaml": deployment(),
            "extra/kustomization.yaml": "{kind: Component, resources: [db.yaml]}",
            "extra/db.yaml": deployment(name="db"),
        }
    )

    assert note_about(plan(), "not planned").endswith(": extra, extra/db.yaml")


def test_files_that_were_used_are_not_reported_as_skipped() -> None:
    write_files({"web.yaml": deployment(), "tool.yaml": "key: value"})
    write_files(
        {
            "baseline.json": plan().out,
            ".memqos.yaml": "baseline: baseline.json",
            "values.yaml": "resources: {limits: {memory: 1Gi}}",
        }
    )

    assert note_about(plan(), "without a Kubernetes object").endswith(" in tool.yaml")


@pytest.mark.parametrize(
    ("text", "is_above_limit"),
    [
        (workload(ABOVE_LIMIT), True),
        (workload("{requests: {cpu: 2}, limits: {cpu: 1}}"), True),
        (f"{workload('{requests: {memory: 2Gi}}')}---\n{limit_range('1Gi')}", True),
        (f"resources: {ABOVE_LIMIT}", True),
        (deployment("1GB"), False),
    ],
    ids=["memory", "cpu", "default-limit", "values", "invalid-quantity"],
)
def test_request_above_its_limit_has_a_specific_fix(text: str, is_above_limit: bool) -> None:
    write_files({"web.yaml": text})

    advice = finding(plan(), "invalid-workload")["advice"]

    assert ("raise the limit" in advice["explanation"]) is is_above_limit


def test_run_that_exits_with_1_still_saves_a_complete_baseline() -> None:
    write_files({"web.yaml": deployment("512m")})

    saved = plan()
    write_files({"baseline.json": saved.out})

    assert (saved.code, plan("--baseline=baseline.json").code) == (1, 0)
