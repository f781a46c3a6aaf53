"""Option defaults from ``.memqos.yaml`` and ``MEMQOS_*`` environment variables.

Precedence, from highest to lowest: command line, environment, file, built-in default. The
codes in ``fail-on`` are the exception, because those of all three sources count.
"""

from __future__ import annotations

import os
import stat
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Any

import click
from attrs import field, frozen
from click.core import ParameterSource

from memqos.adapters.fs.files import files_below, read_input
from memqos.adapters.fs.spelling import respell
from memqos.base.wording import did_you_mean
from memqos.errors import InputError, MemqosError
from memqos.formats import fields
from memqos.reporting.rules import LEVELS
from memqos_cli.options.source import find_source
from memqos_cli.output.help import GroupedCommand
from memqos_cli.output.terminal import note


SETTINGS_FILE = ".memqos.yaml"

#: The options that accept a default. None of them can make a command change a node.
PRESETS = (
    "baseline",
    "capacity",
    "cgroup-driver",
    "config",
    "fail-on",
    "kernel",
    "kubelet-config",
    "kubelet-version",
    "node-file",
    "output",
    "page-size",
    "source-dir",
    "talos-version",
)
_LIST_PRESETS = ("fail-on", "kubelet-config")
_PATH_PRESETS = ("baseline", "config", "kubelet-config", "node-file", "source-dir")
_PLUGIN_PRESETS = ("config", "output", "source-dir", "talos-version")

# The keys in click's `Context.meta` that `apply_settings` sets.
_ISOLATED = "memqos.isolated"
_SETTINGS = "memqos.settings"
_SETTINGS_ERROR = "memqos.settings_error"


@frozen
class CLIDefaults:
    """The contents of the settings file.

    Attributes:
        options: The values of options, by name.
        ignore: The unparsed ignore rules.
        exclude: The patterns of files and directories to skip.
        charts: For a chart's directory, the values files of each way to render it.
    """

    options: Mapping[str, object] = field(factory=dict)
    ignore: object = None
    exclude: tuple[str, ...] = ()
    charts: Mapping[str, Sequence[tuple[str, ...]]] = field(factory=dict)


class SettingsCommand(GroupedCommand):
    """A command whose options can get their defaults from `apply_settings`.

    Attributes:
        reads_settings: False if a stray file or environment variable must not set its options,
            because it changes or diagnoses a node, or decides whether kubelet starts.
    """

    def __init__(self, *arguments: Any, reads_settings: bool = True, **attributes: Any) -> None:
        super().__init__(*arguments, **attributes)
        self.reads_settings = reads_settings

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Parse the options, and name the settings that were used, even if one is invalid."""
        try:
            return super().parse_args(ctx, args)
        finally:
            if settings := ctx.meta.get(_SETTINGS):
                _note_settings(ctx, settings)

    def invoke(self, ctx: click.Context) -> Any:
        """Run the command."""
        with self.reporting_errors(ctx):
            return super().invoke(ctx)

    @contextmanager
    def reporting_errors(self, ctx: click.Context) -> Iterator[None]:
        """Run a block that reads the command's input, unless the settings file is unusable.

        The file is unusable if it could not be read, or if a path in it leaves the repository.
        Subclasses extend this method to reword and report the errors of the block.
        """
        if error := ctx.meta.get(_SETTINGS_ERROR):
            raise error
        for name, option in _applied_presets(ctx):
            # A pull request can edit the file, but paths from the environment are trusted.
            if name in _PATH_PRESETS and not os.environ.get(_variable(name)):
                value = ctx.params[str(option.name)]
                _require_in_repository(name, value if option.multiple else [value])
        yield


def apply_settings(ctx: click.Context, _param: click.Parameter, is_isolated: bool) -> None:
    """Set the defaults of the other options. This is the eager callback of --isolated."""
    ctx.meta[_ISOLATED] = is_isolated
    reads_settings = isinstance(ctx.command, SettingsCommand) and ctx.command.reads_settings
    if is_isolated or ctx.resilient_parsing or not reads_settings:
        return
    try:
        settings = read_settings()
    except MemqosError as error:
        ctx.meta[_SETTINGS_ERROR] = error  # Its report needs -o, which is not parsed yet.
        settings = CLIDefaults()
    ctx.meta[_SETTINGS] = settings
    ctx.default_map = {
        str(option.name): value
        for name, option in _preset_options(ctx).items()
        if (value := _default(name, option, settings)) is not None
    }


def _preset_options(ctx: click.Context) -> dict[str, click.Option]:
    """Return the command's options that accept a default, by the name of their setting."""
    # The plugin reads the real node, which settings meant for CI must not override.
    presets = set(PRESETS if find_source(ctx).has_files else _PLUGIN_PRESETS)
    # The capacity in the settings describes a node to plan for. An audit reads a real node, and
    # would reject a capacity that disagrees with it.
    if ctx.info_name == "audit-cgroups":
        presets.discard("capacity")
    return {
        name: param
        for param in ctx.command.params
        if isinstance(param, click.Option)
        and (name := param.opts[-1].removeprefix("--")) in presets
    }


