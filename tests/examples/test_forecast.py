"""Test forecasts against captured reboots, and the table in docs/verification.md."""

import json
import runpy
from itertools import pairwise, permutations
from pathlib import Path
from typing import Any

import pytest
from attrs import evolve

from memqos.memory_manager.reboot.forecast import forecast_reboot
from memqos.memory_manager.validate import predict_startup
from tests.support.boots import boots as captured
from tests.support.boots import configs


ROOT = Path(__file__).parents[2]
PAGES = 64 * 1024  # Unpredictable variation between boots.


@pytest.fixture(scope="module")
def script() -> dict[str, Any]:
    """Load the script that generates the forecast accuracy table."""
    return runpy.run_path(str(ROOT / "tests" / "benchmarks" / "forecast_boots.py"))


def test_accuracy_table_matches_the_script_output(
    script: dict[str, Any], capsys: pytest.CaptureFixture[str]
) -> None:
    script["main"]()

    table = capsys.readouterr().out
    assert table in (ROOT / "docs" / "verification.md").read_text(encoding="utf-8")
    assert "| **all** | 136 | 70 | 15 of 15 | 8 KiB | 70 of 70 | 55 of 66 |" in table


@pytest.mark.parametrize("mitigation", ["tolerated", "re-baselined"])
def test_kubelet_starts_after_every_reboot_with_a_mitigation(
    script: dict[str, Any], mitigation: str
) -> None:
    tolerance = "auto" if mitigation == "tolerated" else None
    outcomes, started = set(), set()
    for _, boots in script["machines"]():
        for number in range(1, len(boots)):
            start = script["validation_input"](boots[number - 1], drift_tolerance=tolerance)
            forecast = forecast_reboot(start, boots[:number], rebaselined=tolerance is None)
            outcomes.add(forecast.outcome)
            if tolerance is not None:
                after = script["validation_input"](boots[number], drift_tolerance=tolerance)
                next_boot = evolve(start, machine=after.machine)
                started.add(predict_startup(next_boot).starts)

    assert outcomes == {"starts"}
    assert started <= {True}


def test_memory_after_a_kernel_update_is_within_the_forecast_range(script: dict[str, Any]) -> None:
    kernels = [
        boots
        for name, boots in script["machines"]()
        if name.startswith(("2node-6.1-", "2node-6.12-"))
    ]
    checked = 0
    for boots, others in permutations(kernels, 2):
        for next_boot in others:
            forecast = forecast_reboot(
                script["validation_input"](boots[-1]),
                boots,
                next_image_bytes=next_boot.image_bytes,
            )
            placement = next(
                item for item in forecast.placements if item.numa_node == next_boot.image_node
            )
            assert placement.outcome != "starts"
            for node in placement.memory:
                size = next_boot.memory_bytes[node.numa_node]
                assert node.lowest_bytes - PAGES <= size <= node.highest_bytes + PAGES
                checked += 1

    assert checked == 2 * 3 * sum(map(len, kernels)) == 288


@pytest.mark.parametrize("version", ["1.34", "1.35", "1.36", "1.37"])
def test_recorded_kubelets_fail_when_the_forecast_predicts_it(
    script: dict[str, Any], version: str
) -> None:
    lines = (
        (ROOT / f"tests/data/conformance/{version}.jsonl").read_text(encoding="utf-8").splitlines()
    )
    cases = [json.loads(line) for line in lines if line.startswith('{"name": "boots/')]
    records = {boot.boot_id: boots for _, boots in script["machines"]() for boot in boots}
    reboots = [pair for config in configs() for pair in pairwise(captured(config))]
    outcomes = set()
    for case in cases:  # Identical cases are recorded only once.
        before, now = reboots[int(case["name"].removeprefix("boots/"))]
        boots = records[now.name]
        last, next_boot = (
            [boot.boot_id for boot in boots].index(each.name) for each in (before, now)
        )
        forecast = forecast_reboot(script["validation_input"](boots[last]), boots[: last + 1])
        node = boots[next_boot].image_node
        (outcome,) = (item.outcome for item in forecast.placements if item.numa_node == node)
        outcomes.add((str(outcome), case["response"]["starts"]))

    assert len(cases) == 60
    assert outcomes == {("stays-down", False), ("uncertain", True), ("uncertain", False)}
