"""Build per-node results from validation inputs, JSON documents or Prometheus metrics."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import TypeVar, Union

from attrs import evolve, frozen

from memqos._util import parse_int
from memqos.errors import InputError
from memqos.formats.fields import boolean, integer, items, mapping, member, string
from memqos.memory_manager.config import DriftAssumption, ToleranceSource
from memqos.memory_manager.iomem import KernelImage
from memqos.memory_manager.reasons import Reason, UnknownReason, Verdict
from memqos.memory_manager.reboot.history import Boot, largest_move
from memqos.memory_manager.result import STARTING, NodeDrift
from memqos.memory_manager.validate import (
    NO_CONFIGURATION,
    UnknownVerdictError,
    ValidationInput,
    evaluate,
    validate_checkpoint,
)
from memqos.results import MissingInput, SkippedCheck
from memqos.versions import DEFAULT_KUBELET


_GIB = 1024**3
_UINT64 = 2**64 - 1
_MAX_NODE_ID = 2**31 - 1
_CHECK_NAME = "[a-z0-9-]{1,63}"

Code = TypeVar("Code", Verdict, Reason)


@frozen(kw_only=True)
class NodeResult:
    """The validation result of one node in a fleet.

    Attributes:
        name: The name of the node, snapshot or document.
        verdict: The verdict, or None if required data is missing.
        starts: Whether the startup checks pass, or None without a verdict.
        reason: The reason code. It is an `UnknownReason` if there is no verdict.
        message: The explanation, or None if the result comes from metrics.
        drifts: The drift of each NUMA node.
        tolerance_bytes: The effective tolerance, if known.
        auto_tolerance_bytes: The automatic tolerance, if known.
        order_dependent: Whether the verdict depends on the order in which kubelet processes pods.
        assumed: Whether the kubelet configuration was assumed.
        failed_checks: The failed checks outside the Memory Manager. Metrics do not name them.
        skipped: The checks that were skipped because an input was missing.
        drift_assumption: Why kubelet is assumed to have the drift tolerance of KEP-6232, or None.
        kubelet_version: The minor version, such as 37 for 1.37, if known.
        kernel_release: The output of ``uname -r``, if known.
        reboots: The number of recorded reboots.
        largest_move_bytes: The largest change in a NUMA node's memory across one recorded reboot,
            if any.
        boot_ids: The boot IDs that identify the node, oldest first. If a snapshot has no boot
            history, this holds the snapshot's name instead. Empty for documents and metrics.
    """

    name: str
    verdict: Verdict | None
    starts: bool | None
    reason: Reason | UnknownReason
    message: str | None
    drifts: tuple[NodeDrift, ...] = ()
    tolerance_bytes: int | None = None
    auto_tolerance_bytes: int | None = None
    order_dependent: bool = False
    assumed: bool = False
    failed_checks: tuple[str, ...] = ()
    skipped: tuple[SkippedCheck, ...] = ()
    drift_assumption: DriftAssumption | None = None
    kubelet_version: int | None = None
    kernel_release: str | None = None
    reboots: int = 0
    largest_move_bytes: int | None = None
    boot_ids: tuple[str, ...] = ()

    @property
    def is_refused(self) -> bool:
        """Whether kubelet fails to start. False if the verdict is unknown."""
        return self.starts is False

    @property
    def kubelet_release(self) -> str | None:
        """The kubelet version, such as ``1.37``, if known."""
        return None if self.kubelet_version is None else f"1.{self.kubelet_version}"

    @property
    def worst_bytes(self) -> int:
        """The largest absolute drift of any NUMA node."""
        return max((abs(drift.drift_bytes) for drift in self.drifts), default=0)

    @property
    def needs_attention(self) -> bool:
        """Whether the node's memory has drifted, or kubelet may fail to start."""
        return not self.starts or self.order_dependent or self.worst_bytes > 0

    def anonymize(self, key: bytes) -> NodeResult:
        """Return a copy without identifying details.

        The name becomes a keyed hash, and NUMA node sizes are rounded to GiB. The boot IDs and the
        suffix of the kernel release are removed. If the node has a verdict, the message is also
        removed, because it can contain pod names and paths.

        Args:
            key: A random key, shared by all nodes of one report.
        """
        kernel = re.match(r"\d+(\.\d+){1,2}", self.kernel_release or "")
        return evolve(
            self,
            name=_hash_name(self.name, key),
            boot_ids=(),
            message=self.message if isinstance(self.reason, UnknownReason) else None,
            kernel_release=kernel and kernel[0],
            drifts=tuple(map(_round_total, self.drifts)),
        )


