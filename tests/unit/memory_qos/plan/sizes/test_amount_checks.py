"""Tests for the findings about requests and limits in values files, patches and workloads."""

from collections.abc import Mapping
from typing import Any

import pytest
from attrs import evolve

from memqos.base.versions import NEWEST_KUBELET
from memqos.formats.api_fields import FieldValidation
from memqos.formats.documents import parse_documents
from memqos.kubelet.config import parse_kubelet_config
from memqos.manifests.manifest_set import ManifestSet
from memqos.manifests.node import NodeFacts
from memqos.manifests.reader import Entry, ReadOptions, Role, read_manifests
from memqos.manifests.tracing.templates import NamedPaths, Template
from memqos.memory_qos.plan.sizes.amount_checks import check_amounts
from memqos.memory_qos.plan.targets import plan_targets
from memqos.reporting.findings import Finding
from tests.support.memory_qos.plans import TIERED, V1, edits, planned
from tests.support.repository.repositories import deployment


EQUAL = "{requests: {memory: 1Gi}, limits: {memory: 1Gi}}"
TINY = "{limits: {memory: 512m}}"
MISSPELLED = "{limit: {memory: 1Gi}}"
CONFLICT = "{requests: {memory: 2Gi}, limits: {memory: 1Gi}}"
REQUEST = "{requests: {memory: 2Gi}}"
TEMPLATE = "templates/web.yaml"


def workload(resources: str, name: str = "web") -> str:
    """Return a Deployment with one container."""
    return deployment(None, name).replace("{}", resources)


def sources(files: Mapping[str, str]) -> ManifestSet:
    """Read values files or patches, by name."""
    entries = (
        Entry(document, name, Role.AMOUNTS)
        for name, text in files.items()
        for document in parse_documents(text.encode(), name)
    )
    return read_manifests(entries, ReadOptions(lines=True))


def checked(text: str, settings: Any, **node: Any) -> list[Finding]:
    """Return the findings about one values file or patch."""
    plan = check_amounts(planned(settings, **node), [sources({"a.yaml": text})])
    return [item for item in plan.report.findings if item.pod]


def rendered_findings(
    output: str, files: Mapping[str, str], template: Template | None = None
) -> list[Finding]:
    """Return the findings about the output of a chart, or of Kustomize if there is no template."""
    entries = (
        Entry(evolve(document, template=template and TEMPLATE), "shop", Role.DESIRED_STATE)
        for document in parse_documents(output.encode(), "shop")
    )
    target = read_manifests(entries, ReadOptions(lines=True), source_files=files)
    target = evolve(target, templates={TEMPLATE: template} if template else {})
    node = NodeFacts(capacity_bytes=2 << 30)
    plan = plan_targets(parse_kubelet_config(TIERED), node, {"": sources(files), "shop": target})
    return [item for item in plan.report.findings if item.pod and item.pod not in files]


@pytest.mark.parametrize(
    ("text", "settings", "node", "is_reported"),
    [
        (EQUAL, TIERED, {}, True),
        (EQUAL, TIERED | V1, {"cgroup_version": 1}, False),
        (EQUAL, {}, {"minor_version": 35}, False),  # The feature gate is off.
        (EQUAL, TIERED | {"memoryThrottlingFactor": 2}, {}, False),  # kubelet does not start.
        (workload(EQUAL), TIERED, {}, False),  # Only the whole pod shows the QoS class.
    ],
)
def test_equal_request_and_limit_are_reported_only_if_kubelet_can_set_memory_min(
    text: str, settings: Any, node: Any, is_reported: bool
) -> None:
    codes = [item.code for item in checked(text, settings, **node)]

    assert codes == (["min-equals-max"] if is_reported else [])


def test_rendered_burstable_pod_may_request_its_whole_limit() -> None:
    assert rendered_findings(workload(EQUAL), {"base.yaml": workload(EQUAL)}) == []


@pytest.mark.parametrize(
    ("text", "minor_version", "code", "severity"),
    [
        (workload(MISSPELLED), NEWEST_KUBELET, "unknown-resources-field", "error"),
        (workload(MISSPELLED), NEWEST_KUBELET + 1, "unknown-resources-field", "warning"),
        (f"resources: {MISSPELLED}", NEWEST_KUBELET, "unknown-resources-field", "warning"),
        (workload(TINY), NEWEST_KUBELET + 1, "limit-below-page", "error"),
    ],
    ids=["pod-spec", "newer-version", "values", "other-rule"],
)
def test_unknown_field_is_an_error_only_in_the_pod_spec_of_a_known_version(
    text: str, minor_version: int, code: str, severity: str
) -> None:
    (finding,) = checked(text, {}, minor_version=minor_version)

    assert (finding.code, finding.severity) == (code, severity)


