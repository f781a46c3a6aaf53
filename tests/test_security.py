"""Check the table of the units' sandboxes in SECURITY.md."""

import re
from pathlib import Path

import pytest

from tests.support.tools.programs import run_tool


ROOT = Path(__file__).parents[1]
TEXT = (ROOT / "SECURITY.md").read_text(encoding="utf-8")

UNITS = re.findall(r"^\| `([\w-]+\.service)` .* ([0-9]\.[0-9]) \|$", TEXT, re.MULTILINE)


@pytest.mark.parametrize(
    "unit", sorted((ROOT / "examples/systemd").glob("*.service")), ids=lambda unit: unit.name
)
def test_unit_has_the_documented_capabilities(unit: Path) -> None:
    (row,) = [line for line in TEXT.splitlines() if line.startswith(f"| `{unit.name}` |")]
    (granted,) = re.findall(r"^CapabilityBoundingSet=(.*)", unit.read_text(), re.MULTILINE)
    assert set(granted.split()) == set(re.findall(r"CAP_\w+", row))


@pytest.mark.tools
@pytest.mark.parametrize(("unit", "exposure"), UNITS)
def test_unit_exposure_is_at_most_the_documented_score(
    unit: str, exposure: str, tmp_path: Path
) -> None:
    units = tmp_path / "etc/systemd/system"
    units.mkdir(parents=True)
    (units / unit).write_bytes((ROOT / "examples/systemd" / unit).read_bytes())
    threshold = f"--threshold={exposure.replace('.', '')}"
    review = ("security", "--offline=true", f"--root={tmp_path}", threshold, unit)
    result = run_tool("systemd-analyze", *review)
    if "unrecognized option" in result.stderr:
        pytest.skip("this systemd-analyze does not support --offline")
    assert (result.returncode, result.stderr) == (0, "")
