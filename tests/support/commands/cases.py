"""Load and run the regression cases in tests/data/reports.

Each directory holds input files and a `case.json` with the fields of `Case`.
"""

import json
import re
from pathlib import Path
from typing import Any

from attrs import field, frozen
from attrs.validators import instance_of, min_len

from memqos.reporting.rules.catalog import RULES
from tests.support.commands.frame import check_frame
from tests.support.commands.json_paths import parse_path, value_at
from tests.support.commands.program import CommandResult, memqos
from tests.support.paths import DATA


CASES = DATA / "reports"

#: Matches a space in a pattern, such as " ", "\s+" or "\W*".
_SPACE = re.compile(r"(?: |\\[sW])[+*]?")
#: Matches "Pass the pod's status", but not a command such as "kubectl get pods -A".
_FOUR_WORDS = re.compile(r"(?<![\w-])\w[\w'.,:-]*(?: \w[\w'.,:-]*){3}")


@frozen
class Step:
    """A command and its expected result. One of `findings`, `json` and `says` is required."""

    run: list[str]
    exit: int
    #: A file to pipe into the command.
    stdin: str | None = None
    #: The severity of each code that must be reported. Other findings are allowed.
    findings: dict[str, str] = field(factory=dict)
    #: The codes that must not be reported, with any severity.
    absent: list[str] = field(factory=list, validator=instance_of(list))
    #: Values in the JSON report, by a path such as ``findings[code=tmpfs].advice.fields``.
    json: dict[str, Any] = field(factory=dict)
    #: Patterns that stdout and stderr together must match, or must not match. Case is ignored.
    says: list[str] = field(factory=list, validator=instance_of(list))
    never: list[str] = field(factory=list, validator=instance_of(list))

    def __attrs_post_init__(self) -> None:
        """Reject a step that a wrong answer, or no answer, would pass."""
        if type(self.exit) is not int:
            raise ValueError(f"exit must be one integer, not {self.exit!r}")
        if not (self.findings or self.json or self.says):
            raise ValueError("a step needs a positive assertion: findings, json or says")
        for pattern in self.says:
            if re.search(pattern, ""):
                raise ValueError(f"{pattern!r} matches empty output")
        for pattern in self.never:
            if _quotes_a_sentence(pattern):
                raise ValueError(
                    f"{pattern!r} quotes four or more words, so it cannot fail once they are "
                    "reworded. Assert a code, a field or a command instead"
                )
        for code in (*self.findings, *self.absent):
            if code not in RULES:
                raise ValueError(f"no rule has the code {code!r}")
        for path in self.json:
            parse_path(path)


@frozen
class Case:
    """The contents of a `case.json`."""

    #: Where the input comes from.
    source: str
    #: The requirement, from which the expected values follow.
    about: str
    steps: list[Step] = field(validator=min_len(1))
    #: Whether the case needs Helm or Kustomize.
    renders: bool = False


def case_directories() -> list[Path]:
    """Return the directory of each case."""
    return sorted(file.parent for file in CASES.glob("*/*/case.json"))


def load_case(directory: Path) -> Case:
    """Read a case. Raise a ValueError that names the file if the case is invalid."""
    file = directory / "case.json"
    try:
        content = json.loads(file.read_text(encoding="utf-8"))
        steps = [Step(**step) for step in content.pop("steps", [])]
        return Case(steps=steps, **content)
    except (TypeError, ValueError) as error:
        raise ValueError(f"{file}: {error}") from error


def check_step(step: Step) -> CommandResult:
    """Run a step in the current directory, assert its result, and return that result.

    For `findings`, `absent` and `json`, a command that prints text runs again with ``-o json``.
    """
    stdin = Path(step.stdin) if step.stdin else b""
    result = memqos(*step.run, stdin=stdin)
    text = result.out + result.err
    screen = f"\n$ memqos {' '.join(step.run)}\n{text}"

    assert result.code == step.exit, f"exit code {result.code}, not {step.exit}{screen}"
    check_frame(result)
    for pattern in step.says:
        assert re.search(pattern, text, re.IGNORECASE | re.DOTALL), f"lacks {pattern}{screen}"
    for pattern in step.never:
        wrapped = re.sub(r"(?<=\w) (?=\w)", r"\\s+", pattern)  # A phrase can span two lines.
        assert not re.search(wrapped, text, re.IGNORECASE | re.DOTALL), f"says {pattern}{screen}"
    for code in step.absent:
        assert f"[{code}]" not in text, f"names {code}{screen}"
    if not (step.findings or step.absent or step.json):
        return result

    as_json = result if result.is_json else memqos(*step.run, "-o", "json", stdin=stdin)
    assert as_json.code == step.exit, f"exit code {as_json.code} with -o json{screen}"
    is_refusal = not as_json.out
    if is_refusal and not (step.findings or step.json):
        return result  # There is no report, so only the message could name an absent code.
    report = json.loads(as_json.out)
    for code, severity in step.findings.items():
        found = {finding["severity"] for finding in report["findings"] if finding["code"] == code}
        assert severity in found, f"lacks {severity}[{code}]{screen}"
    for code in step.absent:
        # A screen can leave out a finding, or its code.
        assert code not in {found["code"] for found in report["findings"]}, f"has {code}{screen}"
    for path, expected in step.json.items():
        value = value_at(report, path)
        assert value == expected, f"{path} is {value!r}, not {expected!r}{screen}"
    return result


def _quotes_a_sentence(pattern: str) -> bool:
    text = _SPACE.sub(" ", pattern).replace(r"\.", ".")
    without_groups = text.replace("(?:", "").replace("(", "").replace(")", "")
    return _FOUR_WORDS.search(without_groups) is not None
