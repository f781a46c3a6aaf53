"""Suppress findings with ignore rules, ``memqos/ignore`` annotations and baselines."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from fnmatch import fnmatchcase
from typing import Optional

from attrs import Factory, frozen

from memqos._util import did_you_mean
from memqos.errors import InputError
from memqos.formats import fields
from memqos.manifests.pod import Pod
from memqos.memory_qos.duplicates import expand_findings, merge_findings
from memqos.memory_qos.findings import Finding, FindingCode, Severity


#: The identity of a finding in a baseline: its severity and its values for `_KEY_FIELDS`.
FindingKey = tuple[Optional[str], ...]
_KEY_FIELDS = ("code", "pod", "container", "path", "file")
_FINDINGS_BY_KIND = {"CgroupPlan": "warnings", "CgroupAudit": "findings"}
_CODES = frozenset(map(str, FindingCode))


@frozen(kw_only=True)
class IgnoreRule:
    """A decision to ignore one kind of finding.

    Attributes:
        code: The code of the findings.
        reason: Why they do not matter.
        source: Where the rule is written.
        pattern: A glob for the workload, pod, container or cgroup; ``node`` for the node.
    """

    code: str
    reason: str
    source: str
    pattern: str = "*"


@frozen(kw_only=True)
class Suppressions:
    """Everything that can suppress a finding.

    Attributes:
        rules: Rules that apply to every object that their pattern matches.
        annotations: Rules that apply to one object, by its exact ``Kind/namespace/name``.
        baseline: The findings of an earlier run.
    """

    rules: tuple[IgnoreRule, ...] = ()
    annotations: Mapping[str, tuple[IgnoreRule, ...]] = Factory(dict)
    baseline: frozenset[FindingKey] = frozenset()


@frozen
class SuppressedFinding:
    """A finding that was suppressed.

    Attributes:
        finding: The finding.
        rule: The matching ignore rule, or None if the baseline suppressed the finding.
    """

    finding: Finding
    rule: IgnoreRule | None


def apply_suppressions(
    findings: Iterable[Finding],
    suppressions: Suppressions,
    labels: Mapping[str, str] | None = None,
) -> tuple[tuple[Finding, ...], tuple[SuppressedFinding, ...]]:
    """Split findings into active and suppressed ones.

    A finding that prevents kubelet from starting is always active. Each finding in
    `Finding.symptoms` is matched separately. A rule for one pod or code therefore does not
    suppress other findings that have the same cause.

    Args:
        findings: The findings of a plan or an audit.
        suppressions: The rules and the baseline.
        labels: ``namespace/pod`` or ``namespace/pod container`` by cgroup path, for an audit.

    Returns:
        The active findings, and the suppressed ones.
    """
    active = []
    suppressed = []
    for finding in expand_findings(findings):
        label = (labels or {}).get(finding.path or "", "")
        rule = _matching_rule(finding, label, suppressions)
        is_accepted = rule is not None or _key(finding) in suppressions.baseline
        if is_accepted and not finding.prevents_startup:
            suppressed.append(SuppressedFinding(finding, rule))
        else:
            active.append(finding)
    return merge_findings(active), tuple(suppressed)


def parse_ignore_rules(entries: object, source: str) -> tuple[IgnoreRule, ...]:
    """Parse the ``ignore`` list of a settings file.

    Args:
        entries: The decoded list.
        source: The name of the file.

    Returns:
        The value for `Suppressions.rules`.

    Raises:
        InputError: An entry has an unknown key or code, or no reason.
    """
    rules = []
    path = "$.ignore"
    try:
        for index, item in enumerate(fields.items(entries, path)):
            path = f"$.ignore[{index}]"
            rules.append(_parse_entry(fields.string_map(item, path), source))
    except InputError as error:
        raise InputError(error.message, source=source, path=error.path or path) from None
    return tuple(rules)


def _parse_entry(entry: Mapping[str, str], source: str) -> IgnoreRule:
    if unknown := entry.keys() - {"code", "object", "reason"}:
        raise InputError(f"{min(unknown)!r} is not a valid key; expected code, object or reason")
    return _rule(entry.get("code", ""), entry.get("reason", ""), source, entry.get("object", "*"))


def parse_ignore_annotations(
    pods: Iterable[Pod],
) -> tuple[dict[str, tuple[IgnoreRule, ...]], tuple[InputError, ...]]:
    """Parse the ``CODE: REASON`` lines in the ``memqos/ignore`` annotation of each pod.

    Args:
        pods: The pods to read the annotation from.

    Returns:
        The value for `Suppressions.annotations`, and an error for each invalid annotation. Errors
        are returned instead of raised, so that one running pod cannot block the audit of a node.

    Raises:
        InputError: An annotation is invalid, and the pods are manifests instead of running pods.
    """
    pods = list(pods)
    path_counts = Counter(pod.path for pod in pods)
    rules = {}
    errors = []
    for pod in pods:
        # Generated names can coincide, and then a finding could belong to either object.
        if not pod.ignore or path_counts[pod.path] > 1:
            continue
        entries = [line.partition(":") for line in pod.ignore.split("\n") if line.strip()]
        try:
            rules[pod.path] = tuple(
                _rule(code, reason, "annotation") for code, _, reason in entries
            )
        except InputError as error:
            errors.append(error.locate(source=f"annotation memqos/ignore of {pod.path}"))
    if errors and not any(pod.uid for pod in pods):
        raise errors[0]
    return rules, tuple(errors)


def parse_baseline(documents: Iterable[object]) -> frozenset[FindingKey]:
    """Parse the findings of an earlier run, for use as a baseline.

    Args:
        documents: Decoded CgroupPlan or CgroupAudit documents.

    Returns:
        The value for `Suppressions.baseline`.

    Raises:
        InputError: There are no documents, or a document is not a CgroupPlan or CgroupAudit.
    """
    keys: set[FindingKey] = set()
    for document in list(documents) or [None]:
        if not isinstance(document, dict) or str(document.get("kind")) not in _FINDINGS_BY_KIND:
            raise InputError("expected the JSON output of plan-cgroups or audit-cgroups")
        name = _FINDINGS_BY_KIND[document["kind"]]
        for index, item in enumerate(fields.items(document.get(name), f"$.{name}")):
            keys.update(_parse_keys(item, f"$.{name}[{index}]"))
    return frozenset(keys)


def _parse_keys(item: object, path: str) -> Iterator[FindingKey]:
    """Yield a baseline key for the finding's recorded severity and for each lower severity.

    If the finding becomes more severe, it matches no key and is reported again.
    """
    finding = fields.mapping(item, path)
    identity = [
        None if finding.get(name) is None else fields.string(finding[name], f"{path}.{name}")
        for name in _KEY_FIELDS
    ]
    for severity in Severity:
        yield (severity, *identity)
        if severity == finding.get("severity"):
            break


def _key(finding: Finding) -> FindingKey:
    if finding.path or finding.file:
        return (finding.severity, finding.code, None, None, finding.path, finding.file)
    return (finding.severity, finding.code, finding.pod, finding.container, None, None)


def _matching_rule(finding: Finding, label: str, suppressions: Suppressions) -> IgnoreRule | None:
    pod_name = label.partition(" ")[0]
    own_rules = suppressions.annotations.get(finding.pod or f"Pod/{pod_name}", ())
    aliases = (finding.pod, finding.subject, finding.path, label, pod_name)
    names = [name for name in aliases if name] or ["node"]
    for rule in (*suppressions.rules, *own_rules):
        if rule.code == finding.code and any(fnmatchcase(name, rule.pattern) for name in names):
            return rule
    return None


def _rule(code: str, reason: str, source: str, pattern: str = "*") -> IgnoreRule:
    code = code.strip()
    if code not in _CODES:
        hint = did_you_mean(code, _CODES) or "see the list of finding codes"
        raise InputError(f"{code[:64]!r} is not a finding code; {hint}")
    if not reason.strip():
        raise InputError(f"{code} is ignored without a reason; add one")
    return IgnoreRule(code=code, reason=reason.strip(), source=source, pattern=pattern)
