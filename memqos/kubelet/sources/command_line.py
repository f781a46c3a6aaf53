"""Find the errors in a node's kubelet flags, on which kubelet exits before it reads any file.

Source: ``NewKubeletCommand`` in cmd/kubelet/app/server.go. A flag that memqos does not know is
accepted, because vendors add their own.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import partial
from types import MappingProxyType
from typing import Final, NamedTuple

from attrs import evolve

from memqos.base.versions import REMOVED_FLAGS
from memqos.errors import InputError
from memqos.formats import fields
from memqos.kubelet.config import FIELDS
from memqos.kubelet.faults import FlagFault, FlagProblem
from memqos.kubelet.sources.arguments import group_flags
from memqos.kubelet.sources.field_names import flag_spelling
from memqos.kubelet.sources.flag_locations import locate_flag
from memqos.kubelet.sources.flags import (
    FLAGS,
    PATH_FLAGS,
    FlagError,
    Flags,
    has_flag,
    has_joined_flags,
    may_be_vendor_flag,
    mistaken_field,
    parse_flag,
    similar_flag,
)
from memqos.kubelet.sources.systemd import Unit


READ_FLAGS: Final = (*PATH_FLAGS, *FLAGS)
#: The flags that memqos reads, or knows to be removed. Any other word can be a secret.
KNOWN_FLAGS: Final = (*READ_FLAGS, *REMOVED_FLAGS)
#: The flags that a checkpoint depends on, and a pattern for the items of each that matter.
_CHECKPOINT_ITEMS: Final = {
    "config": "/",
    "config-dir": "/",
    "root-dir": "/",
    "memory-manager-policy": "",
    "reserved-memory": "",
    "merge-default-eviction-settings": "",
    "system-reserved": "mem|huge|^[0-9]",
    "kube-reserved": "mem|huge|^[0-9]",
    "eviction-hard": "mem|^[0-9]",
    "feature-gates": "PodLevelResourceManagers|MemoryManagerDriftTolerance|AllAlpha|AllBeta",
}


class CommandLine(NamedTuple):
    """The flags of a node's kubelet, and where they come from.

    Attributes:
        flags: The values of each flag, by its name without the dashes.
        texts: The text of each file that can set them, by name, in order of increasing precedence.
        unit: The systemd unit that passes the flags to kubelet, if any.
        running: The flags of the running kubelet, which are valid for its version.
        running_words: Its arguments, which are valid too.
    """

    flags: Flags
    texts: Mapping[str, str]
    unit: Unit | None = None
    running: Flags = MappingProxyType({})
    running_words: Sequence[str] = ()

    def can_expand(self, name: str) -> bool:
        """Return whether the value of a flag has no unknown variable."""
        unit = self.unit
        return unit is None or unit.can_expand(group_flags(unit.words)[0].get(name, ()))


def check_flags(command: CommandLine) -> tuple[dict[str, list[str]], tuple[FlagFault, ...]]:
    """Return the flags without a vendor's and what kubelet rejects, and the reasons why it does.

    A removed flag is a fault whatever the version is; see `for_version`. A misspelled flag
    raises FlagError, because it could also be a vendor's.
    """
    passed_to_kubelet = kubelet_flags(command)
    removed = (name for name in passed_to_kubelet if name in REMOVED_FLAGS)
    faults = [_fault(FlagProblem.REMOVED, name, "", command) for name in removed]
    usable = dict(command.flags)
    for name, values in command.flags.items():
        if name in command.running and not has_flag({name: ""}):
            del usable[name]  # Even a flag that looks like a mistake is then a vendor's.
        elif values == command.running.get(name):
            continue
        elif name in passed_to_kubelet and mistaken_field(name):
            del usable[name]
            faults.append(_fault(FlagProblem.CONFIG_ONLY, name, "", command))
        elif command.unit is None and (flag := _unrelated_flag_before_space(name)):
            del usable[name]
            faults.append(_fault(FlagProblem.STRAY_WORD, flag, name, command))
        elif name in READ_FLAGS and any(map(has_joined_flags, values)):
            del usable[name]
            text = next(filter(has_joined_flags, values))
            faults.append(_fault(FlagProblem.JOINED, name, text, command))
        elif may_be_vendor_flag(name):
            del usable[name]
        elif name not in FLAGS and re.fullmatch(r"[\w-]+", name) and (meant := similar_flag(name)):
            file, line = locate_flag(name, "", command.texts)
            problem = f"kubelet has no flag --{name}, so its next start will probably fail"
            raise FlagError(f"{problem}. Did you mean --{meant}?", source=file or None, line=line)
        elif (
            name in FLAGS
            and command.can_expand(name)
            and not all(is_valid(name, text) for text in values)
        ):
            # The valid items still show the settings that a repair of the checkpoint needs.
            items = values if name == "reserved-memory" else ",".join(values).split(",")
            # A map replaces the one in the file, even if none of its items is left.
            usable[name] = [item for item in ("", *items) if is_valid(name, item)]
            invalid = [item for item in items if not is_valid(name, item)] or values
            worst = max(invalid, key=partial(_affects_checkpoint, name))
            faults.append(_fault(FlagProblem.VALUE, name, worst, command))
    faults += _word_faults(command)
    return usable, tuple(dict.fromkeys(faults))


def kubelet_flags(command: CommandLine) -> Flags:
    """Return the flags without those of a wrapper, which come before the path of kubelet."""
    words = command.unit.arguments if command.unit else ()
    for index, word in enumerate(words):
        if word.endswith("bin/kubelet"):
            return group_flags(words[index:])[0]
    return command.flags


def _unrelated_flag_before_space(name: str) -> str | None:
    """Return the flag in a list item such as ``max-pods 250``, unless a checkpoint needs it."""
    flag, *rest = name.split(" ")
    is_unrelated = has_flag({flag: ""}) and flag not in _CHECKPOINT_ITEMS
    return flag if is_unrelated and len(rest) == 1 else None


def is_valid(name: str, text: str) -> bool:
    """Return whether kubelet may accept a value of one of `FLAGS`."""
    if fields.is_template(text):  # `parse_flags` says that the value is unknown.
        return True
    try:
        parse_flag(name, [text])
    except InputError:
        return False
    return True


def _word_faults(command: CommandLine) -> Iterator[FlagFault]:
    """Yield the stray words and a missing last value, if kubelet's exact arguments are known."""
    unit = command.unit
    if unit and unit.broken_line_end:
        yield _fault(FlagProblem.BACKSLASH, "", unit.broken_line_end, command)
        return
    if unit is None or not unit.is_direct or not unit.can_expand(unit.words):
        return
    # After the prefix @, the second word is the name of the process.
    words = unit.arguments[2 if unit.arguments[0].startswith("@") else 1 :]
    flags, strays = group_flags(words)
    _, accepted = group_flags(command.running_words)
    for word, previous in strays.items():
        if word in accepted:
            continue
        if fields.is_template(word) or word.startswith("%"):  # % starts a specifier of systemd
            continue
        if not word:  # It comes from an empty ${NAME}, not from the previous flag.
            yield _fault(FlagProblem.STRAY_WORD, "", "${", command)
            continue
        spelled = re.sub(r"^\W+", "", word).partition("=")[0]  # It may lack the right dashes.
        known = (name for name in (spelled, previous) if has_flag({name: ""}))
        yield _fault(FlagProblem.STRAY_WORD, next(known, ""), word, command)
    last = unit.arguments[-1].removeprefix("--")
    if last in FLAGS and flags.get(last, [None])[-1] == "":
        yield _fault(FlagProblem.VALUE, last, "", command)


