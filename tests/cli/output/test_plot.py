"""Tests for the plot file formats and the drift histogram."""

from __future__ import annotations

import re
import subprocess
import sys
from pathlib import Path
from typing import TYPE_CHECKING
from xml.etree import ElementTree as ET

import click
import pytest

from memqos.memory_manager.fleet.report import DriftReport, report_drift
from memqos.memory_manager.fleet.results import NodeFailure, NodeOutcome, NodeResult
from memqos.memory_manager.reasons import Reason, Verdict
from memqos.memory_manager.result import NodeDrift
from memqos_cli.output.memory_manager.drift_plot import draw_drift, drift_title
from memqos_cli.output.plot import PlotFile, render_plot, save_plot
from tests.support.program import memqos


if TYPE_CHECKING:
    from matplotlib.figure import Figure

ROOT = Path(__file__).parents[3]
SVG = "{http://www.w3.org/2000/svg}"
MIB = 1 << 20


def draw(figure: Figure) -> None:
    """Draw a minimal plot."""
    axes = figure.add_subplot()
    axes.bar([1, 2], [3, 4])
    axes.set_title("bars & <brackets> $x$")


def results(*drifts_mib: float, bound_mib: int | None = 108) -> list[NodeResult]:
    """Return one single-NUMA-node result for each drift."""
    return [
        NodeResult(
            name=str(number),
            verdict=Verdict.TOLERATED,
            starts=True,
            reason=Reason.DRIFT_WITHIN_TOLERANCE,
            message="",
            drifts=(NodeDrift(0, int(drift * MIB)),),
            auto_tolerance_bytes=None if bound_mib is None else bound_mib * MIB,
        )
        for number, drift in enumerate(drifts_mib)
    ]


def drift_svg(summary: DriftReport) -> str:
    """Render the drift histogram as SVG."""
    return render_plot(drift_title(summary), lambda figure: draw_drift(figure, summary))


def svg_labels(svg: str) -> list[str]:
    """Return the text labels of an SVG."""
    return ["".join(text.itertext()).strip() for text in ET.fromstring(svg).iter(f"{SVG}text")]


# --- files ---------------------------------------------------------------------------------------


def test_svg_is_valid_xml_with_selectable_text() -> None:
    svg = render_plot("a & b", draw)
    root = ET.fromstring(svg)

    assert root.tag == f"{SVG}svg"
    assert (root.get("width"), root.get("role")) == ("675pt", "img")  # 675 / 72 * 96 = 900
    title = root.find(f"{SVG}title")
    assert title is not None
    assert title.text == "a & b"
    assert "bars & <brackets> $x$" in svg_labels(svg)


def test_svg_has_a_description_and_a_dark_theme() -> None:
    root = ET.fromstring(render_plot("t", draw, "two bars, 3 < 4"))

    assert root.findtext(f"{SVG}desc") == "two bars, 3 < 4"
    assert "prefers-color-scheme: dark" in (root.findtext(f"{SVG}style") or "")


def test_documented_plot_has_the_current_labels(tmp_path: Path) -> None:
    recordings = ROOT / "examples" / "recordings"
    options = (
        "-f",
        recordings / "pods.yaml",
        "--diff",
        recordings / "node-pressure.yaml",
        "--plot",
        tmp_path / "p.svg",
    )

    assert memqos("replay-oom", recordings / "throttled.jsonl.gz", *options).code == 0

    shown = (ROOT / "docs" / "static" / "throttled.svg").read_text("utf-8")
    assert svg_labels((tmp_path / "p.svg").read_text("utf-8")) == svg_labels(shown)


def test_axis_includes_a_threshold_far_above_the_pressure(tmp_path: Path) -> None:
    recording = ROOT / "examples" / "recordings" / "throttled.jsonl.gz"
    options = ("--trigger", "memory_full_avg10 > 75.0", "--plot", tmp_path / "p.svg")

    assert memqos("replay-oom", recording, *options).code == 0

    assert {"whole node > 75.0", "60", "80"} <= set(
        svg_labels((tmp_path / "p.svg").read_text("utf-8"))
    )


def test_plot_without_pressure_shows_a_note_instead(tmp_path: Path) -> None:
    recording = ROOT / "examples" / "recordings" / "calm.jsonl.gz"

    assert memqos("replay-oom", recording, "--plot", tmp_path / "p.svg").code == 0

    shown = svg_labels((tmp_path / "p.svg").read_text("utf-8"))
    assert "available (Gi)" in shown
    assert not {"PSI full avg10 (%)", "stalled (% of time)", "Guaranteed"} & set(shown)
    assert any("pressure is 0 throughout: System, Podruntime" in text for text in shown)


def test_png_has_twice_the_width_of_the_svg(tmp_path: Path) -> None:
    save_plot(str(tmp_path / "p.png"), "t", draw)
    data = (tmp_path / "p.png").read_bytes()

    assert data.startswith(b"\x89PNG\r\n")
    assert int.from_bytes(data[16:20], "big") == 1800


