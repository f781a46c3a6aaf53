"""The results of many nodes, put together again from the metrics that each of them wrote."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple, TypeVar, Union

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
    UnknownAnswerError,
    ValidationInput,
    evaluate,
    validate_checkpoint,
)
from memqos.versions import DEFAULT_KUBELET


_GIB = 1024**3
_UINT64 = 2**64 - 1
_MAX_NODE_ID = 2**31 - 1

Word = TypeVar("Word", Verdict, Reason)


@frozen(kw_only=True)
class NodeResult:
    """How the start of one kubelet was decided; `node_result` makes it.

    Attributes:
        name: the snapshot, document or node that it came from.
        verdict: the answer, None when the answer depends on something that was not seen.
        starts: whether kubelet starts, as far as memory decides it; None as above.
        reason: its code; an `UnknownReason` without a verdict.
        message: the answer in words, None where only metrics are known.
        drifts: per NUMA node in both states.
        tolerance_bytes: the bound in effect, None when kubelet stops before it knows one.
        auto_bound_bytes: the bound that ``auto`` gives, None where it cannot be derived.
        order_dependent: another order of the pods gives another verdict.
        assumed: the configuration is not known, and was assumed.
        drift_assumption: why the verdict follows KEP-6232, if that is known to be so.
        kubelet_version: NN of kubelet 1.NN, None when it is not known.
        kernel_release: as ``uname -r`` says it, None when it is not known.
        reboots: how many the record of its boots has.
        largest_move_bytes: by how much one of them changed a NUMA node; None without any.
        boot_ids: what tells this node from others: the ids of these boots, the newest last; its
            name where there is no record. Empty when nothing does.
    """

    name: str
    verdict: Verdict | None
    starts: bool | None
    reason: Reason | UnknownReason
    message: str | None
    drifts: tuple[NodeDrift, ...] = ()
    tolerance_bytes: int | None = None
    auto_bound_bytes: int | None = None
    order_dependent: bool = False
    assumed: bool = False
    drift_assumption: DriftAssumption | None = None
    kubelet_version: int | None = None
    kernel_release: str | None = None
    reboots: int = 0
    largest_move_bytes: int | None = None
    boot_ids: tuple[str, ...] = ()

    @property
    def is_refused(self) -> bool:
        """Whether kubelet is known not to start."""
        return self.starts is False

    @property
    def worst_bytes(self) -> int:
        """The largest absolute drift of its NUMA nodes."""
        return max((abs(drift.drift_bytes) for drift in self.drifts), default=0)

    @property
    def needs_attention(self) -> bool:
        """Whether there is anything to look at."""
        return not self.starts or self.order_dependent or self.worst_bytes > 0

    def anonymize(self, key: bytes) -> NodeResult:
        """Take out what leads back to a node, and keep what a study of drift needs.

        The name becomes a code that nobody can repeat without the key. Messages, which can name
        pods and paths, and the suffix of the kernel's release go, and totals are rounded to GiB.

        Args:
            key: random and used for one report, so that a node has the same code all over it.
        """
        kernel = re.match(r"\d+(\.\d+){1,2}", self.kernel_release or "")
        return evolve(
            self,
            name=_code_name(self.name, key),
            boot_ids=(),
            message=self.message if isinstance(self.reason, UnknownReason) else None,
            kernel_release=kernel and kernel[0],
            drifts=tuple(
                evolve(
                    drift,
                    recorded_bytes=drift.recorded_bytes
                    and round(drift.recorded_bytes / _GIB) * _GIB,
                )
                for drift in self.drifts
            ),
        )


@frozen(order=True)
class NodeFailure:
    """An input that could not be read or understood."""

    name: str
    message: str

    @property
    def boot_ids(self) -> tuple[str, ...]:
        """Nothing: it is not known which node this is."""
        return ()

    def anonymize(self, key: bytes) -> NodeFailure:
        """Take out what leads back to a node, as of a `NodeResult`."""
        name = _code_name(self.name, key)
        return NodeFailure(name, f"{name}: could not be read")


NodeOutcome = Union[NodeResult, NodeFailure]


def node_result(
    name: str,
    inputs: ValidationInput,
    *,
    kernel_release: str | None = None,
    boots: Sequence[Boot] = (),
) -> NodeResult:
    """Decide a start, and keep of the decision what a report needs.

    Args:
        name: what to call the node.
        inputs: what to decide on.
        kernel_release: as ``uname -r`` says it.
        boots: the record of its boots.
    """
    verdict: Verdict | None
    reason: Reason | UnknownReason
    try:
        decision = validate_checkpoint(inputs)
        verdict, reason, message = decision.verdict, decision.reason, decision.message
    except UnknownAnswerError as error:
        decision = evaluate(inputs)  # for the drift, which is known
        verdict, reason, message = None, error.reason, error.reason.message
    image, tolerance = inputs.kernel_image, decision.tolerance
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
        auto_bound_bytes=image.tolerance_bytes if image else None,
        order_dependent=decision.other_order is not None,
        assumed=bool(inputs.assumptions),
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
    """Decide a start as it is given, ``configured``, and with drift tolerances ``off``, ``auto``.

    The arguments are those of `node_result`.
    """
    options = {"configured": inputs.drift_tolerance, "off": "off", "auto": "auto"}
    return {
        name: node_result(
            "", evolve(inputs, drift_tolerance=option), kernel_release=kernel_release, boots=boots
        )
        for name, option in options.items()
    }


def select_latest(last_boots: Mapping[int, str], earlier_boots: Iterable[str]) -> set[int]:
    """Select the latest snapshot of each node.

    A snapshot is outdated if another one lists its last boot as an earlier boot. Of several
    snapshots from the same boot, the last one is selected.

    Args:
        last_boots: The last boot ID of each snapshot, by its position in the input.
        earlier_boots: The other boot IDs of all snapshots.

    Returns:
        The positions of the snapshots to keep.
    """
    positions = {boot_id: position for position, boot_id in last_boots.items()}
    for boot_id in earlier_boots:
        positions.pop(boot_id, None)
    return set(positions.values())


def _code_name(name: str, key: bytes) -> str:
    from hashlib import blake2b  # loads OpenSSL, and few reports need it

    code = blake2b(name.encode("utf-8", "surrogateescape"), key=key, digest_size=8)
    return f"node-{code.hexdigest()}"


def parse_validation(document: object, name: str) -> NodeResult:
    """Read a ``CheckpointValidation`` document; its own ``name``, if any, goes before `name`.

    Raises:
        InputError: it is something else.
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

    def count(key: str) -> int | None:
        if data.get(key) is None:
            return None
        return integer(data[key], member("$", key), low=0, high=_UINT64)

    drifts = mapping(data.get("driftPerNode"), "$.driftPerNode")
    image = count("kernelImageBytes")
    verdict = _word(data, "verdict", Verdict)
    return NodeResult(
        name=string(data.get("name", name), "$.name"),
        verdict=verdict,
        starts=boolean(data.get("kubeletStarts", verdict in STARTING), "$.kubeletStarts"),
        reason=_word(data, "reason", Reason),
        message=string(data.get("message"), "$.message"),
        drifts=tuple(sorted(_drift(node, value) for node, value in drifts.items())),
        tolerance_bytes=count("toleranceBytes"),
        auto_bound_bytes=None if image is None else image + KernelImage.GRACE_BYTES,
        order_dependent=boolean(data.get("orderDependent", False), "$.orderDependent"),
        assumed=bool(items(data.get("assumptions"), "$.assumptions")),
        kubelet_version=_minor_version(data.get("kubeletVersion")),
    )


