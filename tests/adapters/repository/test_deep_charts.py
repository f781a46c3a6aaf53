"""Tests that a chart's directories do not multiply the memory that one large template needs."""

import tracemalloc
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.support.commands.program import memqos
from tests.support.repository.repositories import CHART, deployment, write_files


pytestmark = pytest.mark.usefixtures("work_tree")

LEVEL = "charts/db/"
LARGE_TEMPLATE = "".join(f"{{{{ .Values.key{number} }}}}" for number in range(5000)) + "\n"
# The misspelled key makes memqos search the templates.
VALUES = "resources:\n  limit: {memory: 1Gi}\n"


def ignored_template(chart: str, depth: int) -> None:
    write_files({f"{chart}/{LEVEL * depth}templates/a.txt": LARGE_TEMPLATE})


def rendered_template(chart: str, depth: int) -> None:
    template = LARGE_TEMPLATE + deployment()
    write_files({f"{chart}/templates/{LEVEL * depth}templates/a.yaml": template})


def values_at_each_level(chart: str, depth: int) -> None:
    ignored_template(chart, depth)
    write_files({f"{chart}/{LEVEL * level}values.yaml": VALUES for level in range(depth)})


def linked_templates(chart: str, count: int) -> None:
    write_files({f"{chart}/a.txt": LARGE_TEMPLATE})
    for number in range(count):
        templates = Path(f"{chart}/charts/db{number}/templates")
        templates.mkdir(parents=True)
        (templates / "a.txt").symlink_to("../../../a.txt")


def rendered_links(chart: str, count: int) -> None:
    name = '"{{ .Template.Name | dir | base }}"'
    write_files({f"{chart}/a.txt": LARGE_TEMPLATE + deployment(name=name)})
    for number in range(count):
        directory = Path(f"{chart}/templates/web{number}")
        directory.mkdir(parents=True)
        (directory / "a.yaml").symlink_to("../../a.txt")


def peak_bytes(add_files: Callable[[str, int], None], directories: int) -> int:
    """Write a chart, and return the most memory that Python allocates while memqos checks it."""
    chart = f"chart{directories}"
    files = {"Chart.yaml": CHART, "values.yaml": VALUES, ".helmignore": "charts\n"}
    write_files({f"{chart}/{name}": text for name, text in files.items()})
    add_files(chart, directories)
    arguments = ("plan-cgroups", chart, "-o", "json")
    memqos(*arguments)  # The first run also allocates memory for imports.

    tracemalloc.start()
    try:
        result = memqos(*arguments)
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert result.code == 3
    assert {item["code"] for item in result.json["findings"]} == {"unknown-resources-field"}
    return peak


@pytest.mark.tools
@pytest.mark.usefixtures("renderers")
@pytest.mark.parametrize(
    "add_files",
    [ignored_template, rendered_template, values_at_each_level, linked_templates, rendered_links],
)
def test_ten_times_the_directories_need_less_than_twice_the_memory(
    add_files: Callable[[str, int], None],
) -> None:
    assert peak_bytes(add_files, 20) < 2 * peak_bytes(add_files, 2)
