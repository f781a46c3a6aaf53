"""Tests for the decision whether unreadable text may have a pod, a policy or a size."""

import pytest

from memqos.repository.search.unread_text import may_affect_memory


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
        ("kind: ConfigMap\ndata:\n  MEM: {{ .A }}", True),
        ("kind: ConfigMap\ndata:\n  LIMIT: 1Gi\n  host: {{ .A }}", True),
        ("kind: ConfigMap\ndata:\n  JAVA_OPTS: -Xmx{{ .A }}", True),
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
    assert may_affect_memory(f"apiVersion: v1\n{text}") is expected


def test_values_with_a_kind_are_no_object() -> None:
    assert not may_affect_memory("controller:\n  kind: DaemonSet\nlabels: {{ toYaml .A }}")
