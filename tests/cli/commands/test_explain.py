"""memqos explain, help, version and completion, and the texts of the codes."""

from collections.abc import Iterable

import pytest
from click.shell_completion import ShellComplete

from memqos import __version__
from memqos.adapters.package_data import CodeText, code_texts
from memqos.memory_manager.reasons import Reason, UnknownReason, Verdict
from memqos.memory_manager.reboot.forecast import RebootOutcome
from memqos.memory_manager.remediation.advice import Action
from memqos.memory_qos.advice import fix
from memqos.memory_qos.findings import PLAN_CODES, Finding, FindingCode, Severity
from memqos.oom.action_log import ActionOutcome
from memqos.oom.config import parse_config
from memqos.oom.handler import CycleOutcome
from memqos.oom.lint import LintCode, lint_config
from memqos.oom.postmortem.events import KillCause
from memqos.oom.postmortem.incident import DiagnosisCode
from memqos.oom.victim import Eligibility
from memqos_cli import exit_codes
from memqos_cli.main import cli
from tests.support.program import memqos


def prevents_startup(code: FindingCode) -> bool:
    """Return whether kubelet does not start because of it."""
    step = fix(explanation="")
    return Finding(code=code, severity=Severity.ERROR, message="", advice=step).prevents_startup


TEXTS = code_texts()
EXITS = [str(code) for name, code in vars(exit_codes).items() if name.isupper()]
PAGES: dict[str, Iterable[str]] = {
    "exit-status": EXITS,
    "memory-manager": [*Verdict, *Reason, *UnknownReason],
    "memory-qos-plan": [code for code in PLAN_CODES if not prevents_startup(code)],
    "memory-qos-refusals": [code for code in FindingCode if prevents_startup(code)],
    "memory-qos-audit": [code for code in FindingCode if code not in PLAN_CODES],
    "oom-config": LintCode,
    "next-steps": Action,
    "reboot-forecast": RebootOutcome,
    "oom-outcomes": [*CycleOutcome, *ActionOutcome, *Eligibility, *KillCause, *DiagnosisCode],
}


def of_page(page: str) -> list[CodeText]:
    """Return the texts of a page."""
    return [text for text in TEXTS if text.page == page]


@pytest.mark.parametrize("page", PAGES)
def test_every_code_has_a_text(page: str) -> None:
    """Each code that an output can have is explained once in its family, and no other is."""
    codes = [text.code for text in of_page(page)]

    assert sorted(codes) == sorted(set(map(str, PAGES[page])))


def test_pages() -> None:
    """There is no page but those above, and each text is whole."""
    assert {text.page for text in TEXTS} == set(PAGES)
    for text in TEXTS:
        assert text.source == "memqos" or text.source.startswith("https://"), text.code
        assert text.meaning.endswith("."), text.code


@pytest.mark.parametrize("text", of_page("oom-config"), ids=lambda text: text.code)
def test_example_of_a_warning_brings_it(text: CodeText) -> None:
    """The example of each warning about an OOMConfig is a line that brings this warning."""
    header = "apiVersion: v1alpha1\nkind: OOMConfig\n"
    example = header + text.example.strip("`")
    if text.code == "patch-resets":
        config = parse_config(f"{header}triggerExpression: 'false'", patches=[example])
    elif text.code == "kills-at-random":
        config = parse_config(example, trigger="true", talos="1.13.2")
    else:
        config = parse_config(example)

    assert text.code in {warning.code for warning in lint_config(config)}


def test_explain() -> None:
    """A code is explained with cause, remedy, example and source; case and dashes do not count."""
    answer = memqos("explain", "drift_exceeds_bound")

    assert answer.code == 0
    assert answer.out.startswith("drift_exceeds_bound (Memory Manager: verdicts and reasons)\n")
    for name in ("Cause:", "Fix:", "Example:", "Source:"):
        assert f"\n{name} " in answer.out
    assert memqos("explain", "Drift-Exceeds-Bound").out == answer.out


def test_explain_what_two_families_have() -> None:
    """Where two families have a code of the same name, both are explained."""
    lines = memqos("explain", "error").out.splitlines()

    assert [line for line in lines if line.startswith("error ")] == [
        "error (Memory Manager: verdicts and reasons)",
        "error (OOM handling: outcomes)",
    ]


def test_explain_lists_all() -> None:
    """--list has every code at the start of a line."""
    answer = memqos("explain", "--list")

    assert {line.split(" ")[0] for line in answer.out.splitlines()} >= {t.code for t in TEXTS}


@pytest.mark.parametrize(
    ("arguments", "hint"),
    [
        (["thottled"], "did you mean throttled?"),
        (["MAY STAY DOWN"], "did you mean uncertain?"),
        (["xyzzy"], "use --list to see all codes"),
        ([], "pass either a CODE or --list"),
        (["oom", "--list"], "pass either a CODE or --list"),
    ],
)
def test_explain_wrong_usage(arguments: list[str], hint: str) -> None:
    """A code that is not there brings the nearest one."""
    answer = memqos("explain", *arguments)

    assert (answer.code, answer.out, answer.err.count("\n")) == (2, "", 1)
    assert hint in answer.err


def test_help() -> None:
    """Help is what --help prints, but has all options of a command."""
    assert memqos("help").out == memqos("--help").out
    assert "--debug" in memqos("help", "snapshot").out
    assert memqos("help", "snapshoot").code == 2


def test_version() -> None:
    """The version is that of the package."""
    assert memqos("version").out == memqos("--version").out == f"memqos, version {__version__}\n"


@pytest.mark.parametrize(
    ("words", "expected"),
    [
        (["help"], ["rebaseline-checkpoint", "reserve-memory"]),
        (["explain"], ["recursiveprot-missing", "refused"]),
    ],
)
def test_completion_of_names(words: list[str], expected: list[str]) -> None:
    """What a command takes is completed: a command, or a code."""
    found = ShellComplete(cli, {}, "memqos", "").get_completions(words, "re")

    assert set(expected) <= {item.value for item in found}


@pytest.mark.parametrize("shell", ["fish", "zsh"])
def test_completion(shell: str) -> None:
    """The script asks memqos for completions by the variable that click reads."""
    answer = memqos("completion", shell)

    assert answer.code == 0
    assert f"_MEMQOS_COMPLETE={shell}_complete" in answer.out
