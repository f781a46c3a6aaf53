"""Tests for the decision whether unreadable text may have a pod, a policy or a size."""

import pytest

from memqos.repository.search.unread_text import (
    has_size_in_config_map,
    is_harmless_yaml,
    may_affect_memory,
)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("kind: Queue\nsize: {{ .Size }}", False),
        ("# This template does not include pods.\nkind: Queue\nsize: ${SIZE}", False),
        ("kind: HorizontalPodAutoscaler\ntarget:\n  kind: Deployment\n  name: {{ .A }}", False),
        ("kind: RoleBinding\nsubjects:\n- kind: {{ .Kind }}", False),
        ("kind: Queue\ninitContainers: {{ .A }}", True),
        ("kind: Queue\npodTemplate: {{ .A }}", True),
        ("kind: Queue\nspec:\n  template: {{ .A }}", True),
        ("kind: PrometheusRule\nexpr: container_memory_rss > {{ .A }}", False),
        ("kind: PersistentVolumeClaim\nresources:\n  requests:\n    storage: {{ .A }}", False),
        ("kind: ConfigMap\ndata:\n  host: {{ .A }}", False),
        ("kind: PriorityClass\nglobalDefault: true\nvalue: {{ .A }}", True),
        ("spec:\n  hard:\n    limits.cpu: 1", True),
        ("kind: LimitRange\nspec:\n  {{ .A }}", True),
        ("kind: ResourceQuota\nspec:\n  hard: {{ .A }}", True),
        ("kind: Queue\nresources: {{ .A }}", True),
        ("kind: Queue\nlimits:\n  cpu: 1\n  memory: ${A}", True),
        ("kind: Application\nparameters:\n- name: resources.limits.memory", True),
        ("kind: HelmRelease\nspec: {{ .A }}", True),
        ("kind: Queue\n---\napiVersion: v1\nkind: 'StatefulSet'\nspec: {{ .A }}", True),
        ('{"kind": "Job", "spec": {{ .A }}}', True),
        ("kind: List\nitems:\n- kind: Pod\n  spec: {{ .A }}", True),
        ("kind: {{ .Kind }}", True),
        ('kind: "${KIND}"', True),
        ("kind: Stateful{{ .A }}", True),
        ('kind: Queue\n{{- include "a" . }}', True),
        ('kind: Queue\n{% include "a" %}', True),
        ('kind: Queue\n{{ template "a" }}', True),
        ("kind: Queue\n{{ tpl .A . }}", True),
        ("kind: Queue\n{{ .A\n  | toYaml }}", True),
    ],
)
def test_object_may_affect_memory_only_if_its_text_suggests_so(text: str, expected: bool) -> None:
    assert is_harmless_yaml(f"apiVersion: v1\n{text}") is not expected


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("kind: Deployment\n{% include 'spec' %}", True),
        ("kind: ResourceQuota\nspec:\n  hard: {{ sizes }}", True),
        ("kind: RuntimeClass\noverhead:\n  podFixed: {{ sizes }}", True),
        ("kind: RuntimeClass\nhandler: {{ name }}", False),
        ("kind: Secret\nmetadata:\n  labels:\n    {{ lookup('template', 'labels') }}", False),
        ("kind: {{ role_kind }}\nrules: []", False),
        ("kind: ConfigMap\ndata:\n  DISK: 5Gi", False),
        ("kind: HelmRelease\nspec:\n  values:\n    includingInitContainers: true", False),
        ("{% include 'header' %}", False),
    ],
)
def test_any_template_affects_memory_only_if_its_text_shows_so(text: str, expected: bool) -> None:
    assert may_affect_memory(f"apiVersion: v1\n{text}") is expected


@pytest.mark.parametrize("data", ["MEM: {{ .A }}", "LIMIT: 1Gi", "JAVA_OPTS: -Xmx{{ .A }}"])
def test_size_counts_only_in_the_document_of_a_config_map(data: str) -> None:
    assert has_size_in_config_map(f"kind: ConfigMap\ndata:\n  {data}")
    assert not has_size_in_config_map(f"kind: ConfigMap\n---\nkind: Queue\ndata:\n  {data}")


def test_values_with_a_kind_are_no_object() -> None:
    assert not may_affect_memory("controller:\n  kind: DaemonSet\nlabels: {{ toYaml .A }}")