@frozen(order=True)
class NodeFailure:
    """An input that could not be read or parsed.

    Attributes:
        name: The name of the snapshot or document.
        message: The error message.
        needs: The input that would resolve the error, if known.
    """

    name: str
    message: str
    needs: MissingInput | None = None

    @property
    def boot_ids(self) -> tuple[str, ...]:
        """The node's boot IDs. An unreadable input has none."""
        return ()

    def anonymize(self, key: bytes) -> NodeFailure:
        """Return a copy with a hashed name and a generic message."""
        name = _hash_name(self.name, key)
        return NodeFailure(name, f"{name}: could not be read")


NodeOutcome = Union[NodeResult, NodeFailure]


def node_result(
    name: str,
    inputs: ValidationInput,
    *,
    kernel_release: str | None = None,
    boots: Sequence[Boot] = (),
    first_start: bool = False,
) -> NodeResult:
    """Validate one node's checkpoint for `report_drift`.

    Args:
        name: The node's name in the report.
        inputs: The node to validate.
        kernel_release: The output of ``uname -r``.
        boots: The node's boot history, oldest first.
        first_start: Whether to accept a node with neither a checkpoint nor a configuration.

    Returns:
        The node's verdict and drift. The verdict is None if required data was not collected.

    Raises:
        InputError: The configuration is incomplete or invalid, or there is nothing to validate.
    """
    verdict: Verdict | None
    reason: Reason | UnknownReason
    try:
        decision = validate_checkpoint(inputs, first_start=first_start)
        verdict = decision.verdict
        reason = decision.reason
        message = decision.message
    except UnknownVerdictError as error:
        decision = evaluate(inputs)  # the drift is known even without a verdict
        verdict = None
        reason = error.reason
        message = error.reason.message
    image = inputs.kernel_image
    tolerance = decision.tolerance
    return NodeResult(
        name=name,
        verdict=verdict,
        starts=None if verdict is None else decision.starts,
        reason=reason,
        message=message,
        drifts=decision.drifts,
        tolerance_bytes=None
        if tolerance is None or tolerance.source is ToleranceSource.UNDERIVABLE
        else tolerance.bytes,
        auto_tolerance_bytes=image.tolerance_bytes if image else None,
        order_dependent=decision.other_order is not None,
        assumed=inputs.config is None,
        failed_checks=tuple(failure.code for failure in decision.other_failures),
        skipped=decision.skipped,
        drift_assumption=decision.assumption,
        kubelet_version=inputs.minor_version,
        kernel_release=kernel_release,
        reboots=max(0, len(boots) - 1),
        largest_move_bytes=largest_move(boots),
        boot_ids=tuple(boot.boot_id for boot in boots) or (name,),
    )


def what_if(
    inputs: ValidationInput, *, kernel_release: str | None = None, boots: Sequence[Boot] = ()
) -> Mapping[str, NodeResult]:
    """Validate a node once for each drift tolerance: ``configured``, ``off`` and ``auto``.

    Args:
        inputs: The node to validate.
        kernel_release: The output of ``uname -r``.
        boots: The node's boot history, oldest first.

    Returns:
        The three results, keyed by those names.

    Raises:
        InputError: The kubelet configuration is incomplete or cannot be parsed.
    """
    options = {"configured": inputs.drift_tolerance, "off": "off", "auto": "auto"}
    return {
        name: node_result(
            "",
            evolve(inputs, drift_tolerance=option),
            kernel_release=kernel_release,
            boots=boots,
            first_start=True,
        )
        for name, option in options.items()
    }


