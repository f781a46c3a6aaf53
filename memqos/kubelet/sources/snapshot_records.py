"""Record kubelet's flags, drop-ins and faults in a snapshot."""

from __future__ import annotations

import json
from collections.abc import Collection, Iterable, Mapping
from typing import Any, Final

from memqos.base.versions import REMOVED_FLAGS
from memqos.errors import InputError
from memqos.formats import fields
from memqos.formats.documents import parse_documents
from memqos.kubelet.config import FIELDS, parse_kubelet_config, read_gates
from memqos.kubelet.faults import DecodeFault, EditedFlag, FlagFault, FlagProblem, NextStart
from memqos.kubelet.sources.command_line import KNOWN_FLAGS, READ_FLAGS, flag_setting
from memqos.kubelet.sources.flags import FLAGS, mistaken_field
from memqos.kubelet.sources.fragment import NO_FILE_DEFAULTS, ConfigFragment
from memqos.kubelet.sources.overrides import Overrides
from memqos.reporting.serialize import pick


_MAX_DROP_INS: Final = 1000


def used_fields(config: Mapping[str, Any] | None) -> dict[str, Any]:
    """Return the KubeletConfiguration fields that memqos uses. The others can hold secrets."""
    return {name: config[name] for name in FIELDS if config and name in config}


def encode_overrides(overrides: Overrides) -> bytes:
    """Return the `used_fields` of the overrides as JSON, for a snapshot."""
    command, drop_ins, earlier = overrides
    record: dict[str, object] = {
        "flags": used_fields(command.flags),
        "defaults": used_fields(command.defaults),
        "dropIns": None if drop_ins is None else [used_fields(part.fields) for part in drop_ins],
        "earlierDropIns": [used_fields(part.fields) for part in earlier],
        "showsFlags": command.shows_flags,
        "missingConfigDir": command.missing_config_dir,
    }
    if command.running_gates is not None:
        record["runningGates"] = command.running_gates
    if command.flag_faults:
        record["flagFaults"] = list(map(encode_flag_fault, command.flag_faults))
    return json.dumps(record, indent=2).encode() + b"\n"


def decode_overrides(data: bytes, source: str) -> Overrides:
    """Parse the result of `encode_overrides`, which was read from the file `source`.

    Raises:
        InputError: The record is damaged.
    """
    try:
        documents = parse_documents(data, source)
        record = fields.mapping(documents[0].data if documents else None, "$")
        directory, drop_ins = record.get("missingConfigDir"), record.get("dropIns")
        defaults = _settings(record.get("defaults"), "$.defaults")
        faults = fields.items(record.get("flagFaults"), "$.flagFaults")
        gates = record.get("runningGates")
        command = ConfigFragment(
            running_gates=None if gates is None else read_gates(gates, "$.runningGates"),
            flag_faults=tuple(decode_flag_fault(item, "$.flagFaults") for item in faults),
            flags=_settings(record.get("flags"), "$.flags"),
            # Snapshots of 0.3.0 record these, which must not apply to a file that the user passes.
            defaults={} if defaults == NO_FILE_DEFAULTS else defaults,
            shows_flags=fields.boolean(record.get("showsFlags"), "$.showsFlags"),
            missing_config_dir=(
                None if directory is None else fields.string(directory, "$.missingConfigDir")
            ),
        )
        return Overrides(
            command,
            None if drop_ins is None else _drop_ins(drop_ins, "$.dropIns"),
            _drop_ins(record.get("earlierDropIns"), "$.earlierDropIns"),
        )
    except InputError as error:
        error.message += ". Take a new snapshot"
        raise error.locate(source=source) from None


def _settings(value: object, path: str) -> Mapping[str, Any]:
    settings = used_fields(fields.mapping(value, path))
    if None in settings.values():
        raise InputError("a field has no value", path=path)
    if settings:
        parse_kubelet_config(settings)  # checks the types
    return settings


def _drop_ins(value: object, path: str) -> list[ConfigFragment]:
    items = fields.items(value, path)
    if len(items) > _MAX_DROP_INS:  # merging takes quadratic time
        raise InputError(f"there are more than {_MAX_DROP_INS} drop-ins", path=path)
    parts = [used_fields(fields.mapping(item, path)) for item in items]
    # A snapshot does not record the names of the files.
    by_file = {"the node's kubelet drop-ins": frozenset(name for part in parts for name in part)}
    return [ConfigFragment(fields=part, fields_by_file=by_file) for part in parts]


def encode_flag_fault(fault: FlagFault) -> Mapping[str, object]:
    """Return a fault as plain data, for a snapshot."""
    return pick(fault, "problem flag file line affects_checkpoint is_running needs_executable")


def decode_flag_fault(value: object, path: str) -> FlagFault:
    """Parse the result of `encode_flag_fault`. Raise InputError if it is damaged."""
    item = fields.mapping(value, path)
    name, line = fields.string(item.get("flag"), path), item.get("line")
    problem = next((kind for kind in FlagProblem if kind == item.get("problem")), None)
    if problem is None or not _can_have_problem(name, problem):
        raise InputError("this version of memqos does not know the rejected flag", path=path)
    return FlagFault(
        problem=problem,
        flag=name,
        setting=flag_setting(name),
        file=fields.string(item.get("file"), path),
        line=None if line is None else fields.integer(line, path, low=1, high=2**31),
        affects_checkpoint=fields.boolean(item.get("affectsCheckpoint"), path),
        is_running=fields.boolean(item.get("isRunning"), path),
        needs_executable=fields.boolean(item.get("needsExecutable", False), path),
    )


