"""Load checkpoint formats v1, v2 and v3 as a given kubelet version does.

Source: kubelet ``pkg/kubelet/cm/memorymanager/state``; v3 came with kubernetes/kubernetes#139626.
"""

from __future__ import annotations

from contextlib import suppress
from enum import StrEnum

from attrs import evolve, frozen

from memqos.base.versions import Feature, kubelet_has
from memqos.errors import JSONSyntaxError
from memqos.formats.gojson import Object, Value, fold, parse
from memqos.memory_manager.checkpoint.checksum import (
    STRUCT_NAME_V1,
    content_checksums,
    data_checksum,
)
from memqos.memory_manager.checkpoint.decoder import Decoded, decode
from memqos.memory_manager.state import CheckpointContent


class Format(StrEnum):
    """The checkpoint file format.

    kubelet 1.36 writes v2 if PodLevelResourceManagers is enabled, and 1.37 writes v3.
    """

    V1 = "v1"
    V2 = "v2"
    V3 = "v3"


class ChecksumStatus(StrEnum):
    """The result of verifying a checkpoint's checksum.

    kubelet 1.36 and later also accept a checksum that is zero or missing.
    """

    VALID = "valid"
    INVALID = "invalid"
    ZERO = "zero"
    ABSENT = "absent"


class LoadFailureKind(StrEnum):
    """Why a kubelet cannot load a checkpoint."""

    JSON_SYNTAX = "json_syntax"
    JSON_TYPE = "json_type"
    CORRUPTED = "corrupted"
    V3_CORRUPTED = "v3_corrupted"
    V3_BAD_DATA = "v3_bad_data"
    V3_BAD_OUTER = "v3_bad_outer"


@frozen
class LoadedCheckpoint:
    """A checkpoint that kubelet loads successfully.

    Attributes:
        format: The format that kubelet read. Older versions read a v3 file as v1.
        content: The decoded state, without any pod entries that kubelet drops.
        checksum_status: Any status except `INVALID`.
        dropped_pod_entries: Whether the file has pod entries that kubelet drops.
    """

    format: Format
    content: CheckpointContent
    checksum_status: ChecksumStatus
    dropped_pod_entries: bool = False

    @property
    def policy_name(self) -> str:
        """The Memory Manager policy that wrote the checkpoint."""
        return self.content.policy_name

    @property
    def assignments(self) -> int:
        """The number of memory blocks assigned to containers and pods."""
        return self.content.block_count


@frozen
class LoadFailure:
    """A checkpoint that kubelet cannot load.

    Attributes:
        kind: The step that failed.
        message: The error, with its location if known.
        format: The format whose check failed, or None if decoding failed.
        checksum_status: `INVALID` if a checksum was compared, otherwise None.
        policy_name: The recorded policy, if it was decoded.
        hint: The likely cause, if known.
        assignments: Always None. It exists because `LoadedCheckpoint` has the same attribute.
    """

    kind: LoadFailureKind
    message: str
    format: Format | None = None
    checksum_status: ChecksumStatus | None = None
    policy_name: str | None = None
    hint: str | None = None
    assignments: None = None


_V1_FIELDS = ("policyname", "machinestate", "entries", "checksum")
_V2_FIELDS = (*_V1_FIELDS, "podentries")
_V3_FIELDS = (*_V1_FIELDS, "data", "datachecksum")
_V3_DATA_FIELDS = ("policyname", "machinestate", "entries", "podentries")


def load(
    data: bytes, *, minor_version: int, pod_level_gate: bool = False
) -> LoadedCheckpoint | LoadFailure:
    """Load a checkpoint with the rules of one kubelet minor version.

    1.37 and later try v3, v2 and v1 in turn. 1.36 tries v2 before v1 only if
    PodLevelResourceManagers is enabled. Earlier versions support only v1, and verify the checksum
    even if it is 0.
    """
    try:
        document = parse(data)
    except JSONSyntaxError as error:
        return LoadFailure(kind=LoadFailureKind.JSON_SYNTAX, message=str(error))
    decoded = decode(document)
    has_v2 = kubelet_has(minor_version, Feature.CHECKPOINT_V2)
    has_v3 = kubelet_has(minor_version, Feature.CHECKPOINT_V3)
    v2_is_gated = has_v2 and not has_v3  # only in 1.36
    if has_v3 and (decoded.data or decoded.data_checksum):
        return _load_v3(decoded)
    computed = content_checksums(decoded.content)
    reads_v2 = has_v3 or (v2_is_gated and pod_level_gate)
    if reads_v2 and decoded.type_error(_V2_FIELDS) is None and decoded.checksum == computed.v2:
        return LoadedCheckpoint(
            format=Format.V2, content=decoded.content, checksum_status=ChecksumStatus.VALID
        )
    loaded = _load_v1(
        decoded,
        computed.v1,
        has_pod_entries=_has_field(document, "podentries"),
        zero_is_accepted=has_v2,
        v1_name_is_accepted=v2_is_gated and not pod_level_gate,
    )
    if v2_is_gated and pod_level_gate and isinstance(loaded, LoadedCheckpoint):
        # 1.36 keeps the pod entries from its failed v2 attempt; 1.37 drops them.
        kept = evolve(loaded.content, pod_entries=decoded.content.pod_entries)
        return evolve(loaded, content=kept, dropped_pod_entries=False)
    return loaded


