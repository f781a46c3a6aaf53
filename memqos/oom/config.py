"""The ``OOMConfig`` document of Talos Linux: its defaults and faults.

Source: the Talos documentation of the OOM handler; where it is silent, its code.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from attrs import evolve, frozen

from memqos._util import nearest
from memqos.cel import Problems
from memqos.errors import InputError
from memqos.formats import fields
from memqos.formats.duration import parse_duration
from memqos.oom.config_loader import FIELDS, KIND, find_configs, lay_over, set_expressions
from memqos.oom.expression import Checked, check_ranking, check_trigger
from memqos.versions import TalosFeature, parse_talos_version, talos_has, talos_warning


DEFAULT_TRIGGER = """\
multiply_qos_vectors(d_qos_memory_full_total, {System: 8.0, Podruntime: 4.0}) > 3000.0 &&
multiply_qos_vectors(qos_memory_full_avg10, {System: 1.0, Podruntime: 1.0}) > 5.0 &&
time_since_trigger > duration("5s")"""

_GROWTH, _AVERAGE, _WAIT = DEFAULT_TRIGGER.split(" &&\n")
_ROOT = 'memory_full_avg10 > 75.0 && time_since_trigger > duration("10s")'
_WITHOUT_WAIT = f"({_GROWTH} &&\n{_AVERAGE}) ||\n({_ROOT})"
_WITH_WAIT = f"({_GROWTH} &&\n{_AVERAGE} &&\n{_WAIT}) ||\n({_ROOT})"
# Defaults of earlier releases: the first one, and what came with later ones.
_TRIGGERS = {
    (1, 12, 0): "memory_full_avg10 > 12.0 && d_memory_full_avg10 > 0.0 &&\n"
    'time_since_trigger > duration("500ms")',
    (1, 12, 2): _WITHOUT_WAIT,
    (1, 12, 10): _WITH_WAIT,
    (1, 13, 0): _WITHOUT_WAIT,
    (1, 13, 6): _WITH_WAIT,
    (1, 14, 0): DEFAULT_TRIGGER,
}

DEFAULT_RANKING = """\
memory_max.hasValue() ? 0.0 :
{Besteffort: 1.0, Burstable: 0.5, Guaranteed: 0.0, Podruntime: 0.0, System: 0.0}[class] *
double(memory_current.orValue(0u))"""

DEFAULT_INTERVAL_NS = 500_000_000


class ConfigProblem(NamedTuple):
    """One thing that is wrong.

    Attributes:
        field: the field, empty for the document.
        message: in words.
        line: 1-based line within the expression, None for other fields.
        column: 1-based column within that line.
        excerpt: that line with a caret below the place, as cel-go prints it.
    """

    field: str
    message: str
    line: int | None = None
    column: int | None = None
    excerpt: str = ""

    def __str__(self) -> str:
        """Give one line: the place, then the message."""
        place = self.field if self.line is None else f"{self.field}:{self.line}:{self.column}"
        return f"{place}: {self.message}" if place else self.message


class ConfigError(InputError):
    """An OOMConfig that Talos would refuse; `problems` has everything that is wrong with it."""

    def __init__(self, problems: Sequence[ConfigProblem]) -> None:
        super().__init__("; ".join(f"{problem.field}: {problem.message}" for problem in problems))
        self.problems = tuple(problems)


@frozen(kw_only=True)
class OOMConfig:
    """A configuration that is valid.

    Attributes:
        trigger: checked trigger expression.
        ranking: checked ranking expression.
        strict: ``strictCgroupClassOrdering``.
        interval_ns: ``sampleInterval`` in nanoseconds.
        swap: whether the expressions may use the variables of swap.
        notes: what was assumed, in words.
    """

    trigger: Checked
    ranking: Checked
    strict: bool = True
    interval_ns: int = DEFAULT_INTERVAL_NS
    swap: bool = False
    notes: tuple[str, ...] = ()


def _traps(release: tuple[int, int, int]) -> Iterator[str]:
    """Say what a release does otherwise than this policy."""
    if warning := talos_warning(release):
        yield warning
    if not talos_has(release, TalosFeature.CLASS_ORDERING):
        yield "this release of Talos has no strictCgroupClassOrdering: it ignores the class"
    if not talos_has(release, TalosFeature.SKIPS_ZERO_SCORE):
        when = (
            " and strictCgroupClassOrdering is false"
            if talos_has(release, TalosFeature.CLASS_ORDERING)
            else ""
        )
        yield f"this release of Talos may kill a cgroup with the score 0, if none has more{when}"
    if not talos_has(release, TalosFeature.GUARANTEED_PODS):
        yield "this release of Talos ignores Guaranteed pods: it neither counts nor kills them"


# What earlier releases make of an expression that is set without the other.
_MIXED_UP = {
    "triggerExpression": "ignores triggerExpression unless cgroupRankingExpression is set, too",
    "cgroupRankingExpression": "fails and kills nothing unless triggerExpression is set, too",
}


def parse_config(
    source: str | bytes | Iterable[object] | None = None,
    *,
    patches: Iterable[str | bytes | Iterable[object]] = (),
    trigger: str | None = None,
    ranking: str | None = None,
    strict: bool | None = None,
    interval_ns: int | None = None,
    swap: bool = False,
    talos: str | None = None,
) -> OOMConfig:
    """Read an OOMConfig, and fill in Talos' defaults.

    >>> parse_config("{apiVersion: v1alpha1, kind: OOMConfig, sampleInterval: 1s}").interval_ns
    1000000000

    Args:
        source: the text, or plain data of its documents: the OOMConfig alone, in a machine
            configuration, or in what tools make of that; None for the defaults alone.
        patches: more such texts, laid over it in order.
        trigger: in place of ``triggerExpression``.
        ranking: in place of ``cgroupRankingExpression``.
        strict: in place of ``strictCgroupClassOrdering``.
        interval_ns: in place of ``sampleInterval``.
        swap: whether the expressions may use the variables of swap, which Talos does not have.
        talos: the release whose defaults apply, such as ``1.12.3``; None for the newest.

    Raises:
        InputError: there is no OOMConfig in the text, and it is no whole machine
            configuration, in which Talos' defaults apply; or memqos does not know the release.
        ConfigError: Talos would refuse it.
    """
    release = None if talos is None else parse_talos_version(talos)
    found = [] if source is None else find_configs(source)
    document, notes = lay_over(found[:1], patches)
    problems = []
    if len(found) > 1:
        problems.append(ConfigProblem("", f"duplicate document {KIND} is not allowed"))
    if source is not None and not found:
        notes.insert(0, f"no {KIND} in this machine configuration: Talos' defaults apply")
    problems += _structure(document)
    default = DEFAULT_TRIGGER
    if release is not None:
        default = next(text for since, text in reversed(_TRIGGERS.items()) if since <= release)
        notes += _traps(release)
        if not talos_has(release, TalosFeature.CLASS_ORDERING):
            strict = False
            if "strictCgroupClassOrdering" in document:
                message = "unknown field in this release: Talos has it since 1.12.9 and 1.13.4"
                problems.append(ConfigProblem("strictCgroupClassOrdering", message))
    texts = {
        "triggerExpression": trigger or _text(document, "triggerExpression", problems) or default,
        "cgroupRankingExpression": ranking
        or _text(document, "cgroupRankingExpression", problems)
        or DEFAULT_RANKING,
    }
    checked_trigger = _expression("triggerExpression", texts, problems, swap=swap)
    if (
        release is not None
        and not talos_has(release, TalosFeature.QOS_VARIABLES)
        and checked_trigger is not None
    ):
        problems += [
            ConfigProblem("triggerExpression", f"this release has no {name}: 1.12.2 brought it")
            for name in sorted(checked_trigger.names)
            if "qos_" in name
        ]
    given = [] if trigger or ranking or swap else set_expressions(document)
    if len(given) == 1:
        fault = _MIXED_UP[given[0]]
        if release is None:
            which = "Talos 1.12 before 1.12.10, and 1.13 before 1.13.6,"
            notes.append(f"{which} {fault} (siderolabs/talos#12526)")
        elif not talos_has(release, TalosFeature.INDEPENDENT_EXPRESSIONS):
            texts["triggerExpression"] = default if given == ["triggerExpression"] else "false"
            checked_trigger = _expression("triggerExpression", texts, problems, swap=swap)
            notes.insert(0, f"this release of Talos {fault}")
    checked_ranking = _expression("cgroupRankingExpression", texts, problems, swap=swap)
    given_strict = document.get("strictCgroupClassOrdering")
    if given_strict is not None and not isinstance(given_strict, bool):
        problems.append(ConfigProblem("strictCgroupClassOrdering", "expected true or false"))
        given_strict = None
    interval = _interval(document, problems)
    if problems or checked_trigger is None or checked_ranking is None:
        raise ConfigError(problems)
    config = OOMConfig(
        trigger=checked_trigger,
        ranking=checked_ranking,
        strict=True if given_strict is None else given_strict,
        interval_ns=interval,
        swap=swap,
        notes=tuple(notes),
    )
    if strict is not None:
        config = evolve(config, strict=strict)
    if interval_ns is None:
        return config
    return evolve(config, interval_ns=interval_ns or DEFAULT_INTERVAL_NS)


def _structure(document: Mapping[str, object]) -> list[ConfigProblem]:
    problems = []
    for key in document:
        if key not in FIELDS:
            near = nearest(str(key), FIELDS)
            hint = f"; did you mean {near}?" if near else ""
            problems.append(ConfigProblem(str(key), f"unknown field {str(key)!r}{hint}"))
    version = document.get("apiVersion")
    if document and not version:
        problems.append(ConfigProblem("apiVersion", "missing; add apiVersion: v1alpha1"))
    elif document and version != "v1alpha1":
        problems.append(ConfigProblem("apiVersion", f"expected v1alpha1, found {version!r}"))
    return problems


def _text(document: Mapping[str, object], name: str, problems: list[ConfigProblem]) -> str | None:
    value = document.get(name)
    if value is None or value == "":
        return None
    if isinstance(value, (int, float)):  # of JSON, and of YAML that others have read
        return json.dumps(value)
    try:
        return fields.string(value, name)
    except InputError as error:
        problems.append(ConfigProblem(name, error.message))
        return None


def _expression(
    name: str, texts: Mapping[str, str], problems: list[ConfigProblem], *, swap: bool
) -> Checked | None:
    is_trigger = name == "triggerExpression"
    text = texts[name]
    checked = (check_trigger if is_trigger else check_ranking)(text, swap=swap)
    if isinstance(checked, Problems):
        what = "trigger" if is_trigger else "cgroup scoring"
        problems += [
            ConfigProblem(
                name,
                f"OOM {what} expression is invalid: {problem.message}"
                + (f"; {problem.hint}" if problem.hint else ""),
                problem.line,
                problem.column,
                Problems([problem]).render(text).partition("\n")[2],
            )
            for problem in checked
        ]
        return None
    return checked


def _interval(document: Mapping[str, object], problems: list[ConfigProblem]) -> int:
    value = document.get("sampleInterval")
    if value is None or (type(value) is int and value == 0):
        return DEFAULT_INTERVAL_NS
    if type(value) in (int, float):
        message = f"the number {value} has no unit; write {value}s for seconds"
        problems.append(ConfigProblem("sampleInterval", message))
        return DEFAULT_INTERVAL_NS
    try:
        nanoseconds = parse_duration(fields.string(value, "sampleInterval"))
    except InputError as error:
        problems.append(ConfigProblem("sampleInterval", error.message))
        return DEFAULT_INTERVAL_NS
    if nanoseconds < 0:
        problems.append(
            ConfigProblem("sampleInterval", "OOM sample interval must be longer than 0")
        )
    return nanoseconds or DEFAULT_INTERVAL_NS
