"""Render the verdict, the findings and the summary of the Memory QoS commands."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Any

from attrs import field, frozen

from memqos._util import counted
from memqos.memory_qos import Finding, FindingCode, Severity, failing_findings
from memqos_cli.output.document import pick
from memqos_cli.output.memory_qos.labels import DisplayName, short_path, short_text
from memqos_cli.output.results import advice_fields, advice_text
from memqos_cli.output.screen import finding_block, paragraph, sections, summary_line, verdict_line
from memqos_cli.output.terminal import is_verbose


_MAX_PER_CODE = 5
_MAX_CODES_IN_VERDICT = 2
_RANK = {severity: rank for rank, severity in enumerate(reversed(Severity))}
# The values in the table would be misleading without these.
ALWAYS_SHOWN = frozenset(
    {
        FindingCode.CGROUP_V1,
        FindingCode.GATE_NOT_PLANNED,
        FindingCode.NO_SWAP,
        FindingCode.RESIZE_IN_PROGRESS,
        FindingCode.RESIZE_INFEASIBLE,
        FindingCode.RESIZE_PENDING,
        FindingCode.SETTING_IGNORED,
    }
)


@frozen
class FindingsView:
    """Findings and the settings for printing them.

    Attributes:
        findings: The findings, in the order of the tree or the manifests.
        fail_on: The codes and severities that fail the command. These are never hidden.
        names: The pod and container names, by cgroup path.
        locate: Returns the ``file:line`` of a finding. Called only for printed findings.
        wide: Whether to print complete cgroup paths.
    """

    findings: Sequence[Finding]
    fail_on: Sequence[str] = (Severity.ERROR,)
    names: Mapping[str, DisplayName] = field(factory=dict)
    locate: Callable[[Finding], str | None] | None = None
    wide: bool = False

    def verdict(self) -> str:
        """Format the OK or FAIL line."""
        failures = _by_severity(failing_findings(self.findings, self.fail_on))
        if any(finding.prevents_startup for finding in failures):
            return verdict_line(False, "kubelet does not start with this configuration.")
        if failures:
            codes = list(dict.fromkeys(finding.code for finding in failures))
            listed = ", ".join(codes[:_MAX_CODES_IN_VERDICT])
            if len(codes) > _MAX_CODES_IN_VERDICT:
                listed += ", ..."
            return verdict_line(False, f"found {counted(len(failures), 'problem')} ({listed}).")
        counts = Counter(finding.severity for finding in self.findings)
        if warnings := counts[Severity.WARNING]:
            text = (
                f"no errors, but {counted(warnings, 'warning')} (use --fail-on warning to fail)."
            )
            return verdict_line(True, text)
        return verdict_line(True, "no errors or warnings.")

    def details(self) -> str:
        """Format the findings and their fixes, most severe first.

        Without -v, only a few findings per code are printed.
        """
        groups: dict[tuple[FindingCode, str | None], list[Finding]] = {}
        for finding in _by_severity(self._visible()):
            # The limit must not hide a different reason.
            reason = finding.message if finding.code in ALWAYS_SHOWN else None
            groups.setdefault((finding.code, reason), []).append(finding)
        blocks: list[str] = []
        for (code, _), group in groups.items():
            shown = group if is_verbose() else group[:_MAX_PER_CODE]
            blocks += map(self._block, shown)
            if omitted := len(group) - len(shown):
                blocks.append(f"... and {omitted} more with {code} (show with -v)")
        return sections(*blocks)

    def summary(self, scope: str) -> str:
        """Format the summary line, which shows the number of findings of each severity.

        The line starts with `scope`, which describes what was checked, such as ``3 pods``.
        """
        hidden = len(self.findings) - len(self._visible())
        return summary_line(scope, (finding.severity for finding in self.findings), hidden=hidden)

    def _visible(self) -> Sequence[Finding]:
        if is_verbose():
            return self.findings
        shown = {Severity.WARNING, *ALWAYS_SHOWN, *self.fail_on}
        return [finding for finding in self.findings if finding.matches(shown)]

    def _block(self, finding: Finding) -> str:
        problem = finding_block(
            finding.severity,
            finding.code,
            self._subject(finding),
            finding.message if self.wide else short_text(finding.message),
            location=self.locate(finding) if self.locate else None,
        )
        return problem + self._symptoms(finding) + advice_text(finding.advice, indent=2)

    def _symptoms(self, finding: Finding) -> str:
        if not is_verbose():
            return symptoms_text(finding)
        lines = (
            f"Same cause: {_symptom_name(item, finding)} in {self._subject(item)}."
            for item in finding.symptoms
        )
        return "".join(paragraph(line, indent=2, hanging=2) for line in lines)

    def _subject(self, finding: Finding) -> str:
        if finding.path is None:
            return str(DisplayName(finding.pod or "node", finding.container))
        if self.wide:
            return finding.path
        return str(self.names.get(finding.path) or short_path(finding.path))


def finding_entries(findings: Iterable[Finding], names: str) -> Iterator[dict[str, Any]]:
    """Convert findings to JSON, with the attributes in `names`.

    A symptom is a finding that has the same cause as a main finding. Each symptom gets its own
    entry, so that scripts can look it up by code. Its ``duplicateOf`` is the main finding's code.
    """
    for main in findings:
        for finding in (main, *main.symptoms):
            yield {
                **pick(finding, names),
                "duplicateOf": None if finding is main else main.code,
                "next": advice_fields(finding.advice),
            }


def symptoms_text(finding: Finding) -> str:
    """Format a line that names the other findings with the same cause, if there are any."""
    counts = Counter(_symptom_name(item, finding) for item in finding.symptoms)
    names = [
        name if count == 1 and name != finding.code else f"{name} ({count} more)"
        for name, count in counts.items()
    ]
    return paragraph(f"Same cause: {', '.join(names)}.", indent=2, hanging=2) if names else ""


def _symptom_name(symptom: Finding, main: Finding) -> str:
    is_other_file = symptom.file not in (None, main.file)
    return f"{symptom.code} for {symptom.file}" if is_other_file else symptom.code


def _by_severity(findings: Iterable[Finding]) -> list[Finding]:
    return sorted(findings, key=lambda finding: _RANK[finding.severity])
