"""Work out which container and which fields a finding is about, from its evidence and its fix."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import NamedTuple

from memqos.manifests.pods.amounts import (
    LIMIT,
    REQUEST,
    AmountKey,
    ResourcesBlock,
    SizeOrigin,
    is_misplaced_amount,
)
from memqos.manifests.pods.workload import MEMORY_REQUEST, Workload
from memqos.reporting.findings import Finding
from memqos.reporting.resize import Move, ResizeChange, new_sizes
from memqos.reporting.rules import memory_qos as rules
from memqos.reporting.rules.manifests import INVALID_WORKLOAD


# Matches the end of "spec.server.requests.memory".
_AMOUNT = re.compile(r"(?P<side>requests|limits)\.(?P<resource>cpu|memory)$")
# Matches the end of "containers[app].resources.requests.memory".
_REQUEST_OR_LIMIT = re.compile(rf"resources\.{_AMOUNT.pattern}")
_MEMORY_FIELDS = (MEMORY_REQUEST, "resources.limits.memory")
_RUNTIME_RULES = (rules.HEAP_REACHES_LIMIT, rules.RUNTIME_REJECTS_SIZE, rules.GO_LIMIT_ABOVE_HIGH)


class PodPart(NamedTuple):
    """The part of a pod that a finding is about. The fields are paths in the container."""

    container: str | None  # None for the pod as a whole
    manifest_field: str = "resources"  # where to point in the workload's own manifest
    override_fields: Sequence[str] = _MEMORY_FIELDS  # to find in patches or values, best first
    wrong_field: str | None = None  # the whole path of the field that the finding names, if any
    size_text: str | None = None  # the size of a runtime or a volume that it is about, if any
    keys: Sequence[AmountKey] = (REQUEST, LIMIT)  # the sizes that the fix changes, best first

    @property
    def changed_fields(self) -> list[str]:
        """The paths of the `keys`."""
        return [f"resources.{side}.{resource}" for side, resource in self.keys]

    def blocks_in(self, workload: Workload) -> list[ResourcesBlock]:
        """Return the ``resources`` blocks of a workload that belong to the part."""
        # A finding names a block that belongs to no container by its field.
        return [
            item
            for item in workload.amounts
            if self.container in (None, item.container, item.field)
            or item.field == self.wrong_field
        ]


def part_to_edit(finding: Finding) -> PodPart:
    """Return the part of its pod that the user must change to resolve a finding."""
    # The fix for these rules is to lower an existing request, so they point at its own line.
    is_large_request = finding.rule in (rules.REQUEST_ABOVE_ALLOCATABLE, rules.INIT_PEAK)
    return PodPart(
        # A finding about the whole pod points at the container that its fix changes.
        container=finding.container or container_to_edit(finding),
        manifest_field=MEMORY_REQUEST if is_large_request else "resources",
        override_fields=_suspect_fields(finding),
        wrong_field=finding.evidence.get("field"),
        size_text=finding.evidence.get("actual") if _is_about_other_size(finding) else None,
        keys=_keys_to_edit(finding),
    )


def container_to_edit(finding: Finding) -> str | None:
    """Return the first container that a fix gives a new size, or else the one in the evidence."""
    first = next(iter(new_sizes(finding.advice.changes)), None)
    return first.container.name if first and first.container else finding.evidence.get("container")


def _is_about_other_size(finding: Finding) -> bool:
    """Return whether a finding's ``actual`` is the size of a runtime or a volume, as written."""
    is_about_volume = finding.evidence.get("field", "").endswith(".emptyDir.sizeLimit")
    return is_about_volume or finding.rule in _RUNTIME_RULES


def _keys_to_edit(finding: Finding) -> list[AmountKey]:
    """Return the request or limit that a finding names, and then those that its fix changes."""
    named = finding.evidence.get("field", "")
    keys, resource = [], "memory"
    if match := _AMOUNT.search(named):
        resource = match["resource"]
        keys.append((match["side"], resource))
    elif ".resources" in named:  # The fix moves or renames a key, which concerns the whole block.
        return [REQUEST, LIMIT]
    # The edit of a limit can also write down the request, so the edit does not tell them apart.
    changes = [item for item in finding.advice.changes if isinstance(item, ResizeChange)]
    if any(change.limit is not Move.KEEP for change in changes):
        keys.append(("limits", resource))
    if any(change.request is not Move.KEEP for change in changes):
        keys.append(("requests", resource))
    return keys


def _suspect_fields(finding: Finding) -> Sequence[str]:
    """Return the fields of a container with which a patch can have caused a finding."""
    for path in (finding.evidence.get("field", ""), *fields_in_fix(finding)):
        if match := _REQUEST_OR_LIMIT.search(path):
            # A request can exceed its limit because a patch has changed either of them.
            other_side = "limits" if match["side"] == "requests" else "requests"
            return [match[0], f"resources.{other_side}.{match['resource']}"]
        if is_misplaced_amount(path):
            _, _, resource = path.rpartition(".")
            return [f"resources.{resource}"]
    return _MEMORY_FIELDS


def variables_behind(finding: Finding, item: Workload | ResourcesBlock) -> list[SizeOrigin]:
    """Return the variables that have supplied the sizes that a finding is about."""
    part = part_to_edit(finding)
    named = (finding.evidence.get("field", ""), *fields_in_fix(finding))
    fields = [match[0] for path in named if (match := _REQUEST_OR_LIMIT.search(path))]
    if finding.rule is INVALID_WORKLOAD or not fields:  # It can be about either side.
        fields = list(part.override_fields)
    blocks = part.blocks_in(item) if isinstance(item, Workload) else [item]
    origins = (
        amount.origin
        for block in blocks
        for (side, resource), amount in block.amounts.items()
        if f"resources.{side}.{resource}" in fields
    )
    return list(dict.fromkeys(filter(None, origins)))


def fields_in_fix(finding: Finding) -> list[str]:
    """Return the paths of the fields in the lines that a finding offers for pasting."""
    return [path for edit in finding.advice.edits for path in edit.fields]