def select_latest(last_boots: Mapping[int, str], earlier_boots: Iterable[str]) -> set[int]:
    """Select the latest snapshot of each node.

    Each snapshot holds its node's boot history, which ends with the boot in which it was taken. A
    snapshot is outdated if that boot appears as an earlier boot in another snapshot's history. If
    several snapshots come from the same boot, the last one in the input is selected.

    Args:
        last_boots: The last boot ID of each snapshot, by its position in the input.
        earlier_boots: The boot IDs from all the histories, except the last ID of each history.

    Returns:
        The positions of the snapshots to keep.
    """
    positions = {boot_id: position for position, boot_id in last_boots.items()}
    for boot_id in earlier_boots:
        positions.pop(boot_id, None)
    return set(positions.values())


def _hash_name(name: str, key: bytes) -> str:
    from hashlib import blake2b  # noqa: PLC0415 - loading OpenSSL is slow

    code = blake2b(name.encode("utf-8", "surrogateescape"), key=key, digest_size=8)
    return f"node-{code.hexdigest()}"


def _round_total(drift: NodeDrift) -> NodeDrift:
    if drift.recorded_bytes is None:
        return drift
    return evolve(drift, recorded_bytes=round(drift.recorded_bytes / _GIB) * _GIB)


def parse_validation(document: object, name: str) -> NodeResult:
    """Parse a ``CheckpointValidation`` document.

    The `name` argument is used if the document has no ``name`` field.

    Raises:
        InputError: The document has a different kind or an invalid field.
    """
    data = mapping(document, "$")
    if data.get("kind") != "CheckpointValidation" or data.get("apiVersion") != "memqos/v1":
        raise InputError(
            (
                "not a CheckpointValidation document (memqos/v1); pass the JSON output of "
                "validate-checkpoint"
            ),
            path="$",
        )

    if data.get("status") == "UNKNOWN" and "verdict" not in data:
        raise InputError("validate-checkpoint could not check this node; see its notes", path="$")

    def count(key: str) -> int | None:
        if data.get(key) is None:
            return None
        return integer(data[key], member("$", key), low=0, high=_UINT64)

    drifts = mapping(data.get("driftPerNode"), "$.driftPerNode")
    image = count("kernelImageBytes")
    verdict = _parse_code(data, "verdict", Verdict)
    skipped = tuple(_parse_skipped(data.get("skippedChecks")))
    return NodeResult(
        name=string(data.get("name", name), "$.name"),
        verdict=verdict,
        starts=boolean(data.get("kubeletStarts", verdict in STARTING), "$.kubeletStarts"),
        reason=_parse_code(data, "reason", Reason),
        message=string(data.get("message"), "$.message"),
        drifts=tuple(sorted(_drift(node, value) for node, value in drifts.items())),
        tolerance_bytes=count("toleranceBytes"),
        auto_tolerance_bytes=None if image is None else image + KernelImage.GRACE_BYTES,
        order_dependent=boolean(data.get("orderDependent", False), "$.orderDependent"),
        assumed=NO_CONFIGURATION in skipped,
        failed_checks=tuple(_parse_failed(data.get("findings"))),
        skipped=skipped,
        kubelet_version=_minor_version(data.get("kubeletVersion")),
    )


def _parse_failed(findings: object) -> Iterator[str]:
    """Yield the codes of the failures outside the Memory Manager, which have no ``reason``."""
    for index, item in enumerate(items(findings, "$.findings")):
        path = f"$.findings[{index}]"
        finding = mapping(item, path)
        code = string(finding.get("code"), f"{path}.code")
        if not re.fullmatch(_CHECK_NAME, code):
            raise InputError("expected a finding code", path=f"{path}.code")
        if "reason" not in mapping(finding.get("evidence"), f"{path}.evidence"):
            yield code


