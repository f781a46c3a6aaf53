"""Helmfile's values are read as YAML, unless an action can decide a size."""

import pytest

from memqos.manifests.pods.amounts import find_resources
from memqos.repository.search.helmfile_values import parse_helmfile_values


LIMIT = "resources:\n  limits:\n    memory: 512m\n"


def lines_of_sizes(text: str) -> list[int | None]:
    documents = parse_helmfile_values("a.gotmpl", text)
    blocks = (block for item in documents for block in find_resources(item.data, item.locate, ""))
    return [block.line for block in blocks]


@pytest.mark.parametrize(
    "other",
    [
        "",
        "host: {{ .Values.host | quote }}\n",
        'url: "https://{{ .Values.host }}/a"  # It needs little memory.\n',
        'config: |\n{{ readFile "nginx.conf" | indent 2 }}\n',
        "hosts:\n{{- range .Values.hosts }}\n- {{ . }}\n{{- end }}\n",
        "{{ if .Values.tls }}\nport: 443\n{{ else }}\nport: 80\n{{ end }}\n",
        "{{/* The memory\n     limits: */}}\n",
        "name: {{ printf\n  .Values.name }}\n",
        "# memory: {{ .Values.size }}\n",
    ],
)
def test_unrelated_action_leaves_a_size_on_its_line(other: str) -> None:
    assert lines_of_sizes(other + LIMIT) == [other.count("\n") + 3]
    assert lines_of_sizes(LIMIT + other) == [3]


@pytest.mark.parametrize(
    "text",
    [
        LIMIT.replace("512m", "{{ .Values.size }}"),
        LIMIT.replace("512m", '"{{ .Values.size }}Mi"'),
        LIMIT.replace("512m", "{{ if .A }}1Gi{{ else }}2Gi{{ end }}"),
        LIMIT + "    cpu: {{ .Values.cpu }}\n",
        LIMIT + "  {{ .Values.side }}: {cpu: 1}\n",
        LIMIT + "  {{- toYaml .Values.more | nindent 2 }}\n",
        LIMIT + "\n# More\n{{ toYaml .Values.more | indent 2 }}\n",
        LIMIT + "db:\n  resources:\n{{ toYaml .Values.db | indent 4 }}\n",
        LIMIT + 'db:\n  {{- pick .Values.db "resources" | toYaml | nindent 2 }}\n',
        LIMIT + "{{ if .Values.large }}\n  requests: {memory: 1Gi}\n{{ end }}\n",
        "{{ if .Values.large }}\n" + LIMIT + "{{ end }}\n",
        "set:\n- name: resources.limits.memory\n  value: {{ .Values.size }}\n" + LIMIT,
        "name: {{ .Values.name\n" + LIMIT,
        "memoryLimit: {{ .Values.size }}\n" + LIMIT,
    ],
)
def test_values_are_not_read_if_an_action_can_decide_a_size(text: str) -> None:
    assert parse_helmfile_values("a.gotmpl", text) == []


@pytest.mark.parametrize(
    "text", [f"apiVersion: v1\nkind: Pod\n{LIMIT}", f"{LIMIT} a: b\n", "cache: {memory: 1g}\n"]
)
def test_other_template_is_not_taken_for_values(text: str) -> None:
    assert parse_helmfile_values("a.gotmpl", text) == []


def test_values_with_containers_but_without_sizes_are_read() -> None:
    text = "web:\n  kind: Deployment\n  containers:\n  - image: web:{{ .Values.tag }}\n"

    assert parse_helmfile_values("a.gotmpl", text)
    assert parse_helmfile_values("a.gotmpl", f"{text}    resources: {{{{ .Values.web }}}}\n") == []
