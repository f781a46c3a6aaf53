"""Options that select the manifests to check."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from itertools import repeat
from pathlib import Path

import click
from attrs import frozen

from memqos.adapters.manifests import require_used
from memqos.adapters.process import exit_on_signals
from memqos.adapters.repository.cache_directory import is_shared, require_outside
from memqos.adapters.repository.scan import Found, Progress, read_repository, render_repository
from memqos.adapters.repository.settings import SETTINGS_FILE
from memqos.manifests.reader import Entry, ReadOptions
from memqos.repository.review.scan import Scan
from memqos.repository.search.inventory import ScanOptions
from memqos_cli.options.common import filenames_option, option_group
from memqos_cli.options.defaults import is_isolated, read_settings
from memqos_cli.options.named_files import config_files
from memqos_cli.output.model import Output
from memqos_cli.output.progress import progress, start_stage
from memqos_cli.output.terminal import note


@frozen(kw_only=True)
class ManifestOptions:
    """The values of the manifest options."""

    paths: tuple[str, ...]
    filenames: tuple[str, ...]
    exclude: tuple[str, ...]
    chart_dir: str | None = None
    cache_dir: str | None = None
    no_cache: bool = False
    allow_empty: bool = False
    strict: bool = False
    default_path: str | None = None

    @property
    def names(self) -> tuple[str, ...]:
        """The files and directories, whether they were passed as arguments or with -f."""
        names = (*self.paths, *self.filenames)
        if not names and self.default_path:
            return (self.default_path,)
        return names

    def choose_cache(self, paths: Sequence[str]) -> str | None:
        """Return the directory for the cache of a scan of some paths, or None for no cache."""
        if self.no_cache:
            return None
        if not self.cache_dir:
            return _default_cache()
        require_outside(self.cache_dir, paths)
        if is_shared(self.cache_dir):
            note(f"the cache is off, because another user can write to {self.cache_dir}")
        return self.cache_dir

    def read(self, *, lines: bool, output: Output) -> Scan:
        """Read and render the manifests for a check in which every target must render."""
        found = self.search(self.names, output, lines=lines, must_render=True)
        require_used(found.inventory.named, found.plain, config_files())
        return render_repository(found, ProgressBar())

    def search(
        self,
        paths: Sequence[str],
        output: Output,
        *,
        lines: bool = False,
        must_render: bool = False,
    ) -> Found:
        """Search the paths, but render nothing yet."""
        settings = read_settings()
        options = ScanOptions(
            read=ReadOptions(lines=lines),
            exclude=(*settings.exclude, *self.exclude),
            chart_values=settings.charts,
            api_versions=settings.api_versions,
            chart_directory=self.chart_dir,
            cache_directory=self.choose_cache(paths),
            settings_files=[settings.file],
            settings_directory=settings.directory,
            verbose=output.verbose,
            must_render=must_render,
            isolated=is_isolated(),
        )
        return read_repository(paths, options, ProgressBar())


def _default_cache() -> str | None:
    # The jobs of pull requests can share a home directory, and one could forge another's result.
    if "CI" in os.environ:
        return None
    parent = Path(os.environ.get("XDG_CACHE_HOME", ""))
    if parent.is_absolute():  # The XDG specification says to ignore any other.
        return str(parent / "memqos")
    with suppress(RuntimeError):  # A user in a container can lack a home.
        return str(Path.home() / ".cache/memqos")
    return None


class ProgressBar(Progress):
    """Shows how far a scan is, and stops Helm and Kustomize if memqos gets a signal."""

    def read(self, entries: Iterator[Entry]) -> Iterable[Entry]:
        """Count the documents."""
        return progress(entries, label="Reading manifests", waits=False)

    @contextmanager
    def count(self, label: str, total: int) -> Iterator[Callable[[], None]]:
        """Count the runs of a tool."""
        steps = progress(repeat(None), label, total, immediately=True)
        next(steps)
        with exit_on_signals():
            yield partial(next, steps)
        start_stage("Planning")


_chart_dir_option = partial(
    click.option,
    "--chart-dir",
    type=click.Path(file_okay=False, readable=False),
    metavar="DIR",
)
_PATH_OPTIONS = {
    "paths": click.argument(
        "paths",
        nargs=-1,
        metavar="[PATH]...",
        type=click.Path(readable=False, allow_dash=True),
    ),
    "filenames": filenames_option(
        metavar="FILE|DIR|-",
        help="Manifests or a pod list, as an alternative to PATH. Repeatable.",
    ),
    "exclude": click.option(
        "--exclude",
        multiple=True,
        metavar="GLOB",
        help="Skip these files and directories when searching a directory, in addition to "
        f"those in {SETTINGS_FILE}. Repeatable.",
    ),
    "chart_dir": _chart_dir_option(
        help="Render remote charts from this directory, which download-charts has filled. A chart "
        "that is missing from it then makes the result UNKNOWN. Default: $MEMQOS_CHART_DIR.",
    ),
    "cache_dir": click.option(
        "--cache-dir",
        type=click.Path(readable=False),
        metavar="DIR",
        help="Keep the output of Helm and Kustomize in this directory, which must be outside the "
        "repository. Default: $XDG_CACHE_HOME/memqos unless $CI is set.",
    ),
    "no_cache": click.option("--no-cache", is_flag=True, help="Neither read nor write the cache."),
}
#: Passes a `ManifestOptions` to the command as ``manifests``.
manifest_path_options = option_group("manifests", ManifestOptions, _PATH_OPTIONS)
#: The same, with the options that only a plan has.
manifest_options = option_group(
    "manifests",
    ManifestOptions,
    {
        **_PATH_OPTIONS,
        "allow_empty": click.option(
            "--allow-empty", is_flag=True, help="Accept manifests that define no pods."
        ),
        "strict": click.option(
            "--fail-on-unknown-kinds",
            "strict",
            is_flag=True,
            help="Reject objects of unknown kinds instead of skipping them.",
        ),
        # The user's "args" replace those of the pre-commit hook, and may or may not have a path.
        "default_path": click.option(
            "--default-path", metavar="PATH", help="Check this path if no other is passed."
        ),
    },
)
#: The same, for the command that fills the directory of charts.
download_options = option_group(
    "manifests",
    ManifestOptions,
    {
        **_PATH_OPTIONS,
        "filenames": filenames_option(
            metavar="FILE|DIR", help="Manifests, as an alternative to PATH. Repeatable."
        ),
        "chart_dir": _chart_dir_option(
            required=True,
            help="Download to this directory, which must be outside the repository. "
            "Default: $MEMQOS_CHART_DIR.",
        ),
    },
)
