"""Check an OOMConfig: validate it, and warn about risky expressions."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Any

from attrs import evolve, field, frozen

from memqos.base.versions import OLDEST_TALOS, assumed_talos_version, parse_talos_version
from memqos.cel.signatures import SIGNATURES
from memqos.core.expression import (
    CLASSES,
    RANKING_NAMES,
    TRIGGER_FUNCTIONS,
    TRIGGER_NAMES,
    UNITS,
    Variable,
)
from memqos.errors import InputError
from memqos.oom.config import ConfigError, OOMConfig, UnsupportedExpressionError, parse_oom_config
from memqos.oom.lint import lint_config
from memqos.reporting.findings import Finding, Location
from memqos.reporting.report import Report
from memqos.reporting.serialize import document


@frozen(kw_only=True)
class OOMConfigCheck:
    """The result of `check_oom_config`.

    Attributes:
        report: The errors and warnings.
        config: The effective configuration, or None if it is invalid or unsupported.
        talos: The Talos version that was checked against, or None if the newest was assumed.
        depends_on_version: Whether an assumed version or patch release decides that Talos accepts
            and applies the configuration.
        locations: Where each field is set. The key None has the file as a whole.
    """

    report: Report
    config: OOMConfig | None = None
    talos: str | None = None
    depends_on_version: bool = False
    locations: Mapping[str | None, Location] = field(factory=dict)

    @property
    def is_valid(self) -> bool | None:
        """Whether Talos accepts the configuration. None if an expression is unsupported."""
        return self.config is not None if self.report.is_conclusive else None

    def locate(self, finding: Finding) -> Finding:
        """Return a finding about the configuration with its location filled in."""
        location = self.locations.get(finding.setting, self.locations.get(None))
        return evolve(finding, location=location)

    def with_locations(self, files: Sequence[tuple[str, str | bytes]]) -> OOMConfigCheck:
        """Point the findings to the source and its patches, given as names and contents."""
        locations = _field_locations(files)
        if self.config:
            for name in set(self.config.default_fields) - {self.config.ignored_field}:
                locations.pop(name, None)
        check = evolve(self, locations=locations)
        findings = map(check.locate, self.report.findings)
        return evolve(check, report=evolve(self.report, findings=findings))

    def to_dict(self, fail_on: Collection[str] = ()) -> dict[str, Any]:
        """Return the OOMConfigCheck document. See `Report.failures` for `fail_on`."""
        effective = self.config and {
            "triggerExpression": self.config.trigger.text,
            "cgroupRankingExpression": self.config.ranking.text,
            "strictCgroupClassOrdering": self.config.strict,
            "sampleIntervalNanoseconds": self.config.interval_ns,
        }
        fields = {"valid": self.is_valid, "effective": effective}
        return document("OOMConfigCheck", self.report.to_dict(fail_on), fields)


def check_oom_config(
    source: str | bytes | Iterable[object] | None = None,
    *,
    patches: Iterable[str | bytes | Iterable[object] | None] = (),
    talos: str | None = None,
) -> OOMConfigCheck:
    """Validate an OOMConfig and warn about risky expressions, as ``check-oom-config`` does.

    Source: the ``OOMConfig`` document of Talos; each rule names its own.

    >>> [finding.code for finding in check_oom_config({"sampleInterval": "5m"}).report.findings]
    ['interval-extreme']

    Args:
        source: An OOMConfig, a machine configuration or talosctl output; see `parse_oom_config`.
        patches: OOMConfig patches, applied in order.
        talos: The Talos version, such as ``1.12.3``. By default, the version that `source` states,
            or else the newest.

    Returns:
        The report, and the effective configuration. The report is FAIL if Talos rejects the
        OOMConfig or ignores an expression, or if the trigger fires on a healthy node, can never
        fire, or fails. It is UNKNOWN if memqos cannot evaluate an expression. `Report.skipped`
        names the input's settings for kubelet, which `validate_checkpoint` checks.

    Raises:
        InputError: The input holds no OOMConfig, is a template or is encrypted, or the Talos
            version is unusable.
        TypeError: An argument has the wrong type.
    """
    try:
        config = parse_oom_config(source, patches=patches, talos=talos)
    except (ConfigError, UnsupportedExpressionError) as error:
        return OOMConfigCheck(report=error.report, talos=error.talos)
    version, depends_on_version = config.talos.version, False
    # Other input is read only once.
    if assumed_talos_version(version) and isinstance(source, (str, bytes)):
        minor = OLDEST_TALOS if version is None else parse_talos_version(version)[1]
        depends_on_version = _is_too_new(source, patches=patches, talos=f"1.{minor}.0")
    return OOMConfigCheck(
        report=Report(findings=lint_config(config), skipped=config.skipped, notes=config.notes),
        config=config,
        talos=version,
        depends_on_version=depends_on_version,
    )


def _is_too_new(source: str | bytes, **options: Any) -> bool:
    """Return whether an older Talos release rejects a valid configuration, or ignores a part."""
    try:
        return parse_oom_config(source, **options).ignored_field is not None
    except InputError:
        return True


def _field_locations(files: Sequence[tuple[str, str | bytes]]) -> dict[str | None, Location]:
    """Locate each field in the last input that sets it."""
    source_name, _ = files[0]
    locations: dict[str | None, Location] = {None: Location(source_name)}
    for name, text in files:
        data = text.encode("utf-8", "surrogatepass") if isinstance(text, str) else text
        for key, line in _field_lines(data).items():
            locations[key] = Location(name, line)
    return locations


def _field_lines(source: bytes) -> dict[str, int]:
    """Return the 1-based line of each key that occurs only once in YAML or JSON text."""
    lines: dict[str, list[int]] = {}
    for number, line in enumerate(source.split(b"\n"), start=1):
        # `kind:` at the start of a line, or `{"kind":` and `, "kind":` in JSON.
        for key in re.finditer(rb'(?:^|[{,])\s*"?(\w+)"?:', line):
            lines.setdefault(key[1].decode(), []).append(number)
    return {key: numbers[0] for key, numbers in lines.items() if len(numbers) == 1}


def expression_names() -> dict[str, Any]:
    """List the variables, constants and functions available in expressions.

    Source: ``OOMTrigger`` and ``OOMCgroupScoring`` in the Talos package celenv.

    Returns:
        An OOMExpressionNames document.
    """

    def variables(names: Mapping[str, Variable]) -> list[dict[str, str]]:
        return [
            {
                "name": name,
                "type": str(variable.type),
                "unit": variable.unit,
                "help": variable.help,
            }
            for name, variable in names.items()
        ]

    functions = {"has", *(signature.name.lstrip(".") for signature in SIGNATURES)}
    names = {
        "triggerVariables": variables(TRIGGER_NAMES),
        "triggerFunctions": [
            {"signature": signature, "help": function.help}
            for signature, function in TRIGGER_FUNCTIONS.items()
        ],
        "rankingVariables": variables(RANKING_NAMES),
        "classes": CLASSES,
        "units": UNITS,
        "functions": sorted(name for name in functions if name[0].isalpha()),
    }
    return document("OOMExpressionNames", names)