def unknown_fields(data: bytes) -> list[str]:
    """Return the JSON path of each field that no known format has, at any depth.

    This includes the state that format v3 embeds as a string, whichever version reads the file.
    """
    paths: list[str] = []
    with suppress(JSONSyntaxError):  # Only format v3 embeds JSON, and `load` reports any damage.
        outer = decode(parse(data))
        paths += outer.unknown_fields
        inner = decode(parse(outer.data), _V3_DATA_FIELDS)
        paths += (f"$.data{path.removeprefix('$')}" for path in inner.unknown_fields)
    return paths


def _load_v3(decoded: Decoded) -> LoadedCheckpoint | LoadFailure:
    def fail(
        kind: LoadFailureKind, message: str, status: ChecksumStatus | None = None
    ) -> LoadFailure:
        return LoadFailure(kind=kind, message=message, format=Format.V3, checksum_status=status)

    if (type_error := decoded.type_error(_V3_FIELDS)) is not None:
        return fail(LoadFailureKind.V3_BAD_OUTER, type_error)
    try:
        inner = parse(decoded.data)
    except JSONSyntaxError as error:
        return fail(LoadFailureKind.V3_BAD_DATA, f"$.data: {error.message}")
    content = decode(inner)
    if (type_error := content.type_error(_V3_DATA_FIELDS)) is not None:
        return fail(LoadFailureKind.V3_BAD_DATA, f"$.data: {type_error}")
    computed = data_checksum(decoded.data)
    if decoded.data_checksum != computed:
        return fail(
            LoadFailureKind.V3_CORRUPTED,
            f"dataChecksum is {decoded.data_checksum}, but the data hashes to {computed}",
            ChecksumStatus.INVALID,
        )
    return LoadedCheckpoint(
        format=Format.V3, content=content.content, checksum_status=ChecksumStatus.VALID
    )


def _load_v1(
    decoded: Decoded,
    computed: int,
    *,
    has_pod_entries: bool,
    zero_is_accepted: bool,
    v1_name_is_accepted: bool,
) -> LoadedCheckpoint | LoadFailure:
    """Load format v1, which is the last that any kubelet tries.

    `computed` is the content's checksum, which also covers the name of its Go type. Without
    PodLevelResourceManagers, 1.36 accepts a checksum with `STRUCT_NAME_V1` as that name too.
    v1 has no pod entries, so a file that has some was written as v2, and loses them here.
    """
    if (type_error := decoded.type_error(_V1_FIELDS)) is not None:
        return LoadFailure(kind=LoadFailureKind.JSON_TYPE, message=type_error)

    def checksum_uses_v1_name() -> bool:
        return decoded.checksum == content_checksums(decoded.content, STRUCT_NAME_V1).v1

    content = evolve(decoded.content, pod_entries={})
    if decoded.checksum == computed or (v1_name_is_accepted and checksum_uses_v1_name()):
        status = ChecksumStatus.VALID
    elif decoded.checksum == 0 and zero_is_accepted:
        status = ChecksumStatus.ZERO if decoded.has_checksum else ChecksumStatus.ABSENT
    else:
        return LoadFailure(
            kind=LoadFailureKind.CORRUPTED,
            message=f"the checksum is {decoded.checksum}, but the content hashes to {computed}",
            format=Format.V2 if has_pod_entries else Format.V1,
            checksum_status=ChecksumStatus.INVALID,
            policy_name=content.policy_name,
            hint=(
                "a 1.36 kubelet calculated this checksum from a different Go type name, "
                "so other versions reject it"
            )
            if checksum_uses_v1_name()
            else None,
        )
    return LoadedCheckpoint(
        format=Format.V1,
        content=content,
        checksum_status=status,
        dropped_pod_entries=has_pod_entries,
    )


def _has_field(document: Value, folded: str) -> bool:
    return isinstance(document, Object) and any(
        fold(key) == folded and value is not None for key, value in document
    )