def _parse_skipped(checks: object) -> Iterator[SkippedCheck]:
    for index, item in enumerate(items(checks, "$.skippedChecks")):
        path = f"$.skippedChecks[{index}]"
        try:
            yield _skipped_check(mapping(item, path))
        except (KeyError, ValueError):
            raise InputError(
                "invalid skipped check; save the result again with this memqos version", path=path
            ) from None


def _skipped_check(fields: Mapping[str, object]) -> SkippedCheck:
    """Build a `SkippedCheck` from JSON fields or metric labels.

    Invalid input raises KeyError or ValueError.
    """
    check = str(fields["check"])
    if not re.fullmatch(_CHECK_NAME, check):
        raise ValueError("invalid check name")
    return SkippedCheck(check, MissingInput(str(fields["needs"])))


def _minor_version(version: object) -> int | None:
    """Parse ``1.37`` into 37.

    Return None if `version` is None. A result that comes from a kubelet log can lack a version.
    """
    match = re.fullmatch(r"1\.(\d{1,3})", str(version))
    if version is not None and match is None:
        raise InputError(
            f"{version!r} is not a kubelet minor version such as 1.37", path="$.kubeletVersion"
        )
    return parse_int(match[1]) if match else None


def _parse_code(data: Mapping[str, object], key: str, kind: type[Code]) -> Code:
    text = string(data.get(key), f"$.{key}")
    try:
        return kind(text)
    except ValueError:
        raise InputError(f"{text!r} is not a known {key}", path=f"$.{key}") from None


def _drift(node: str, value: object) -> NodeDrift:
    path = member("$.driftPerNode", node)
    if not node.isascii() or not node.isdigit() or len(node) > len(str(_MAX_NODE_ID)):
        raise InputError(f"{node!r} is not a NUMA node ID", path=path)
    return NodeDrift(parse_int(node), integer(value, path, low=-_UINT64, high=_UINT64))


@frozen
class Sample:
    """One sample of a Prometheus instant vector."""

    labels: Mapping[str, str]
    value: float


@frozen(kw_only=True)
class NodeQuery:
    """A selection of nodes in Prometheus.

    Attributes:
        matchers: PromQL label matchers, such as ``cluster="eu"``. Empty selects all nodes.
        node_labels: The labels that identify a node.
        lookback: How far back to search for nodes that stopped reporting, such as ``7d``.
        drift_tolerance: ``auto`` or ``off`` to simulate that tolerance, or None.
    """

    matchers: str = ""
    node_labels: tuple[str, ...] = ("instance",)
    lookback: str = "7d"
    drift_tolerance: str | None = None

    def expressions(self) -> Mapping[str, str]:
        """Return the PromQL expressions to evaluate, keyed by a short name."""
        selector = f"{{{self.matchers}}}"
        by = f"({', '.join(self.node_labels)})"
        option = self.drift_tolerance or "configured"
        extra = f", {self.matchers}" if self.matchers else ""
        info = f"memqos_node_info{selector}"
        mtime = f'node_textfile_mtime_seconds{{file=~"(.*/)?memqos[.]prom"{extra}}}'
        return {
            "decision": f'memqos_checkpoint_decision{{drift_tolerance="{option}"{extra}}}',
            "info": info,
            "skipped": f"memqos_checkpoint_skipped_check{selector}",
            "drift": f"memqos_numa_node_memory_drift_bytes{selector}",
            "image": f"memqos_kernel_image_bytes{selector}",
            # The join excludes kubelet's own metric of the same name.
            "tolerance": f"kubelet_memory_manager_drift_tolerance_bytes{selector} "
            f"and on (job, instance) {info}",
            "reboots": f"memqos_recorded_reboots{selector}",
            "move": f"memqos_largest_reboot_move_bytes{selector}",
            # Targets whose metrics have disappeared, or predate the last boot.
            "silent": f"group by {by} (last_over_time({info}[{self.lookback}])) "
            f"and on {by} up{selector} unless on {by} {info} "
            f"or max by {by} ({mtime}) < max by {by} (node_boot_time_seconds{selector})",
        }

    def name(self, labels: Mapping[str, str]) -> str:
        """Build a node name by joining the values of the `node_labels` with slashes."""
        return "/".join(labels.get(label, "") for label in self.node_labels)