def test_html_is_self_contained(tmp_path: Path) -> None:
    file = tmp_path / "p.html"
    save_plot(str(file), "a & b", draw)
    page = file.read_text("utf-8")

    assert page.startswith("<!DOCTYPE html>\n")
    assert "<title>a &amp; b</title>" in page
    assert page.count("<svg ") == page.count("</svg>") == 1
    references = re.findall(r"(?:href|src|url|action|data)\s*[=(]\s*[\"']?([^\"')\s>]*)", page)
    assert [name for name in references if not name.startswith("#")] == []
    assert not re.search(r"<(?:script|link|img|iframe|object)|@import", page)
    namespaces = re.findall(r"xmlns(?::\w+)?=\"([^\"]*)\"", page)
    assert re.findall(r"https?://[^\"\s<]*", page) == namespaces


@pytest.mark.parametrize("ending", ["svg", "html"])
def test_plot_is_reproducible_across_processes(ending: str, tmp_path: Path) -> None:
    program = (
        "import sys; from memqos_cli.output.plot import save_plot; "
        "save_plot(sys.argv[1], 't', lambda figure: figure.add_subplot().bar([1, 2], [3, 4]))"
    )
    files = [tmp_path / f"{name}.{ending}" for name in ("a", "b")]
    for file in files:
        subprocess.run([sys.executable, "-c", program, file], check=True, timeout=60)

    assert files[0].read_bytes() == files[1].read_bytes()


def test_svg_has_no_date_or_library_name() -> None:
    svg = render_plot("t", draw)

    assert "<dc:date>" not in svg
    assert "Matplotlib v" not in svg


@pytest.mark.parametrize("name", ["p.pdf", "p", "p.svg.gz", ".SVG", "-", ""])
def test_unsupported_extension_is_rejected(name: str) -> None:
    with pytest.raises(click.UsageError, match="does not end in"):
        PlotFile().convert(name, None, None)


@pytest.mark.parametrize("name", ["p.svg", "a/b.html", "p.png"])
def test_supported_extension_is_accepted(name: str) -> None:
    assert PlotFile().convert(name, None, None) == name


# --- the histogram -------------------------------------------------------------------------------


def test_drift_plot_labels_verdicts_limits_and_counts() -> None:
    outcomes: list[NodeOutcome] = [*results(0, 0, 0.5, -36.8, 36.8, 120), NodeFailure("x", "")]
    labels = svg_labels(drift_svg(report_drift(outcomes, attention=0)))

    for text in (
        "Memory drift of 6 NUMA nodes in 6 snapshots",
        "Checkpoint verdicts: 0 exact, 6 tolerated, 0 rejected, 0 error, 1 unreadable",
        "safety margin 64Mi",
        "auto tolerance 108.0Mi",
        "no drift: 2",
        "within auto tolerance: 3 (2Mi per bar)",
        "exceeds auto tolerance: 1",
        "Absolute drift (Mi); signed range -36.8 to +120.0",
        "NUMA nodes",
        "none",
    ):
        assert text in labels
    assert not any(text.startswith("≥") for text in labels)


def test_drift_title_is_singular_for_one_node() -> None:
    assert drift_title(report_drift(results(1), attention=0)) == (
        "Memory drift of 1 NUMA node in 1 snapshot"
    )


def test_drift_above_twice_the_tolerance_goes_to_the_overflow_bar() -> None:
    # Twice 108Mi is 216, and the axis ends at the next labelled 32Mi.
    labels = svg_labels(drift_svg(report_drift(results(1, 500, 5000), attention=0)))

    assert "≥ 224" in labels
    assert "exceeds auto tolerance: 2" in labels


def test_different_tolerances_are_labeled_as_a_range() -> None:
    outcomes = [*results(1), *results(1, bound_mib=116), *results(1, bound_mib=None)]
    labels = svg_labels(drift_svg(report_drift(outcomes, attention=0)))

    assert "auto tolerance 108.0 to 116.0Mi" in labels
    assert "within auto tolerance: 3, 1 with unknown tolerance (4Mi per bar)" in labels


def test_tolerance_beyond_the_axis_is_labeled_at_the_edge() -> None:
    labels = svg_labels(drift_svg(report_drift(results(2000, bound_mib=4096), attention=0)))

    assert "auto tolerance 4096.0Mi →" in labels
    assert "≥ 1024" in labels


def test_unknown_tolerance_draws_only_the_safety_margin() -> None:
    labels = svg_labels(drift_svg(report_drift(results(1, bound_mib=None), attention=0)))

    assert "safety margin 64Mi" in labels
    assert not any(text.startswith("auto tolerance") for text in labels)


def test_rare_outlier_selects_a_logarithmic_scale() -> None:
    labels = svg_labels(drift_svg(report_drift(results(*[1] * 1000, 120), attention=0)))

    assert "NUMA nodes (logarithmic)" in labels
    assert "1,000" in labels


def test_drift_plot_without_data_says_so() -> None:
    labels = svg_labels(drift_svg(report_drift((), attention=0)))

    assert "No drift data" in labels


def test_broken_matplotlib_exits_3_with_one_line(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(sys.modules, "matplotlib.figure", None)

    result = memqos("report-drift", ROOT / "examples/kep-6232", "--plot", tmp_path / "drift.svg")

    assert (result.code, list(tmp_path.iterdir())) == (3, [])
    assert result.err.startswith("memqos: matplotlib is installed but cannot be loaded: ")
    assert result.err.count("\n") == 1
