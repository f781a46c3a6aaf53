"""Tests for the plot file formats."""

from __future__ import annotations

import re
import subprocess
import sys
from pathlib import Path
from xml.etree import ElementTree as ET

import click
import pytest
from attrs import evolve
from matplotlib.figure import Figure
from matplotlib.patches import Rectangle

from memqos.memory_qos.model import ContainerUsage
from memqos_cli.output.memory_qos import usage_plot
from memqos_cli.output.plot import PlotFile, render_plot, save_plot
from tests.support.commands.program import memqos


ROOT = Path(__file__).parents[3]
SVG = "{http://www.w3.org/2000/svg}"


def draw(figure: Figure) -> None:
    """Draw a minimal plot."""
    axes = figure.add_subplot()
    axes.bar([1, 2], [3, 4])
    axes.set_title("bars & <brackets> $x$")


def svg_labels(svg: str) -> list[str]:
    """Return the text labels of an SVG."""
    return ["".join(text.itertext()).strip() for text in ET.fromstring(svg).iter(f"{SVG}text")]


# --- files ---------------------------------------------------------------------------------------


def test_name_that_the_font_lacks_is_kept_without_a_warning(recwarn) -> None:
    svg = render_plot("title", lambda figure: figure.add_subplot().set_title("内存"))

    assert "内存" in svg_labels(svg)
    assert not recwarn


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


def test_plot_is_saved_without_o_path(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delattr("os.O_PATH")  # as on macOS

    save_plot(str(tmp_path / "plot.svg"), "title", draw)

    assert ET.parse(tmp_path / "plot.svg").findtext(f"{SVG}title") == "title"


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


def test_plot_of_the_storm_in_the_replay_guide_is_current(tmp_path: Path) -> None:
    recordings = ROOT / "examples" / "recordings"
    options = ("-f", recordings / "pods.yaml", "--plot", tmp_path / "p.svg")

    assert memqos("replay-oom", recordings / "storm.jsonl.gz", *options).code == 0

    shown = (ROOT / "docs" / "static" / "storm.svg").read_text("utf-8")
    assert svg_labels((tmp_path / "p.svg").read_text("utf-8")) == svg_labels(shown)


def test_plot_in_the_memory_qos_guide_is_current(tmp_path: Path) -> None:
    worker = ROOT / "examples" / "worker-1"
    options = ("--root", worker / "before.tar.gz", "--diff", worker / "low-factor.yaml")

    memqos("plan-cgroups", worker / "pods.json", *options, "--plot", tmp_path / "p.svg")

    shown = (ROOT / "docs" / "static" / "usage.svg").read_text("utf-8")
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


@pytest.mark.sweep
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


def test_broken_matplotlib_exits_3_with_one_line(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(sys.modules, "matplotlib.figure", None)

    result = memqos(
        "replay-oom", ROOT / "examples/recordings/calm.jsonl.gz", "--plot", tmp_path / "calm.svg"
    )

    assert (result.code, list(tmp_path.iterdir())) == (3, [])
    assert result.err.startswith("memqos: matplotlib is installed but cannot be loaded: ")
    assert result.err.count("\n") == 1


def test_usage_without_a_limit_is_a_share_of_allocatable_memory(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    figure = Figure()
    monkeypatch.setattr(usage_plot, "save_plot", lambda _file, _title, draw, _text: draw(figure))
    unlimited = ContainerUsage(
        pod="Pod/shop/report",
        container="report",
        usage_bytes=45 << 20,
        anon_bytes=45 << 20,
        request_bytes=0,
        high_bytes=None,
        limit_bytes=None,
    )
    limited = evolve(unlimited, limit_bytes=90 << 20)

    usage_plot.draw_usage([limited, unlimited], 4500 << 20, str(tmp_path / "usage.svg"))

    bars = [patch for patch in figure.axes[0].patches if isinstance(patch, Rectangle)]
    assert [bar.get_width() for bar in bars] == [0.5, 0.5, 0.01, 0.01]


@pytest.mark.parametrize(
    ("files", "has_pip", "command"),
    [
        (["pipx_metadata.json"], True, "pipx inject memqos matplotlib"),
        (["memqos.cdx.json"], False, "pipx install '.[plot]'"),
        ([], True, "'/my env/python' -m pip install matplotlib"),
        ([], False, "uv pip install --python '/my env/python' matplotlib"),
    ],
)
def test_missing_matplotlib_gets_the_command_for_this_environment(
    files: list[str], has_pip: bool, command: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    prefix = tmp_path / "memqos"
    prefix.mkdir()
    for name in files:
        (prefix / name).touch()
    monkeypatch.setattr(sys, "prefix", str(prefix))
    monkeypatch.setattr(sys, "executable", "/my env/python")
    for module in ["matplotlib"] if has_pip else ["matplotlib", "pip"]:
        monkeypatch.setitem(sys.modules, module, None)

    with pytest.raises(click.UsageError) as error:
        PlotFile().convert("p.svg", None, None)

    assert error.value.message.endswith(command)
