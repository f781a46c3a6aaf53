"""Tests for ``memqos forecast-reboot`` on nodes that have drifted or lack a file."""

import json
from pathlib import Path

import pytest

from tests.support.fixes import fixes
from tests.support.nodes import (
    copy_node,
)
from tests.support.program import memqos


def test_forecast_advises_no_drain_if_a_rebaseline_before_the_reboot_avoids_it(
    tmp_path: Path,
) -> None:
    root = copy_node("loss-called-move", tmp_path)
    result = memqos("forecast-reboot", "--root", root, "-o", "json")

    assert [step["action"] for step in fixes(result.json)] == ["rebaseline", "rebaseline"]
    assert json.dumps(fixes(result.json)).count("memqos-rebaseline.service") == 1
    assert "fell by 200Mi" in fixes(result.json)[0]["diagnosis"]
    memqos("rebaseline-checkpoint", "--root", root, "--write")
    assert memqos("forecast-reboot", "--root", root, "--rebaselined").code == 0


@pytest.mark.parametrize(("case", "code"), [("crashkernel", 1), ("admission", 3)])
def test_forecast_without_iomem_fails_if_no_placement_can_help(
    case: str, code: int, tmp_path: Path
) -> None:
    root = copy_node(case, tmp_path)
    (root / "proc/iomem").unlink()
    assert memqos("forecast-reboot", "--root", root).code == code
