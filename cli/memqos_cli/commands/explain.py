"""The ``memqos explain`` command."""

from __future__ import annotations

import os

import click

from memqos.adapters.package_data import CodeText, code_texts
from memqos.base.wording import did_you_mean
from memqos.memory_manager.reports.kubelet_log import is_kubelet_log
from memqos_cli.options.common import verbosity_options
from memqos_cli.options.defaults import SettingsCommand
from memqos_cli.options.wrong_files import suggest_command
from memqos_cli.output.codes import entry_text, index_text
from memqos_cli.output.screen import sections
from memqos_cli.output.terminal import write


_LOG_HINT = (
    "to analyze a log, use 'memqos explain-oom FILE' for OOM kills and evictions, or "
    "'memqos validate-checkpoint FILE' for a kubelet that does not start"
)


def _complete(_ctx: click.Context, _param: click.Parameter, incomplete: str) -> list[str]:
    return sorted({text.code for text in code_texts() if text.code.startswith(incomplete)})


@click.command(cls=SettingsCommand)
@click.argument("code", required=False, shell_complete=_complete)
@click.option("--list", "list_all", is_flag=True, help="List all codes with their meaning.")
@verbosity_options
def command(code: str | None, list_all: bool) -> None:
    """Explain a code that memqos reports, including its cause and fix.

    CODE is the name in brackets in a finding, as in warning[min-equals-max]. It can also be an
    exit code, a code from the JSON output, a word that kubectl shows, such as OOMKilled or 137,
    or a cgroup file, such as memory.high.

    \b
    Examples:
      memqos explain min-equals-max
      memqos explain OOMKilled
      memqos explain --list
    """
    if list_all == (code is not None):
        raise click.UsageError(f"pass either a CODE or --list; {_LOG_HINT}")
    if code is None:
        write(index_text(code_texts()))
    else:
        write(sections(*map(entry_text, _look_up(code))))


def _look_up(code: str) -> list[CodeText]:
    """Look up the explanations of a code.

    If no code matches exactly, try again, ignoring case, separators and the prefix ``memory.``.
    """
    entries = code_texts()
    if exact := [entry for entry in entries if entry.code == code]:
        return exact
    if similar := [entry for entry in entries if _normalize(entry.code) == _normalize(code)]:
        return similar
    if code == "-" or "\n" in code or os.path.exists(code):  # noqa: PTH110  # Path can raise.
        raise click.UsageError(
            f"expected a code, not a file; {suggest_command([code]) or _LOG_HINT}"
        )
    if is_kubelet_log(code.encode(errors="replace")):
        raise click.UsageError(
            "this is an error from kubelet, not a code; to find its cause, run "
            "'memqos validate-checkpoint' on the node, or pass kubelet's log to that command"
        )
    # The argument may be a phrase from the text output, which the examples quote.
    quoted_by = [entry.code for entry in entries if code.lower() in entry.example.lower()]
    if " " in code and quoted_by:
        hint = f"did you mean {quoted_by[0]}?"
    else:
        hint = did_you_mean(code.lower().replace("_", "-"), (entry.code for entry in entries))
    raise click.UsageError(f"unknown code {code!r}; {hint or 'use --list to see all codes'}")


def _normalize(code: str) -> str:
    return code.lower().replace("_", "-").removeprefix("memory.")