def parse_metrics(
    query: NodeQuery, responses: Mapping[str, Iterable[Sample]]
) -> Iterator[NodeOutcome]:
    """Yield one result per node, sorted by name.

    Args:
        query: The query that selected the nodes.
        responses: The samples for each name in `NodeQuery.expressions`.
    """
    nodes: dict[str, dict[str, list[Sample]]] = defaultdict(lambda: defaultdict(list))
    for metric, samples in responses.items():
        for sample in samples:
            nodes[query.name(sample.labels)][metric].append(sample)
    for name, metrics in sorted(nodes.items()):
        reason = UnknownReason.NOT_REPORTING
        if metrics["silent"]:
            yield NodeResult(
                name=name, verdict=None, starts=None, reason=reason, message=reason.message
            )
        elif not metrics["decision"]:
            yield _failure(
                name,
                "the node has no memqos_checkpoint_decision metric; upgrade memqos on the node",
            )
        elif len(metrics["decision"]) > 1:
            yield _failure(
                name,
                "several nodes have this name; add a node label that distinguishes them",
                MissingInput.NODE_LABEL,
            )
        else:
            try:
                yield _result(query.drift_tolerance, name, metrics)
            except (KeyError, OverflowError, ValueError) as error:
                yield _failure(
                    name, f"the node's metrics are from a different version of memqos: {error}"
                )


def _failure(name: str, message: str, needs: MissingInput | None = None) -> NodeFailure:
    return NodeFailure(name, f"{name or 'a node without a name'}: {message}", needs)


def _result(option: str | None, name: str, metrics: Mapping[str, Sequence[Sample]]) -> NodeResult:
    """Build a result from one node's samples.

    Raises:
        KeyError, OverflowError, ValueError: The samples have unexpected labels or values.
    """
    labels = metrics["decision"][0].labels
    unknown = labels["verdict"] == "unknown"
    reason = UnknownReason(labels["reason"]) if unknown else Reason(labels["reason"])
    bounds = [int(sample.value) + KernelImage.GRACE_BYTES for sample in metrics["image"]]
    bound = bounds[0] if bounds else None
    tolerances = {
        None: next((int(sample.value) for sample in metrics["tolerance"]), None),
        "auto": bound,
        "off": 0,
    }
    info = metrics["info"][0].labels if metrics["info"] else {}
    verdict = None if unknown else Verdict(labels["verdict"])
    starts = verdict in STARTING and labels.get("starts") != "false"
    return NodeResult(
        name=name,
        verdict=verdict,
        starts=None if unknown else starts,
        reason=reason,
        message=reason.message if isinstance(reason, UnknownReason) else None,
        drifts=tuple(
            sorted(
                NodeDrift(parse_int(sample.labels["numa_node"]), int(sample.value))
                for sample in metrics["drift"]
            )
        ),
        tolerance_bytes=tolerances[option],
        auto_tolerance_bytes=bound,
        order_dependent=labels["order_dependent"] == "true",
        assumed=info.get("configuration") == "assumed",
        skipped=tuple(_skipped_check(sample.labels) for sample in metrics["skipped"]),
        kubelet_version=_applied_version(info.get("kubelet")),
        kernel_release=info.get("kernel"),
        reboots=next((int(sample.value) for sample in metrics["reboots"]), 0),
        largest_move_bytes=next((int(sample.value) for sample in metrics["move"]), None),
    )


def _applied_version(label: str | None) -> int | None:
    """Parse the ``kubelet`` metric label into a minor version."""
    if label == "unknown":
        return DEFAULT_KUBELET
    return None if label is None else parse_int(label.removeprefix("1."))