def _minor_version(version: object) -> int | None:
    """Return NN of 1.NN; results of a log have no version."""
    found = re.fullmatch(r"1\.(\d{1,3})", str(version))
    if version is not None and found is None:
        raise InputError(f"{version!r} is not 1.NN", path="$.kubeletVersion")
    return parse_int(found[1]) if found else None


def _word(data: Mapping[str, object], key: str, kind: type[Word]) -> Word:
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


class Sample(NamedTuple):
    """One element of an instant vector."""

    labels: Mapping[str, str]
    value: float


@frozen(kw_only=True)
class NodeQuery:
    """Which nodes to ask Prometheus for.

    Attributes:
        matchers: of PromQL, such as ``cluster="eu"``; empty for all nodes.
        node_labels: what tells one node from another.
        lookback: how far back, such as ``7d``, a node counts that has been silent since.
        drift_tolerance: ``auto`` or ``off`` for the question "what if", None for what is
            configured.
    """

    matchers: str = ""
    node_labels: tuple[str, ...] = ("instance",)
    lookback: str = "7d"
    drift_tolerance: str | None = None

    def expressions(self) -> Mapping[str, str]:
        """Return the expressions to evaluate, by what each of them tells."""
        some, by = f"{{{self.matchers}}}", f"({', '.join(self.node_labels)})"
        option = self.drift_tolerance or "configured"
        more = f", {self.matchers}" if self.matchers else ""
        told = f"memqos_node_info{some}"
        file = f'node_textfile_mtime_seconds{{file=~"(.*/)?memqos[.]prom"{more}}}'
        return {
            "decision": f'memqos_checkpoint_decision{{drift_tolerance="{option}"{more}}}',
            "info": told,
            "drift": f"memqos_numa_node_memory_drift_bytes{some}",
            "image": f"memqos_kernel_image_bytes{some}",
            # kubelet exports this one, too.
            "tolerance": f"kubelet_memory_manager_drift_tolerance_bytes{some} "
            f"and on (job, instance) {told}",
            # Still a target, and without metrics; or with a file from before its boot.
            "reboots": f"memqos_recorded_reboots{some}",
            "move": f"memqos_largest_reboot_move_bytes{some}",
            "silent": f"group by {by} (last_over_time({told}[{self.lookback}])) "
            f"and on {by} up{some} unless on {by} {told} "
            f"or max by {by} ({file}) < max by {by} (node_boot_time_seconds{some})",
        }

    def name(self, labels: Mapping[str, str]) -> str:
        """Name the node of a series."""
        return "/".join(labels.get(label, "") for label in self.node_labels)