def _applied_presets(ctx: click.Context) -> Iterator[tuple[str, click.Option]]:
    """Yield the `_preset_options` that got their values from the file or the environment."""
    for name, option in _preset_options(ctx).items():
        is_default = ctx.get_parameter_source(str(option.name)) is ParameterSource.DEFAULT_MAP
        if is_default or (name == "fail-on" and _has_preset_selector(ctx)):
            yield name, option


def _has_preset_selector(ctx: click.Context) -> bool:
    preset = (ctx.default_map or {}).get("fail_on", ())
    return not set(preset).isdisjoint(ctx.params.get("fail_on", ()))


def add_preset_selectors(
    ctx: click.Context, option: click.Parameter, selectors: tuple[str, ...]
) -> tuple[str, ...]:
    """Join --fail-on with its setting. This is the callback of that option."""
    if ctx.get_parameter_source("fail_on") is not ParameterSource.COMMANDLINE:
        return selectors
    preset = option.type_cast_value(ctx, (ctx.default_map or {}).get("fail_on", ()))
    return _join_selectors(preset, selectors)


def _join_selectors(earlier: Iterable[str], later: Sequence[str]) -> tuple[str, ...]:
    """Add codes, and replace a severity.

    Asking for one more failure must not remove another, but a job must be able to ask for errors
    alone in a repository that fails on warnings.
    """
    if any(selector in LEVELS for selector in later):
        earlier = [selector for selector in earlier if selector not in LEVELS]
    return tuple(dict.fromkeys((*earlier, *later)))


def _require_in_repository(name: str, paths: Iterable[str]) -> None:
    """Raise InputError if a path from the settings file leaves the repository or is in .git.

    A pull request could point a setting at a secret file on the CI runner. Parse errors quote a
    file's keys, so parts of that file would appear in the job's log.
    """
    from memqos.adapters.repository import boundary  # noqa: PLC0415  # slow to import
    from memqos.kubelet.sources.settings.overrides import DROP_IN_SUFFIX  # noqa: PLC0415  # slow to import

    for path in paths:
        if boundary.leaves_work_tree(path):
            raise InputError(
                f"{name} must stay in the repository and outside .git, but {path!r} does not; "
                f"if you trust that path, pass it with --{name} instead",
                source=SETTINGS_FILE,
            )
        if name == "kubelet-config" and os.path.isdir(path):
            _require_in_repository(name, files_below(path, (DROP_IN_SUFFIX,)))


def _variable(name: str) -> str:
    return f"MEMQOS_{name.upper().replace('-', '_')}"


def _default(name: str, option: click.Option, settings: CLIDefaults) -> object:
    text, value = os.environ.get(_variable(name)), settings.options.get(name)
    if not option.multiple or (not text and value is None):
        return text or value
    from_environment = option.type.split_envvar_value(text) if text else []
    from_file = [value] if isinstance(value, str) else value or []
    if name == "fail-on":
        return _join_selectors(_own_codes(from_file, option), from_environment)
    return from_environment or from_file


def _note_settings(ctx: click.Context, settings: CLIDefaults) -> None:
    from_file = []
    for name, _ in _applied_presets(ctx):
        if os.environ.get(_variable(name)):
            note(f"environment variable {_variable(name)} sets {name}", always=True)
            if name != "fail-on":  # Only this setting also keeps its value from the file.
                continue
        if name in settings.options:
            from_file.append(name)
    if any(param.name == "exclude" for param in ctx.command.params):
        from_file += (key for key in ("charts", "exclude") if getattr(settings, key))
    if from_file:
        note(f"{SETTINGS_FILE} sets {', '.join(from_file)}", always=True)


