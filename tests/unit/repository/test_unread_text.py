"""Tests for the decision whether a template may have pods."""

import pytest

from memqos.manifests.kinds import may_render_pods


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
        ("kind: Queue\nsize: {{ .Memory }}", True),
        ("kind: HelmRelease\nspec: {{ .A }}", True),
        ("kind: Queue\n---\nkind: 'StatefulSet'\nspec: {{ .A }}", True),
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
def test_template_may_render_pods_only_if_its_text_suggests_so(text: str, expected: bool) -> None:
    assert may_render_pods(text.encode()) is expected
