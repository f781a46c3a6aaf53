"""`valuesInline` gives a pod the sizes that the real Kustomize gives it."""

import itertools
import subprocess

import pytest
import yaml

from tests.support.commands.program import memqos
from tests.support.repository.gitops import SHOP, chart_at, limit, to_yaml
from tests.support.repository.repositories import plan, write_files


pytestmark = [pytest.mark.tools, pytest.mark.usefixtures("work_tree", "renderers")]

VALUES = {
    "limit": limit("300Mi"),
    "no-limit": limit(None),
    "no-block": {"web": {"resources": None}},
    "request": {"web": {"resources": {"requests": {"memory": "200Mi"}, "limits": None}}},
}
FILES = {"none": None, "limit": limit("400Mi"), "no-limit": limit(None)}


def outcome(result):
    return result.code, [item["files"] for item in result.json["cgroups"] if item["container"]]


@pytest.mark.parametrize(
    ("strategy", "inline", "file"),
    list(itertools.product(["override", "merge", "replace"], VALUES, FILES)),
)
def test_inline_values_are_merged_as_kustomize_merges_them(strategy, inline, file):
    entry = {"name": "shop", "valuesMerge": strategy, "valuesInline": VALUES[inline]}
    if FILES[file]:
        entry["valuesFile"] = "prod.yaml"
        write_files({"prod.yaml": to_yaml(FILES[file])})
    write_files(chart_at("charts/shop", SHOP))
    write_files({"kustomization.yaml": yaml.safe_dump({"helmCharts": [entry]})})
    command = ["kustomize", "build", "--enable-helm"]
    built = subprocess.run(command, capture_output=True, check=True, timeout=60).stdout

    expected = memqos("plan-cgroups", "-", "-o", "json", stdin=built)

    assert outcome(plan()) == outcome(expected)
