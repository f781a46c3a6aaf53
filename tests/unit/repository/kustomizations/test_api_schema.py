"""When Kustomize can do without the schema of the Kubernetes API."""

import pytest

from memqos.repository.kustomizations.api_schema import patches_only_flux


RELEASE = {"kind": "HelmRelease"}
PATCHES = {
    "release": [RELEASE],
    "both": [RELEASE, {"kind": "Deployment"}],
    "values": [[{"op": "add", "path": "/spec/values", "value": {}}]],
    "kind": [[{"op": "replace", "path": "/kind", "value": "Deployment"}]],
}


@pytest.mark.parametrize(
    ("entry", "expected"),
    [
        ({"path": "release"}, True),
        ({"patch": "both", "target": {"kind": "Kustomization"}}, True),
        ({"patch": "values", "target": RELEASE}, True),
        ({"path": "both"}, False),
        ({"path": "missing", "target": RELEASE}, False),
        ({"patch": "kind", "target": RELEASE}, False),
        ({"path": "release", "target": {}}, False),
        ({"path": "release", "target": {"name": "web"}}, False),
        ({"path": "release", "target": {"kind": "HelmRelease|Deployment"}}, False),
        ({"path": "release", "target": RELEASE | {"Kind": "Deployment"}}, False),
        ({"path": "release", "target": RELEASE, "Target": {"kind": "Deployment"}}, False),
        ({"path": "both", "target": RELEASE, "options": {"allowKindChange": True}}, False),
    ],
)
def test_every_patch_must_be_for_a_kind_of_flux(entry, expected):
    assert patches_only_flux({"patches": [{"path": "release"}, entry]}, PATCHES) is expected


@pytest.mark.parametrize(
    ("data", "expected"),
    [
        ({"namespace": "a", "patchesStrategicMerge": ["release"]}, True),
        ({"patchesStrategicMerge": ["both"]}, False),
        ({"patches": [{"path": "release"}], "Patches": [{"path": "both"}]}, False),
        ({"openAPI": {"path": "a.json"}}, False),
        ({"transformers": ["a.yaml"]}, False),
        ({"replacements": [{"path": "a.yaml"}]}, False),
    ],
)
def test_no_other_field_may_patch_or_bring_a_schema(data, expected):
    assert patches_only_flux(data, PATCHES) is expected