#: The flags for which each problem can be reported.
_NAMES: Final[Mapping[FlagProblem, Collection[str]]] = {
    FlagProblem.VALUE: FLAGS,
    FlagProblem.JOINED: READ_FLAGS,
    FlagProblem.REMOVED: REMOVED_FLAGS,
}


def _can_have_problem(name: str, problem: FlagProblem) -> bool:
    if problem is FlagProblem.CONFIG_ONLY:
        return mistaken_field(name) is not None
    return problem not in _NAMES or name in _NAMES[problem]


def decode_next_start(value: object) -> NextStart:
    """Parse the attributes of a `NextStart`. Raise InputError if they are damaged."""
    # Snapshots of 0.7.0 have only the list of edits.
    item = fields.mapping({"edits": value} if isinstance(value, list) else value, "$")
    edits = fields.items(item.get("edits"), "$.edits")
    return NextStart(
        has_full_command=fields.boolean(item.get("isWhole", False), "$.isWhole"),
        may_need_reload=fields.boolean(item.get("mayNeedReload", False), "$.mayNeedReload"),
        edits=tuple(_decode_edit(edit, "$.edits") for edit in edits),
        missing_file=fields.string(item.get("missingFile", ""), "$.missingFile"),
        unread_file=fields.string(item.get("unreadFile", ""), "$.unreadFile"),
        rejected_file=fields.string(item.get("rejectedFile", ""), "$.rejectedFile"),
        masking_file=fields.string(item.get("maskingFile", ""), "$.maskingFile"),
        clearing_file=fields.string(item.get("clearingFile", ""), "$.clearingFile"),
        computes_flags=fields.boolean(item.get("computesFlags", False), "$.computesFlags"),
        malformed_file=fields.string(item.get("malformedFile", ""), "$.malformedFile"),
        replacing_file=fields.string(item.get("replacingFile", ""), "$.replacingFile"),
    )


def _decode_edit(value: object, path: str) -> EditedFlag:
    item = fields.mapping(value, path)
    name = fields.string(item.get("flag"), path)
    values, line = item.get("values"), item.get("line")
    is_known = name in KNOWN_FLAGS or mistaken_field(name)
    if not is_known or (values and name not in FLAGS):
        raise InputError("this version of memqos does not know the edited flag", path=path)
    return EditedFlag(
        flag=name,
        values=None if values is None else fields.strings(values, path),
        file=fields.string(item.get("file"), path),
        line=None if line is None else fields.integer(line, path, low=1, high=2**31),
        is_deleted=fields.boolean(item.get("isDeleted", False), path),
    )


_MAX_NUMBER: Final = 2**31


def encode_faults(main: Iterable[DecodeFault], drop_ins: Iterable[DecodeFault]) -> bytes:
    """Return the faults of a node's main file and of its drop-ins as JSON, for a snapshot."""
    names = "file line field problem fix first_minor hides_settings"
    record = {
        "main": [pick(fault, names) for fault in main],
        "dropIns": [pick(fault, names) for fault in drop_ins],
    }
    return json.dumps(record, indent=2).encode() + b"\n"


def decode_faults(
    data: bytes, source: str
) -> tuple[tuple[DecodeFault, ...], tuple[DecodeFault, ...]]:
    """Return the arguments of `encode_faults`, whose result was read from the file `source`.

    Raises:
        InputError: The record is damaged.
    """
    try:
        documents = parse_documents(data, source)
        record = fields.mapping(documents[0].data if documents else None, "$")
        main, drop_ins = _recorded_faults(record, "main"), _recorded_faults(record, "dropIns")
    except InputError as error:
        error.message += ". Take a new snapshot"
        raise error.locate(source=source) from None
    if not main and not drop_ins:
        raise InputError(
            "this file lists no errors, so it is damaged. Take a new snapshot", source=source
        )
    return main, drop_ins


def _recorded_faults(record: Mapping[str, object], key: str) -> tuple[DecodeFault, ...]:
    path = f"$.{key}"
    items = fields.items(record.get(key), path)
    return tuple(_recorded_fault(fields.mapping(item, path), path) for item in items)


def _recorded_fault(item: Mapping[str, object], path: str) -> DecodeFault:
    line = item.get("line")
    return DecodeFault(
        file=fields.string(item.get("file"), path),
        line=None if line is None else fields.integer(line, path, low=1, high=_MAX_NUMBER),
        field=fields.string(item.get("field"), path),
        problem=fields.string(item.get("problem"), path),
        fix=fields.string(item.get("fix"), path),
        first_minor=fields.integer(item.get("firstMinor"), path, low=0, high=_MAX_NUMBER),
        hides_settings=fields.boolean(item.get("hidesSettings"), path),
    )
