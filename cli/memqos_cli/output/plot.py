"""The shared plot style, and saving plots as SVG, HTML or PNG.

matplotlib is optional (``memqos[plot]``), so imports are deferred until a plot is drawn.
"""

# ruff: noqa: PLC0415 - matplotlib is optional

from __future__ import annotations

import warnings
from collections.abc import Callable
from functools import partial
from importlib.util import find_spec
from io import BytesIO
from typing import TYPE_CHECKING, Any

import click

from memqos.adapters.fs.own_files import write_atomically
from memqos.errors import MemqosError
from memqos_cli.installation import plot_installation
from memqos_cli.output.terminal import note_replaced


if TYPE_CHECKING:
    from matplotlib.figure import Figure


# The colorblind-safe Okabe-Ito palette.
BLUE = "#0072b2"
ORANGE = "#e69f00"
VERMILION = "#d55e00"
GRAY = "#8c8c8c"
INK = "#222222"

# The dark-mode replacement for each color.
_DARK = {
    "#ffffff": "#131416",
    "#dddddd": "#393c41",
    "#d9d9d9": "#55595f",
    INK: "#e6e6e6",
    BLUE: "#4da3d8",
    VERMILION: "#ef7b35",
}
_EXTENSIONS = (".svg", ".html", ".png")
_DOTS_PER_INCH = 192
_INCHES = (9.375, 5.0)  # 900 CSS pixels wide
_STYLE: Any = {
    "axes.axisbelow": True,
    "axes.edgecolor": INK,
    "axes.grid": True,
    "axes.grid.axis": "y",
    "axes.labelcolor": INK,
    "axes.spines.right": False,
    "axes.spines.top": False,
    "figure.constrained_layout.h_pad": 0.12,
    "figure.constrained_layout.w_pad": 0.12,
    "font.family": "sans-serif",
    "font.sans-serif": ["DejaVu Sans", "Verdana", "Arial", "sans-serif"],
    "font.size": 10.5,
    "grid.color": "#dddddd",
    "legend.frameon": False,
    "svg.fonttype": "none",  # keep text searchable
    "svg.hashsalt": "memqos",  # make the output reproducible
    "text.color": INK,
    "text.parse_math": False,
    "xtick.color": INK,
    "ytick.color": INK,
}
_NO_METADATA = dict.fromkeys(("Creator", "Date", "Format", "Type"))
_PAGE = """<!DOCTYPE html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width">
<title>{title}</title>
<style>
:root {{ color-scheme: light dark; }}
body {{ margin: 1em auto; max-width: 900px; }}
@media (prefers-color-scheme: dark) {{ body {{ background: #131416; }} }}
svg {{ max-width: 100%; height: auto; }}
</style>
</head>
<body>
{svg}</body>
</html>
"""


class PlotFile(click.ParamType[str]):
    """The path of a plot file. Requires matplotlib to be installed."""

    name = "FILE.svg|FILE.html|FILE.png"

    def convert(self, value: Any, param: Any, ctx: Any) -> str:
        """Check the file extension, and that matplotlib is available."""
        text = str(value)
        if not text.endswith(_EXTENSIONS):
            self.fail(
                f"{text!r} does not end in {', '.join(_EXTENSIONS[:-1])} or {_EXTENSIONS[-1]}",
                param,
                ctx,
            )
        if find_spec("matplotlib") is None:
            raise click.UsageError(f"--plot needs matplotlib; {plot_installation()}", ctx)
        return text


#: Creates the --plot option.
plot_option = partial(click.option, "--plot", type=PlotFile(), metavar="FILE.svg|.html|.png")


def save_plot(
    path: str, title: str, draw: Callable[[Figure], None], description: str = ""
) -> None:
    """Draw a figure and save it atomically.

    Args:
        path: The output file. Its extension selects the format.
        title: The title of the SVG or HTML document.
        draw: Draws onto an empty figure.
        description: Alternative text for screen readers.

    Raises:
        HostIOError: The file cannot be written.
        MemqosError: matplotlib cannot be imported.
    """
    if path.endswith(".png"):
        data = _draw(draw, "png")
    else:
        from html import escape

        svg = render_plot(title, draw, description)
        page = _PAGE.format(title=escape(title), svg=svg[svg.index("<svg") :])
        data = (page if path.endswith(".html") else svg).encode()
    note_replaced(path)
    write_atomically(path, data)


def _draw(draw: Callable[[Figure], None], file_format: str) -> bytes:
    import logging

    logging.getLogger("matplotlib").setLevel(logging.ERROR)
    try:
        from matplotlib import rc_context
        from matplotlib.backends.backend_agg import FigureCanvasAgg
        from matplotlib.figure import Figure
    except ImportError as error:  # for example, numpy was built for a different Python
        reason = str(error).strip().rpartition("\n")[2]
        raise MemqosError(f"matplotlib is installed but cannot be loaded: {reason}") from None

    buffer = BytesIO()
    with rc_context(_STYLE), warnings.catch_warnings():
        # The font lacks scripts such as Chinese. A browser finds another one, and a PNG has boxes.
        warnings.filterwarnings("ignore", r"Glyph \d+ .* missing from")
        figure = Figure(figsize=_INCHES, layout="constrained")
        FigureCanvasAgg(figure)  # attaches itself to the figure
        draw(figure)
        metadata = _NO_METADATA if file_format == "svg" else {"Software": None}
        figure.savefig(buffer, format=file_format, metadata=metadata, dpi=_DOTS_PER_INCH)
    return buffer.getvalue()


def render_plot(title: str, draw: Callable[[Figure], None], description: str = "") -> str:
    """Draw a figure and return it as SVG; title and description are for screen readers."""
    from html import escape

    before, tag, after = _draw(draw, "svg").decode().partition("<svg ")
    attributes, close, rest = after.partition(">")
    head = f"<title>{escape(title)}</title>"
    if description:
        head += f"\n <desc>{escape(description)}</desc>"
    return f'{before}{tag}role="img" {attributes}{close}\n {head}\n {_dark_style()}{rest}'


def _dark_style() -> str:
    """Return CSS that adapts the plot's colors to a browser in dark mode."""
    rules = "\n".join(
        f'  [style*="{name}: {light}"] {{ {name}: {dark} !important }}'
        for light, dark in _DARK.items()
        for name in ("fill", "stroke")
    )
    return f"<style>\n @media (prefers-color-scheme: dark) {{\n{rules}\n }}\n </style>"