def parse_metrics(
    query: NodeQuery, answers: Mapping[str, Iterable[Sample]]
) -> Iterator[NodeOutcome]:
    """Make a result of each node's metrics, in order of name.

    Args:
        query: what was asked for.
        answers: the samples that each of its expressions gave.
    """
    nodes: dict[str, dict[str, list[Sample]]] = defaultdict(lambda: defaultdict(list))
    for what, samples in answers.items():
        for sample in samples:
            nodes[query.name(sample.labels)][what].append(sample)
    for name, told in sorted(nodes.items()):
        reason = UnknownReason.SILENT
        if told["silent"]:
            yield NodeResult(
                name=name, verdict=None, starts=None, reason=reason, message=reason.message
            )
        elif not told["decision"]:
            yield _failure(
                name, "has no memqos_checkpoint_decision metric; upgrade memqos on the node"
            )
        elif len(told["decision"]) > 1:
            yield _failure(
                name, "several nodes have this name; add a node label that distinguishes them"
            )
        else:
            try:
                yield _result(query.drift_tolerance, name, told)
            except (KeyError, OverflowError, ValueError) as error:
                yield _failure(
                    name, f"its metrics are from a different version of memqos: {error}"
                )


def _failure(name: str, message: str) -> NodeFailure:
    return NodeFailure(name, f"{name or 'a node without a name'}: {message}")


def _result(option: str | None, name: str, told: Mapping[str, Sequence[Sample]]) -> NodeResult:
    """Read what one node told.

    Raises:
        KeyError, OverflowError, ValueError: it is not what memqos writes.
    """
    labels = told["decision"][0].labels
    unknown = labels["verdict"] == "unknown"
    reason = UnknownReason(labels["reason"]) if unknown else Reason(labels["reason"])
    bounds = [int(value) + KernelImage.GRACE_BYTES for _, value in told["image"]]
    bound = bounds[0] if bounds else None
    tolerances = {
        None: next((int(value) for _, value in told["tolerance"]), None),
        "auto": bound,
        "off": 0,
    }
    info = told["info"][0].labels if told["info"] else {}
    verdict = None if unknown else Verdict(labels["verdict"])
    return NodeResult(
        name=name,
        verdict=verdict,
        starts=None
        if verdict is None
        else verdict in STARTING and labels.get("starts") != "false",
        reason=reason,
        message=reason.message if isinstance(reason, UnknownReason) else None,
        drifts=tuple(
            sorted(
                NodeDrift(parse_int(own["numa_node"]), int(value)) for own, value in told["drift"]
            )
        ),
        tolerance_bytes=tolerances[option],
        auto_bound_bytes=bound,
        order_dependent=labels["order_dependent"] == "true",
        assumed=info.get("configuration") == "assumed",
        kubelet_version=_applied_version(info.get("kubelet")),
        kernel_release=info.get("kernel"),
        reboots=next((int(value) for _, value in told["reboots"]), 0),
        largest_move_bytes=next((int(value) for _, value in told["move"]), None),
    )


def _applied_version(label: str | None) -> int | None:
    """Return the minor version whose rules a node applied, given its ``kubelet`` label."""
    if label == "unknown":
        return DEFAULT_KUBELET
    return None if label is None else parse_int(label.removeprefix("1."))
