"""Find the settings of hugepages in a Talos machine configuration or patch.

They are outside kubelet's section, but reduce the memory that pods can request. Since Talos 1.14,
sysctls and sysfs also have documents of their own.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import Final

from memqos.errors import InputError
from memqos.formats import fields
from memqos.formats.talos import DELETE, is_deleted
from memqos.kubelet.sources.files.document_fields import Field
from memqos.kubelet.sources.files.talos_formats import find_machine_config
from memqos.kubelet.talos_hugepages import KERNEL_ARGUMENTS, POOL_ARGUMENT, POOL_NAME, PoolSetting


_KINDS: Final = ("SysctlConfig", "SysfsConfig")
_ARGUMENT_NAMES: Final = ("hugepages", "hugepagesz", "default_hugepagesz")


def read_pool_settings(documents: Sequence[Field]) -> Iterator[PoolSetting]:
    """Yield the settings and deletions that concern hugepages.

    Raises:
        InputError: The size of a pool cannot be read, for example because it is a variable.
    """
    machine = find_machine_config(documents).get("machine")
    yield from _kernel_arguments(machine)
    for name in ("sysctls", "sysfs"):
        yield from _parameters(f"machine.{name}", machine, name)
    for document in documents:
        if (kind := document.value.get("kind")) in _KINDS:
            yield from _parameters(kind, document, "params")


def _kernel_arguments(machine: Field) -> Iterator[PoolSetting]:
    install = fields.lookup(machine.value, "install")
    arguments = fields.lookup(install, KERNEL_ARGUMENTS)
    if is_deleted(install) or is_deleted(arguments):
        yield PoolSetting(KERNEL_ARGUMENTS, None, None)
    elif isinstance(arguments, list):
        for word in " ".join(map(str, arguments)).split():  # One element can hold several.
            name, _, value = word.partition("=")
            if POOL_ARGUMENT.fullmatch(word):
                yield PoolSetting(KERNEL_ARGUMENTS, name, value)
            elif name in _ARGUMENT_NAMES:
                raise _unreadable(name, machine.get("install", KERNEL_ARGUMENTS))


def _parameters(section: str, parent: Field, key: str) -> Iterator[PoolSetting]:
    parameters = fields.lookup(parent.value, key)
    if is_deleted(parent.value) or is_deleted(parameters):
        yield PoolSetting(section, None, None)
    elif isinstance(parameters, dict):
        for name in filter(POOL_NAME.fullmatch, map(str, parameters)):
            entry = parent.get(key, name)
            if entry.value == DELETE:
                yield PoolSetting(section, name, None)
            elif re.fullmatch(r"[0-9]{1,12}", str(entry.value).strip()):
                yield PoolSetting(section, name, str(entry.value).strip())
            else:
                raise _unreadable("nr_hugepages", entry)


def _unreadable(name: str, field: Field) -> InputError:
    message = f"{name} is not a number, so the memory in hugepages is unknown"
    return InputError(message, path=field.path, line=field.locate(field.path))
