"""Print the answer of select-victim or replay-oom, which have no threshold for findings."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, NoReturn

from click.exceptions import Exit

from memqos_cli.exit_codes import BY_STATUS
from memqos_cli.output import document
from memqos_cli.output.results import note_text
from memqos_cli.output.terminal import note, write


if TYPE_CHECKING:
    from memqos.oom.replay_results import ActionsResult, RecordingResult
    from memqos.oom.victim import Selection


def finish_answer(
    result: Selection | RecordingResult | ActionsResult, output: str, text: Callable[[], str]
) -> NoReturn:
    """Print a result in the format `output`, and exit 3 if it could not be evaluated."""
    report = result.report
    if output in ("json", "yaml"):
        write(document.render(result.to_dict(), output))
        for item in report.unchecked:
            note(note_text(item), always=True)
    else:
        write(text())
    for finding in report.findings:
        note(f"warning: {finding.message} {finding.advice.explanation}")
    raise Exit(BY_STATUS[report.status()])
