"""Options that select the manifests to check."""

from __future__ import annotations

from contextlib import closing
from functools import partial

import click
from attrs import frozen

from memqos.adapters.manifests import require_used
from memqos.adapters.process import exit_on_signals
from memqos.adapters.repository.discovery import Inventory
from memqos.adapters.repository.scan import Scan
from memqos.formats.api_fields import FieldValidation
from memqos.manifests.reader import ReadOptions
from memqos_cli.options.common import filenames_option, option_group
from memqos_cli.options.defaults import SETTINGS_FILE, CLIDefaults, read_settings
from memqos_cli.options.named_files import config_files
from memqos_cli.output.model import Output
from memqos_cli.output.progress import progress


@frozen(kw_only=True)
class ManifestOptions:
    """The values of the manifest options."""

    paths: tuple[str, ...]
    filenames: tuple[str, ...]
    exclude: tuple[str, ...]
    allow_empty: bool = False
    strict: bool = False

    @property
    def names(self) -> tuple[str, ...]:
        """The files and directories, whether they were passed as arguments or with -f."""
        return (*self.paths, *self.filenames)

    def read(
        self,
        *,
        lines: bool,
        output: Output,
        validate: FieldValidation = FieldValidation.WARN,
        has_sources: bool = False,
        baseline: str | None = None,
        output_file: str | None = None,
        must_render: bool = False,
    ) -> Scan:
        """Read and render the manifests, with a progress bar. See `ReadOptions` and `Scan`."""
        options = ReadOptions(
            strict=self.strict, validate=validate, lines=lines, has_sources=has_sources
        )
        settings = read_settings()
        settings_files = [baseline] if baseline else []
        if settings != CLIDefaults():
            settings_files.append(SETTINGS_FILE)
        inventory = Inventory((*settings.exclude, *self.exclude), settings.charts, output_file)
        scan = Scan(options, inventory, output.verbose, settings_files, must_render)
        track = partial(progress, label="Reading manifests", waits=False)
        scan.read(self.names, allow_empty=self.allow_empty, track=track)
        require_used(scan.paths, scan.plain, config_files())
        with exit_on_signals(), closing(scan.render()) as targets:
            for _ in progress(targets, "Rendering", scan.render_count, immediately=True):
                pass
        return scan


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
    },
)