def test_unknown_field_is_accepted_if_validation_is_off() -> None:
    target = evolve(sources({"a.yaml": workload(MISSPELLED)}), validate=FieldValidation.IGNORE)

    assert not check_amounts(planned({}), [target, sources({})]).report.findings


@pytest.mark.parametrize(("limit", "corrected"), [("512Mi", ["512Mi"]), ("511Mi", [])])
def test_corrected_request_does_not_exceed_the_limit(limit: str, corrected: list[str]) -> None:
    (finding,) = checked(f"requests: {{memory: 512m}}\nlimits: {{memory: {limit}}}", {})

    assert list(edits(finding).values()) == corrected


@pytest.mark.parametrize(
    ("names", "targets"),
    [
        (["a.yaml"], ["Deployment/default/web"]),
        (["a.yaml", "b.yaml"], ["Deployment/default/web@a.yaml", "Deployment/default/web@b.yaml"]),
    ],
)
def test_edit_names_the_file_only_if_several_define_the_object(
    names: list[str], targets: list[str]
) -> None:
    plan = check_amounts(planned({}), [sources(dict.fromkeys(names, workload(TINY)))])

    assert [item.advice.edits[0].target for item in plan.report.findings] == targets


@pytest.mark.parametrize(
    "other",
    [
        workload(TINY, "database"),
        workload(TINY).replace("Deployment", "DaemonSet"),
        workload(TINY).replace("name: app", "name: proxy"),
        workload("{limits: {memory: 512m, cpu: 1}}"),
    ],
    ids=["name", "kind", "container", "amounts"],
)
def test_rendered_workload_is_reported_at_the_base_that_is_most_like_it(other: str) -> None:
    files = {"other.yaml": other, "web.yaml": workload(TINY)}

    result = rendered_findings(workload(TINY, "prod-web"), files)

    (location,) = (item.location for item in result if "prod-web" in str(item.pod))
    assert location is not None
    assert location.file == "web.yaml"


@pytest.mark.parametrize(
    ("output", "override", "file"),
    [
        (CONFLICT, f"resources: {REQUEST}", "prod.yaml"),
        (CONFLICT, f"database: {REQUEST}", "values.yaml"),
        (CONFLICT, "resources: {requests: {memory: 3Gi}}", "values.yaml"),
        # This request is above the node's allocatable memory.
        (REQUEST, "resources: {requests: {memory: 3Gi}}", "values.yaml"),
    ],
)
def test_rendered_request_is_reported_at_the_last_value_that_can_have_set_it(
    output: str, override: str, file: str
) -> None:
    files = {"values.yaml": f"resources: {REQUEST}", "prod.yaml": override}
    template = Template("", {name: NamedPaths(["resources"]) for name in files})

    (finding,) = rendered_findings(workload(output), files, template)

    assert finding.location is not None
    assert finding.location.file == file


def test_each_workload_that_uses_a_wrong_value_has_its_own_finding() -> None:
    output = "---\n".join(workload(TINY, name) for name in ("web", "worker", "cache"))
    template = Template("", {"values.yaml": NamedPaths(["resources"])})

    result = rendered_findings(output, {"values.yaml": f"resources: {TINY}"}, template)

    assert [item.code for item in result] == 3 * ["limit-below-page"]


def test_edit_of_a_rendered_custom_resource_names_its_chart() -> None:
    output = f"apiVersion: example.com/v1\nkind: Cache\nmetadata: {{name: a}}\nresources: {TINY}"

    (finding,) = rendered_findings(output, {"values.yaml": "{}"})

    assert finding.advice.edits[0].target == "Cache.example.com/default/a@shop"


def test_source_loses_its_edit_if_a_limit_range_rejects_the_rendered_pod() -> None:
    limit_range = (
        "apiVersion: v1\nkind: LimitRange\nmetadata: {name: sizes}\n"
        "spec: {limits: [{type: Container, min: {memory: 1Gi}}]}"
    )

    result = rendered_findings(f"{workload(TINY)}---\n{limit_range}", {"web.yaml": workload(TINY)})

    (finding,) = (item for item in result if item.code == "limit-below-page")
    assert finding.location is not None
    assert finding.location.file == "web.yaml"
    assert not finding.advice.edits
    assert finding.advice.rejected_edit


def test_template_with_several_pods_lists_only_the_values_that_it_refers_to() -> None:
    files = {"values.yaml": f"cache: {TINY}\nweb: {TINY}\nunused: {TINY}"}
    template = Template("containers:\ncontainers:", {"values.yaml": NamedPaths(["cache", "web"])})

    (finding,) = rendered_findings(workload(TINY), files, template)

    assert finding.location is not None
    assert finding.location.line == 2
    assert "values.yaml:1" in finding.advice.explanation
    assert "values.yaml:3" not in finding.advice.explanation