def _fault(problem: FlagProblem, name: str, text: str, command: CommandLine) -> FlagFault:
    file, line = locate_flag(name, text, command.texts)
    return FlagFault(
        problem=problem,
        flag=name,
        setting=flag_setting(name),
        file=file,
        line=line,
        affects_checkpoint=_affects_checkpoint(name, text),
        is_running=problem is FlagProblem.REMOVED and name in command.running,
    )


def flag_setting(name: str) -> str:
    """Return the field that a flag is meant to set, or "" if memqos does not use it."""
    if name in FLAGS:
        return FLAGS[name][0]
    field = (mistaken_field(name) or "").partition(".")[0]
    return field if field in FIELDS else ""


def _affects_checkpoint(name: str, item: str) -> bool:
    if mistaken_field(name):
        return flag_spelling(flag_setting(name)) in _CHECKPOINT_ITEMS
    if has_joined_flags(item):
        return any(flag == name or f"--{flag}" in item for flag in _CHECKPOINT_ITEMS)
    pattern = _CHECKPOINT_ITEMS.get(name)
    return pattern is not None and re.search(pattern, item, re.IGNORECASE) is not None


def for_version(
    faults: Iterable[FlagFault], version: int | None, installed_version: int | None
) -> Iterator[FlagFault]:
    """Yield the faults that can apply, given the minor versions that are known.

    Args:
        faults: The faults from `check_flags`.
        version: The version to check. An assumed one must not decide, so pass None instead.
        installed_version: The version that the node has now, or None.
    """
    for fault in faults:
        if fault.problem is not FlagProblem.REMOVED:
            yield fault
        elif not fault.is_running:
            yield evolve(fault, needs_version=version is None)
        elif installed_version is not None and installed_version < REMOVED_FLAGS[fault.flag]:
            yield evolve(fault, needs_executable=False)
        elif installed_version is not None and fault.needs_executable:
            yield fault