def _own_codes(selectors: Any, option: click.Option) -> list[str]:
    """Drop the codes that only other commands report, because all commands share the setting."""
    from memqos.reporting.rules.catalog import RULES  # noqa: PLC0415  # slow to import

    choices = getattr(option.type, "choices", ())
    return [name for name in selectors if name in choices or name not in RULES]


def read_settings() -> CLIDefaults:
    """Read ``.memqos.yaml`` from the working directory, if it exists and --isolated is not set.

    Raises:
        HostIOError: The file cannot be read.
        InputError: The file is invalid, links to a file outside the repository, or another user
            could have planted it.
    """
    if click.get_current_context().meta.get(_ISOLATED) or not os.path.lexists(SETTINGS_FILE):
        return CLIDefaults()
    from memqos.adapters.repository import boundary  # noqa: PLC0415  # slow to import
    from memqos.formats.documents import parse_documents  # noqa: PLC0415  # slow to import

    # A pull request could link this name to a secret file, whose keys an error would then print.
    if os.path.islink(SETTINGS_FILE):
        boundary.require_inside(SETTINGS_FILE, boundary.repository_root("."))
    is_world_writable = os.stat(".").st_mode & stat.S_IWOTH
    if is_world_writable and os.stat(SETTINGS_FILE).st_uid not in (0, os.geteuid()):
        raise InputError(
            "the file is owned by another user, and its directory is world-writable; remove "
            "the file",
            source=SETTINGS_FILE,
        )
    documents = parse_documents(read_input(SETTINGS_FILE), SETTINGS_FILE)
    if not documents:
        return CLIDefaults()
    if len(documents) > 1:
        raise InputError("the file has several documents; expected one", source=SETTINGS_FILE)
    try:
        body = dict(fields.mapping(documents[0].data, "$"))
        ignore = body.pop("ignore", None)
        exclude = _parse_paths(body.pop("exclude", None), "$.exclude")
        charts = _parse_charts(body.pop("charts", None))
        options = {name: _parse_value(name, value) for name, value in body.items()}
        return CLIDefaults(options, ignore, exclude, charts)
    except InputError as error:
        line = documents[0].locate(error.path or "$")
        raise error.locate(source=SETTINGS_FILE, line=line) from None


def _parse_paths(value: object, path: str) -> tuple[str, ...]:
    paths = (value,) if isinstance(value, str) else tuple(fields.strings(value, path))
    if "\0" in "".join(paths):
        raise InputError("values must not contain NUL characters", path=path)
    return paths


def _parse_charts(value: object) -> dict[str, list[tuple[str, ...]]]:
    charts: dict[str, list[tuple[str, ...]]] = {}
    for index, item in enumerate(fields.items(value, "$.charts")):
        path = f"$.charts[{index}]"
        entry = fields.mapping(item, path)
        if entry.keys() - {"values"} != {"path"}:
            raise InputError("expected the keys path and values", path=path)
        directory = os.path.normpath(fields.string(entry["path"], f"{path}.path"))
        if not os.path.isfile(os.path.join(directory, "Chart.yaml")):
            raise InputError(f"{directory!r} has no Chart.yaml", path=f"{path}.path")
        values = _parse_paths(entry.get("values"), f"{path}.values")
        charts.setdefault(directory, []).append(tuple(map(respell, values)))
    return charts


def _parse_value(name: str, value: object) -> object:
    path = fields.member("$", name)
    if name not in PRESETS:
        valid_names = ("charts", "exclude", "ignore", *PRESETS)
        hint = did_you_mean(name, valid_names) or f"valid settings are {', '.join(valid_names)}"
        raise InputError(f"{name!r} is not a setting; {hint}", path=path)
    if isinstance(value, float):  # YAML parses 1.30 as 1.3
        raise InputError("expected a string, got a number; quote the value", path=path)
    if isinstance(value, list) and name in _LIST_PRESETS:
        text: str | list[str] = list(fields.strings(value, path))
    else:
        text = str(value) if isinstance(value, int) else fields.string(value, path)
    if "\0" in "".join(text):
        raise InputError("values must not contain NUL characters", path=path)
    return text
