"""Reuse what Helm and Kustomize have printed in an earlier scan. memqos' rules always run afresh.

A target is *private* if its tool reads or prints an unencrypted Secret, or reads a file that Git
ignores or filters. Its output is never stored. That output can become the values, patches or
variables of other targets, which are then private too.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import cache
from typing import NamedTuple

from memqos.adapters.fs.files import read_file
from memqos.adapters.repository.boundary import repository_root
from memqos.adapters.repository.cache_directory import CacheDirectory, controlling_repository
from memqos.adapters.repository.cache_keys import ToolFiles, run_key
from memqos.adapters.repository.git import PrivatePaths
from memqos.errors import MemqosError
from memqos.repository.outcomes.cache_rules import has_plain_secret
from memqos.repository.search.inventory import Inventory
from memqos.repository.targets import Target


class ToolRun(NamedTuple):
    """A command, all that it can read, and the function that runs it and returns its output."""

    argv: Sequence[str]
    inputs: Sequence[ToolFiles]
    start: Callable[[], bytes]


#: Returns the output of a run, or raises its error.
type GetOutput = Callable[[ToolRun], bytes]


def run_afresh(run: ToolRun) -> bytes:
    """Get the output without a cache."""
    return run.start()


class ToolCache:
    """The cache of one scan, which may be off. Several threads can use it."""

    def __init__(self, inventory: Inventory) -> None:
        path, start = inventory.options.cache_directory, inventory.options.start
        self._directory = None
        if path is not None and not controlling_repository(path, inventory.named, start):
            self._directory = CacheDirectory(path)
        self._private_names: set[str] = set()
        self._has_private_path = cache(PrivatePaths().may_include)
        self._is_private_file = cache(self._check_file)

    def for_targets(self, *targets: Target) -> GetOutput:
        """Return what runs a tool on the files and values of some targets."""
        directory = self._directory
        if directory is None:
            return run_afresh
        if any(map(self._has_private_source, targets)):
            self._private_names.update(target.provenance.name for target in targets)
            return run_afresh
        return lambda run: self._output_of(run, directory, targets)

    def share_output(self, source: Target, target: Target) -> None:
        """Note that a target takes the output of an equal one."""
        if source.provenance.name in self._private_names or self._has_private_source(target):
            self._private_names.add(target.provenance.name)

    def _output_of(
        self, run: ToolRun, directory: CacheDirectory, targets: Sequence[Target]
    ) -> bytes:
        # Git can have started to ignore or filter a file since its output was stored.
        reads_private_path = any(map(self._reads_private_path, run.inputs))
        key = None if reads_private_path else _key_of(run)
        if key and (output := directory.read(key)) is not None:
            return output
        # This comes first, because a tool can leave files in its home directory.
        try:
            is_private = reads_private_path or any(files.has_secret for files in run.inputs)
            is_helm = os.path.basename(run.argv[0]) == "helm"
            is_repeatable = not (is_helm and any(files.reads_clock for files in run.inputs))
        except OSError, MemqosError:
            is_private, is_repeatable = True, False
        output = run.start()
        if is_private or has_plain_secret(output, if_invalid=True):
            self._private_names.update(target.provenance.name for target in targets)
        elif key and is_repeatable and key == _key_of(run):  # An upgrade can replace the program.
            directory.write(key, output)
        return output

    def _has_private_source(self, target: Target) -> bool:
        if self._directory is None:
            return False
        charts = (chart.provenance.name for chart in target.charts if chart)
        names = {target.provenance.name, *charts, *target.suppliers}
        if target.provenance.route.has_secrets or not names.isdisjoint(self._private_names):
            return True
        return any(map(self._is_private_file, target.suppliers))

    def _reads_private_path(self, files: ToolFiles) -> bool:
        workspace = files.workspace
        return any(self._has_private_path(real, workspace.root) for real in workspace.originals)

    def _check_file(self, name: str) -> bool:
        """Return whether one of `Target.suppliers` is a private file, or a pipe."""
        if os.path.isdir(name) or not (name == "-" or os.path.lexists(name)):
            return False  # It is the name of a target.
        real = os.path.realpath(name)
        with suppress(MemqosError):
            if self._has_private_path(real, repository_root(os.path.dirname(real))):
                return True
            return has_plain_secret(read_file(real), if_invalid=False)
        return True


def _key_of(run: ToolRun) -> str | None:
    with suppress(OSError, MemqosError):
        return run_key(run.argv, run.inputs)
    return None
