"""``memqos explain``."""

from __future__ import annotations

import click

from memqos._util import did_you_mean
from memqos.adapters.package_data import CodeText, code_texts
from memqos_cli.options.common import debug_option
from memqos_cli.output.terminal import table, wrap, write


_INDENT = 9


def _complete(_ctx: click.Context, _param: click.Parameter, incomplete: str) -> list[str]:
    return sorted({text.code for text in code_texts() if text.code.startswith(incomplete)})


@click.command()
@click.argument("code", required=False, shell_complete=_complete)
@click.option("--list", "listed", is_flag=True, help="List all codes with their meaning.")
@debug_option
def command(code: str | None, listed: bool) -> None:
    """Explain a CODE of any output: a reason, finding, warning, outcome or exit status.

    \b
    Examples:
      memqos explain drift_exceeds_bound
      memqos explain --list
    """
    if listed == (code is not None):
        raise click.UsageError("give either a CODE or --list")
    texts = code_texts()
    if code is None:
        write("\n".join(_list(texts)))
        return
    found = [text for text in texts if text.code == code] or [
        text for text in texts if _plain(text.code) == _plain(code)
    ]
    if not found:
        shown = [text.code for text in texts if code.lower() in text.example]
        hint = did_you_mean(shown[0] if shown else _plain(code), [text.code for text in texts])
        raise click.BadParameter(f"{code!r} is not a code; {hint or '--list has them all'}")
    write("\n".join(map(_render, found)))


def _plain(code: str) -> str:
    return code.lower().replace("_", "-")


def _list(texts: tuple[CodeText, ...]) -> list[str]:
    families = dict.fromkeys(text.family for text in texts)
    return [
        table(
            (family.upper(), ""),
            [(text.code, _unmarked(text.meaning)) for text in texts if text.family == family],
        )
        for family in families
    ]


def _render(text: CodeText) -> str:
    lines = [
        f"{text.code} ({text.family})",
        wrap(_unmarked(text.meaning)),
        "",
        *(
            f"{name:<{_INDENT}}{wrap(_unmarked(value), indent=_INDENT)}"
            for name, value in (
                ("cause", text.cause),
                ("do", text.remedy),
                ("example", text.example),
                ("source", text.source),
            )
        ),
    ]
    return "\n".join(lines) + "\n"


def _unmarked(text: str) -> str:
    """Take the marks of Markdown out."""
    return text.replace("`", "")
