"""Decide which of the files that kubelet's settings name are still unread.

A command line can name a configuration file and a directory of drop-ins, and a unit can name
environment files. Each can stop kubelet, so it stays in `ConfigFragment.referenced_files` unless
the user has passed something in its place, or the node shows that it adds nothing.
"""

from __future__ import annotations

import os

from attrs import evolve

from memqos.adapters.fs.host import Host
from memqos.adapters.node.kubelet.service.discovery import find_service
from memqos.adapters.node.kubelet.sources.config_files import list_drop_ins, parse_file
from memqos.errors import MemqosError
from memqos.kubelet.sources.flags.arguments import FileRole, ReferencedFile
from memqos.kubelet.sources.settings.fragment import ConfigFragment, PassedFiles


def resolve_references(
    config: ConfigFragment, passed: PassedFiles, host: Host | None = None
) -> ConfigFragment:
    """Return `config` with only its references to unread files."""
    unread = [file for file in config.referenced_files if not _is_passed(file, passed)]
    if host is not None:
        unread = [file for file in unread if _may_add_settings(host, file, passed)]
    names = set(map(os.path.basename, passed.by_path))
    unread = [file._replace(may_be_passed=os.path.basename(file.path) in names) for file in unread]
    return evolve(config, referenced_files=tuple(unread))


def _is_passed(file: ReferencedFile, passed: PassedFiles) -> bool:
    parts = passed.by_path.values()
    if any(part.shows_defaults for part in parts):  # configz has the result of all files.
        return True
    if file.role is FileRole.DROP_INS:
        return passed.includes_directory
    if file.role is FileRole.MAIN and any(part.is_whole_file for part in parts):
        return True
    # No file stands for one that it names: k3s' config.yaml can name another config.yaml.
    for path, part in passed.by_path.items():
        names_it = any(named.path == file.path for named in part.referenced_files)
        if os.path.basename(path) == os.path.basename(file.path) and not names_it:
            return True
    return False


def _may_add_settings(host: Host, file: ReferencedFile, passed: PassedFiles) -> bool:
    """Rule out the files that are useless to ask for, such as an empty directory."""
    path = file.path.strip("/")
    try:
        if file.role is FileRole.DROP_INS and host.exists(path):
            drop_ins = set(map(os.path.basename, list_drop_ins(host, path)))
            return not drop_ins.issubset(map(os.path.basename, passed.by_path))
        if file.role is FileRole.ENVIRONMENT:
            return _may_set_flags(host, path)
    except MemqosError:
        return True
    return True


def _may_set_flags(host: Host, path: str) -> bool:
    """Judge an environment file. Only the node's own unit can make memqos read one."""
    service = find_service(host).service
    text = service.texts.get(host.display(path))
    if text is None:
        own_files = service.unit.environment_files if service.unit else ()
        is_absent_or_empty = service.sees_files and f"/{path}" in own_files
        return not is_absent_or_empty
    if "--" not in text:
        return False
    part = parse_file(text.encode(), path)
    return bool(part.flags or part.root_dir or part.referenced_files or part.unread)
