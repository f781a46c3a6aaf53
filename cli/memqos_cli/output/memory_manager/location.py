"""Find the ``file:line`` that a checkpoint or forecast finding points to."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterable

import click

from memqos.adapters.fs.host import Host
from memqos.adapters.node.kubelet_config import locate_setting
from memqos.memory_manager import Remedy, ValidationResult
from memqos_cli.output.screen import file_location


#: Matches the name of a field or feature gate in a message.
_CAMEL_CASE = r"\b[A-Z]?[a-z]+[A-Z]\w*"


def result_location(
    result: ValidationResult, remedies: Iterable[Remedy], checkpoint: str, host: Host | None = None
) -> str | None:
    """Return the ``file:line`` of the rejected setting, falling back to the checkpoint."""
    if not result.rejects_config:
        return file_location(checkpoint, 1)
    edited = [name for remedy in remedies for name in remedy.fields]
    return _setting_location([*re.findall(_CAMEL_CASE, result.message), *edited], host)


def remedy_location(remedy: Remedy, checkpoint: str, host: Host | None = None) -> str | None:
    """Return the ``file:line`` of the state file or setting that a remedy changes."""
    if remedy.state_file:
        return f"{posixpath.join(posixpath.dirname(checkpoint), remedy.state_file)}:1"
    return (
        _setting_location(remedy.fields, host) if remedy.fields else file_location(checkpoint, 1)
    )


def _setting_location(keys: Iterable[str], host: Host | None) -> str | None:
    params = click.get_current_context().params
    return locate_setting(keys, params["kubelet_config"], host or params["host"])
