"""Name the files in which advice should tell the user to edit kubelet's configuration.

These are usually the files that memqos read. But editing a pipe, the output of ``/configz`` or a
file in an archive has no effect on kubelet, so advice then describes the place in words. An empty
`fields_by_file` keeps it from naming the file that set a field.
"""

from __future__ import annotations

import os
from collections.abc import Sequence

from attrs import evolve

from memqos.adapters.fs.host import Host
from memqos.adapters.node.kubelet.given_config import list_config_files
from memqos.adapters.node.memory import KUBELET_CONFIG
from memqos.adapters.node.records import FLAGS_SOURCE_RECORD
from memqos.kubelet.sources.files.distribution_formats import parse_rancher_arguments
from memqos.kubelet.sources.settings.fragment import ConfigFragment
from memqos.placement.site import ConfigFiles


_NODE_CONFIG = "the node's kubelet configuration"


def given_files_to_edit(
    host: Host, paths: Sequence[str], given: ConfigFragment, merged: ConfigFragment
) -> ConfigFiles:
    """Return the files to edit if the user passed `paths`.

    `given` is their content, and `merged` also has the node's drop-ins and flags.
    """
    files = list_config_files(paths)
    has_pipe = not all(map(os.path.isfile, files))
    is_configz = given.shows_defaults
    if has_pipe:
        main, content = "kubelet's configuration file", ConfigFragment(fields={})
    elif is_configz:
        main, content = _NODE_CONFIG, evolve(given, fields_by_file={})
    else:
        main = next(iter(given.fields_by_file), files[-1])  # the first file with fields, if any
        # A field that one of the node's drop-ins overrides must be edited there.
        content = evolve(given, fields_by_file=merged.fields_by_file, node_files=merged.node_files)
    return ConfigFiles(main, content, is_given=True, copy_root=_copy_root(host))


def node_files_to_edit(host: Host, name: str, config: ConfigFragment | None) -> ConfigFiles:
    """Return the node's own files to edit, given the name and content of its configuration."""
    root = _copy_root(host)
    # A snapshot of k3s or RKE2 records which file on the node has the list of kubelet's flags.
    if host.is_snapshot() and (flags_file := host.find_text(FLAGS_SOURCE_RECORD).strip()):
        # An empty list is enough to make the advice edit kubelet-arg in that file.
        return ConfigFiles(flags_file, parse_rancher_arguments([]), copy_root=root)
    if config is None:
        usual_file = f"/{KUBELET_CONFIG}" if host.is_archive else host.display(KUBELET_CONFIG)
        return ConfigFiles(usual_file, None, copy_root=root)

    files = ConfigFiles(name, config, copy_root=root)
    # A distribution's setting for flags, such as kubelet-arg, can be named even for an archive.
    if not host.is_archive or config.flags_setting:
        return files
    # A snapshot merges everything into the usual file. Any other path is also the node's.
    may_be_merged = all(path.endswith(KUBELET_CONFIG) for path in config.node_files)
    return ConfigFiles(
        _NODE_CONFIG,
        evolve(config, fields_by_file={}),
        copy_root=root,
        # An edit cannot target the files in an archive, but an undo names them if they are real.
        in_archive=None if may_be_merged else files,
    )


def _copy_root(host: Host) -> str | None:
    """Return the prefix of the node's paths in messages, or None if the node is this machine."""
    return None if host.is_local else host.display("")
