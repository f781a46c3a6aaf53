"""Test measure-events --diff on a real kernel, with a live run, a snapshot and collect.sh."""

from pathlib import Path

from tests.support.commands.program import memqos
from tests.support.guest.machine import Guest


SCRIPT = Path(__file__).parent / "scripts" / "compare_throttling.sh"
COLLECTOR = Path(__file__).parents[2] / "examples" / "collect.sh"


def test_comparison_shows_the_cost_of_throttling(guest: Guest, tmp_path: Path) -> None:
    files = {"collect.sh": COLLECTOR.read_bytes()}
    run = guest.run(SCRIPT.read_text(), nodes=1, memory_mib=512, scratch_mib=64, files=files)
    assert run.status == 0, run.stderr
    off, before, after = (tmp_path / name for name in ("off.json", "before.tar", "after.tar"))
    for path in (off, before, after):
        path.write_bytes(run.files[path.name])

    result = memqos(
        "measure-events", "--before", before, "--after", after, "--diff", off, "-o", "json"
    )

    (web,) = result.json["comparison"]["containers"]
    earlier, current = web["earlier"], web["current"]
    assert (web["workload"], web["container"], web["change"]) == ("shop/web", "app", "worse")
    assert earlier["throttlesPerMinute"] == 0 < current["throttlesPerMinute"]
    assert earlier["stallPercent"] < current["stallPercent"]
    assert current["usageBytes"] < 32 << 20 < earlier["usageBytes"]
