"""Tell whether the templatePatch of an ApplicationSet can set a chart or its values."""

import pytest

from memqos.repository.releases.template_patches import can_set_release


SYNC = "spec:\n  syncPolicy:\n    automated: {prune: {{ .prune }}}\n"


@pytest.mark.parametrize(
    ("patch", "beside_folder", "beside_chart"),
    [
        ("", False, False),
        ("{{- if .auto }}\n" + SYNC + "{{- else }}\nspec: {}\n{{- end }}", False, False),
        ("{{/* helm:\n chart: */}}\n{{ $a := .b }}\n# helm: a\n" + SYNC, False, False),
        ("metadata:\n  labels:\n    chart: a\n    {{ $key }}: {{ $value }}", False, False),
        ("spec:\n  ignoreDifferences:\n  - path: a\n{{ toYaml .a | indent 4 }}", False, False),
        ("spec:\n  ignoreDifferences:\n  {{- toYaml .a | nindent 2 }}", False, False),
        ("spec:\n  destination:\n    namespace: {{ .a }}", False, False),
        ("spec:\n  source:\n    kustomize:\n      images:\n      - {{ .a }}", False, False),
        ("spec:\n  source:\n    path: {{ .a }}", False, True),
        ("spec:\n  source:\n    targetRevision: {{ .a }}", False, True),
        (SYNC + "  source:\n    helm:\n      values: a", True, True),
        (SYNC + "  sources:\n  - chart: a", True, True),
        ("spec:\n  sources:\n  - directory: {}\n  - helm: {}", True, True),
        (SYNC + "    {{- toYaml .a | nindent 2 }}", True, True),
        ("spec:\n  source: {{ toJson .a }}", True, True),
        ("{{ .patch }}", True, True),
        ('{"spec": {"source": {"helm": {}}}}', True, True),
        ((SYNC + "  source:\n    helm: {}").replace("\n", "\r\n"), True, True),
    ],
)
def test_patch_can_set_a_release(patch, beside_folder, beside_chart):
    assert can_set_release(patch, has_releases=False) is beside_folder
    assert can_set_release(patch, has_releases=True) is beside_chart
