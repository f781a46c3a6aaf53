"""A chart is copied once for all its releases, and its definitions are not decoded."""

import tempfile
from pathlib import Path

import pytest

from memqos.adapters.repository import chart_copies, helm, source_files
from tests.support.repository.gitops import SHOP, chart_at, helm_release, limit, to_yaml
from tests.support.repository.repositories import deployment, limits, plan, write_files


pytestmark = [pytest.mark.tools, pytest.mark.usefixtures("work_tree", "renderers")]

DEFINITION = """\
# A comment
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: shops.example.com}
spec:
  properties:
    limits:
      properties:
        memory:
          type: string
"""


def deploy(*releases, chart=SHOP):
    write_files(chart_at("charts/shop", chart) | {"apps/all.yaml": to_yaml(*releases)})


def sizes(result):
    return {pod.partition("@")[0]: size for pod, size in limits(result).items()}


@pytest.fixture
def copies(monkeypatch):
    """Return the directories of the charts that Helm gets."""
    directories = set()
    run_tool = helm.run_tool

    def record(argv, *arguments, **options):
        directories.add(argv[-1])
        return run_tool(argv, *arguments, **options)

    monkeypatch.setattr(helm, "run_tool", record)
    return directories


@pytest.mark.parametrize(("room", "count"), [(chart_copies.MAX_KEPT_BYTES, 1), (0, 3)])
def test_releases_share_a_copy_if_there_is_room_for_it(room, count, copies, monkeypatch):
    monkeypatch.setattr(chart_copies, "MAX_KEPT_BYTES", room)
    deploy(*(helm_release(f"web-{size}", values=limit(f"{size}Mi")) for size in (200, 300, 400)))

    assert sizes(plan()) == {"web-200": 200, "web-300": 300, "web-400": 400}
    assert len(copies) == count
    assert not any(Path(copy).exists() for copy in copies)


def test_release_that_replaces_the_defaults_leaves_them_to_the_others():
    replacing = helm_release("b")
    replacing["spec"]["chart"]["spec"]["valuesFiles"] = ["charts/shop/other.yaml"]
    chart = SHOP | {"other.yaml": "web: {resources: {}}"}
    deploy(helm_release("a"), replacing, helm_release("c"), chart=chart)

    assert sizes(plan()) == {"a": 100, "b": None, "c": 100}


def test_temporary_directory_in_a_chart_is_not_copied(monkeypatch):
    guard = '{{ if .Files.Glob "tmp/**" }}{{ fail "found a copy" }}{{ end }}'
    write_files(chart_at("a") | chart_at("z", SHOP | {"templates/guard.yaml": guard}))
    Path("z/tmp").mkdir()
    monkeypatch.setattr(tempfile, "tempdir", str(Path("z/tmp").resolve()))

    assert plan().code == 0


@pytest.mark.parametrize(
    ("text", "is_decoded"),
    [
        (DEFINITION * 2, False),
        (DEFINITION + "  default: {limits: {memory: 512m}}\n", True),
        (DEFINITION + "kind: Pod\n", True),
        (DEFINITION + "items: []\n", True),
        (DEFINITION + "--- {apiVersion: v1, kind: Pod}\n", True),
        (DEFINITION + "---\n" + deployment(None), True),
    ],
)
@pytest.mark.sweep(keep=2)
def test_file_with_only_definitions_and_no_size_is_not_decoded(text, is_decoded, monkeypatch):
    decoded = []

    def record(read):
        return lambda path, *rest: decoded.append(Path(path).name) or read(path, *rest)

    for name in ("found_entries", "documents_with_memory"):
        monkeypatch.setattr(source_files, name, record(getattr(source_files, name)))
    deploy(helm_release(), chart=SHOP | {"crds/shops.yaml": text})

    plan()

    assert ("shops.yaml" in decoded) is is_decoded
