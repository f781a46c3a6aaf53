"""Option defaults from ``.memqos.yaml`` and ``MEMQOS_*`` environment variables.

Precedence, from highest to lowest: command line, environment, file, built-in default. The
codes in ``fail-on`` are the exception, because those of all three sources count.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import click
from click.core import ParameterSource

from memqos.adapters.repository.settings import (
    PATH_PRESETS,
    PRESETS,
    Settings,
    join_selectors,
    read_settings_file,
    require_in_repository,
)
from memqos.errors import MemqosError
from memqos_cli.options.source import find_source
from memqos_cli.output.help import GroupedCommand
from memqos_cli.output.terminal import note


_PLUGIN_PRESETS = ("config", "output", "source-dir", "talos-version")
# The settings file has no such keys, because a pull request can change it.
_ENVIRONMENT_PRESETS = ("chart-dir",)

# The keys in click's `Context.meta` that `apply_settings` sets.
_ISOLATED = "memqos.isolated"
_SETTINGS = "memqos.settings"
_SETTINGS_ERROR = "memqos.settings_error"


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
            if name in PATH_PRESETS and not os.environ.get(_variable(name)):
                value = ctx.params[str(option.name)]
                require_in_repository(
                    name, value if option.multiple else [value], ctx.meta[_SETTINGS]
                )
        yield


def apply_settings(ctx: click.Context, _param: click.Parameter, isolated: bool) -> None:
    """Set the defaults of the other options. This is the eager callback of --isolated."""
    ctx.meta[_ISOLATED] = isolated
    reads_settings = isinstance(ctx.command, SettingsCommand) and ctx.command.reads_settings
    if isolated or ctx.resilient_parsing or not reads_settings:
        return
    try:
        settings = read_settings()
    except MemqosError as error:
        ctx.meta[_SETTINGS_ERROR] = error  # Its report needs -o, which is not parsed yet.
        settings = Settings()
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
    presets.update(_ENVIRONMENT_PRESETS)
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
    return join_selectors(preset, selectors)


def _variable(name: str) -> str:
    return f"MEMQOS_{name.upper().replace('-', '_')}"


def _default(name: str, option: click.Option, settings: Settings) -> object:
    text, value = os.environ.get(_variable(name)), settings.options.get(name)
    if not option.multiple or (not text and value is None):
        return text or value
    from_environment = option.type.split_envvar_value(text) if text else []
    from_file = settings.values(name)
    if name == "fail-on":
        return join_selectors(_own_codes(from_file, option), from_environment)
    return from_environment or from_file


def _note_settings(ctx: click.Context, settings: Settings) -> None:
    from_file = []
    for name, _ in _applied_presets(ctx):
        if os.environ.get(_variable(name)):
            _note_variable(name)
            if name != "fail-on":  # Only this setting also keeps its value from the file.
                continue
        if name in settings.options:
            from_file.append(name)
    if any(param.name == "exclude" for param in ctx.command.params):
        keys = ("api-versions", "charts", "exclude")
        from_file += (key for key in keys if getattr(settings, key.replace("-", "_")))
    if from_file:
        note(f"{settings.file} sets {', '.join(from_file)}", always=True)


def _note_variable(name: str) -> None:
    note(f"environment variable {_variable(name)} sets {name}", always=True)


def _own_codes(selectors: Any, option: click.Option) -> list[str]:
    """Drop the codes that only other commands report, because all commands share the setting."""
    from memqos.reporting.rules.catalog import RULES  # noqa: PLC0415  # slow to import

    choices = getattr(option.type, "choices", ())
    return [name for name in selectors if name in choices or name not in RULES]


def read_settings() -> Settings:
    """Return the result of `read_settings_file`, or no settings with --isolated."""
    return Settings() if is_isolated() else read_settings_file()


def read_preset(name: str) -> str | None:
    """Return the value of a setting for which the command has no option, and say what sets it."""
    if is_isolated():
        return None
    if value := os.environ.get(_variable(name)):
        _note_variable(name)
        return value
    settings = read_settings()
    if name not in settings.options:
        return None
    note(f"{settings.file} sets {name}", always=True)
    return str(settings.options[name])


def is_isolated() -> bool:
    """Return whether --isolated is set."""
    return bool(click.get_current_context().meta.get(_ISOLATED))
