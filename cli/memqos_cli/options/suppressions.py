"""Findings that somebody has judged: ignored with a reason, or known from a baseline."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from fnmatch import fnmatchcase
from types import MappingProxyType

import click
from attrs import frozen

from memqos._util import did_you_mean
from memqos.adapters.fs.files import read_input
from memqos.errors import InputError
from memqos.formats import fields
from memqos.formats.documents import read_documents
from memqos.memory_qos import Finding, FindingCode
from memqos_cli.options.common import combine
from memqos_cli.options.defaults import SETTINGS_FILE, read_settings
from memqos_cli.output.terminal import note


#: Where the documents have their findings, by kind.
_FINDINGS = {"CgroupPlan": "warnings", "CgroupAudit": "findings"}
_CODES = frozenset(map(str, FindingCode))


@frozen
class _Ignore:
    """One entry: the code, whom it is about (``*`` and ``?`` allowed), and why it is no matter."""

    code: str
    object: str
    reason: str

    def matches(self, finding: Finding, label: str) -> bool:
        """Compare with the names of the pod, its container and its cgroup, else with ``node``."""
        pod = label.partition(" ")[0]
        known = (finding.pod, finding.subject, finding.path, label, pod)
        names = [name for name in known if name] or ["node"]
        return finding.code == self.code and any(fnmatchcase(name, self.object) for name in names)


#: `Judged.read` takes both.
judged_option = combine(
    click.option(
        "--baseline",
        type=click.Path(readable=False),
        metavar="FILE",
        help="Leave out the findings in FILE, an earlier output of -o json.",
    ),
    click.option(
        "--no-ignores",
        is_flag=True,
        help="Also show findings that annotations or .memqos.yaml ignore.",
    ),
)


@frozen
class Judged:
    """What is left out of the findings of a plan or an audit."""

    ignores: tuple[_Ignore, ...]
    known: frozenset[tuple[object, ...]]

    @classmethod
    def read(
        cls,
        baseline: str | None,
        *,
        no_ignores: bool,
        annotations: Mapping[str, str | None],
        are_live: bool = False,
    ) -> Judged:
        """Read .memqos.yaml and the baseline.

        Args:
            baseline: the file of --baseline.
            no_ignores: whether to ignore nothing.
            annotations: the annotation ``memqos/ignore`` of each pod, None without one.
            are_live: whether they are of a cluster: what is wrong in one is noted there, so that
                nobody's pod keeps others from an answer.

        Raises:
            MachineError: a file cannot be read.
            InputError: a code is none or cannot be ignored, or a reason is missing.
        """
        known = frozenset(() if baseline is None else _known(baseline))
        if no_ignores:
            return cls((), known)
        ignores = [*_of_file(read_settings().ignore)]
        for pod, text in annotations.items():
            try:
                ignores += _of_annotation(pod, text or "")
            except InputError as error:
                if not are_live:
                    raise
                note(str(error))
        return cls(tuple(ignores), known)

    def leave_out(
        self, findings: Iterable[Finding], labels: Mapping[str, str] = MappingProxyType({})
    ) -> tuple[Finding, ...]:
        """Return what is left, and note what is not.

        Args:
            findings: of a plan or an audit.
            labels: what pods and containers are called, by the path of their cgroup.
        """
        left, passed = [], Counter[str]()
        for finding in findings:
            label = labels.get(finding.path or "", "")
            ignore = next((item for item in self.ignores if item.matches(finding, label)), None)
            if finding.is_refusal:
                left.append(finding)
            elif ignore is not None:
                passed[f"{ignore.code}: {ignore.reason}"] += 1
            elif _key(finding) in self.known:
                passed["findings of the baseline"] += 1
            else:
                left.append(finding)
        for what, count in passed.items():
            note(f"ignored {count} {what}")
        return tuple(left)


def _key(finding: Finding) -> tuple[object, ...]:
    """Tell findings apart as the documents do: by the pod of a plan, or the file of a cgroup."""
    if finding.path or finding.file:
        return (finding.code, None, None, finding.path, finding.file)
    return (finding.code, finding.pod, finding.container, None, None)


def _known(name: str) -> Iterator[tuple[object, ...]]:
    # Several documents are those of a plan and an audit, one after the other.
    bodies = [document.data for document in read_documents(read_input(name), name)]
    for body in bodies or [None]:
        place = _FINDINGS.get(str(body.get("kind"))) if isinstance(body, dict) else None
        if place is None:
            raise InputError(
                "expected what plan-cgroups or audit-cgroups -o json prints", source=name
            )
        try:
            yield from _keys(body.get(place), f"$.{place}")
        except InputError as error:
            raise error.locate(source=name) from None


def _keys(findings: object, path: str) -> Iterator[tuple[object, ...]]:
    names = ("code", "pod", "container", "path", "file")
    for index, item in enumerate(fields.items(findings, path)):
        place = f"{path}[{index}]"
        found = fields.mapping(item, place)
        yield tuple(
            None if found.get(name) is None else fields.string(found[name], f"{place}.{name}")
            for name in names
        )


def _of_file(entries: object) -> Iterator[_Ignore]:
    path = "$.ignore"
    try:
        for index, entry in enumerate(fields.items(entries, path)):
            path = f"$.ignore[{index}]"
            texts = fields.string_map(entry, path)
            yield _ignore(**{"code": "", "name": "*", "reason": "", **_renamed(texts)})
    except InputError as error:
        error.path = error.path or path
        raise error.locate(source=SETTINGS_FILE) from None


def _renamed(texts: Mapping[str, str]) -> dict[str, str]:
    names = {"code": "code", "object": "name", "reason": "reason"}
    if wrong := texts.keys() - names:
        raise InputError(f"{min(wrong)!r} is not one of code, object and reason")
    return {names[key]: text for key, text in texts.items()}


def _of_annotation(pod: str, text: str) -> Iterator[_Ignore]:
    for line in filter(None, map(str.strip, text.split("\n"))):
        code, _, reason = line.partition(":")
        try:
            yield _ignore(code.strip(), pod, reason.strip())
        except InputError as error:
            raise error.locate(source=f"annotation memqos/ignore of {pod}") from None


def _ignore(code: str, name: str, reason: str) -> _Ignore:
    if code not in _CODES:
        hint = did_you_mean(code, _CODES) or "memqos explain --list has them all"
        raise InputError(f"{code!r} is not the code of a finding; {hint}")
    if not reason:
        raise InputError(f"{code} is ignored without a reason; write one after it")
    return _Ignore(code, name, reason)
