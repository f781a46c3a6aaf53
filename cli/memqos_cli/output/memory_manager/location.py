"""Find the ``file:line`` that a checkpoint or forecast finding points to."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Collection, Iterable

import click
from attrs import evolve

from memqos.adapters.fs.host import Host
from memqos.adapters.node.kubelet_config import locate_setting
from memqos.memory_manager import Reason, Remedy, ValidationResult
from memqos_cli.output.screen import file_location


#: Matches the name of a field or feature gate in a message.
_CAMEL_CASE = r"\b[A-Z]?[a-z]+[A-Z]\w*"
#: The setting to point to if a field that it requires is absent.
_REQUIRED_BY = {
    "reservedMemory": "memoryManagerPolicy",
    "topologyManagerPolicyOptions": "topologyManagerPolicy",
}


def result_location(
    result: ValidationResult, remedies: Iterable[Remedy], checkpoint: str, host: Host | None = None
) -> str | None:
    """Return the ``file:line`` of the setting that kubelet rejects.

    If kubelet accepts the configuration, return the location of the checkpoint instead.
    """
    if not result.rejects_config:
        return file_location(checkpoint, 1)
    named = re.findall(_CAMEL_CASE, evolve(result, other_failures=()).message)
    edited = [name for remedy in remedies for name in remedy.fields]
    if result.reason is Reason.POLICY_MISMATCH:
        named.append("memoryManagerPolicy")
    return _setting_location([*named, *edited], host)


def remedy_location(remedy: Remedy, checkpoint: str, host: Host | None = None) -> str | None:
    """Return the ``file:line`` of the state file or setting that a remedy changes."""
    if remedy.state_file:
        return f"{posixpath.join(posixpath.dirname(checkpoint), remedy.state_file)}:1"
    return (
        _setting_location(remedy.fields, host) if remedy.fields else file_location(checkpoint, 1)
    )


def _setting_location(keys: Collection[str], host: Host | None) -> str | None:
    params = click.get_current_context().params
    policies = [_REQUIRED_BY[key] for key in keys if key in _REQUIRED_BY]
    return locate_setting([*keys, *policies], params["kubelet_config"], host or params["host"])
