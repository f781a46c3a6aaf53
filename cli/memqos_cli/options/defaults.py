"""Option defaults from ``.memqos.yaml`` and ``MEMQOS_*`` environment variables.

Precedence, from highest to lowest: command line, environment, file, built-in default.
"""

from __future__ import annotations

import os
import stat
from collections.abc import Mapping, Sequence
from typing import Any

import click
from attrs import field, frozen

from memqos._util import did_you_mean
from memqos.adapters.fs.files import read_input
from memqos.adapters.repository.boundary import repository_root, require_inside
from memqos.errors import InputError
from memqos.formats import fields
from memqos.rules.catalog import RULES
from memqos_cli.options.common import ISOLATED
from memqos_cli.options.source import find_source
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
_PLUGIN_PRESETS = ("config", "output", "source-dir", "talos-version")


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


def apply_settings(
    context: click.Context, name: str, command: click.Command, arguments: Sequence[str]
) -> None:
    """Apply option defaults from the environment and .memqos.yaml, and print their source."""
    # The plugin reads the real node, which settings meant for CI must not override.
    presets: Sequence[str] = PRESETS if find_source(context).has_files else _PLUGIN_PRESETS
    if name == "audit-cgroups":  # A capacity in the settings is for plans, not for a real node.
        presets = tuple(option for option in presets if option != "capacity")
    probe = click.Context(command, parent=context, resilient_parsing=True)
    _, _, on_command_line = command.make_parser(probe).parse_args(list(arguments))
    is_isolated = any(param.name == "isolated" for param in on_command_line)
    context.meta[ISOLATED] = is_isolated
    with context.scope(cleanup=False):  # The plugin has not entered its context yet.
        settings = read_settings()
    file_options = settings.options
    defaults: dict[str, object] = {}
    from_file = []
    for param in command.params:
        option = param.opts[-1].removeprefix("--")
        if not isinstance(param, click.Option) or option not in presets:
            continue
        param.envvar = f"MEMQOS_{option.upper().replace('-', '_')}"
        if is_isolated or param in on_command_line:
            param.envvar = None
            continue
        if os.environ.get(param.envvar):  # click ignores an empty variable
            note(f"environment variable {param.envvar} sets {option}", always=True)
        elif option in file_options:
            value = file_options[option]
            needs_list = param.multiple and not isinstance(value, list)
            value = [value] if needs_list else value
            defaults[str(param.name)] = _own_codes(value, param) if option == "fail-on" else value
            from_file.append(option)
    if any(param.name == "exclude" for param in command.params):
        from_file += (key for key in ("charts", "exclude") if getattr(settings, key))
    context.default_map = {name: defaults}
    if from_file:
        note(f"{SETTINGS_FILE} sets {', '.join(from_file)}", always=True)


def _own_codes(selectors: Any, option: click.Option) -> list[str]:
    """Drop the codes that only other commands report, because all commands share the setting."""
    choices = getattr(option.type, "choices", ())
    return [name for name in selectors if name in choices or name not in RULES]


def read_settings() -> CLIDefaults:
    """Read ``.memqos.yaml`` from the working directory, if it exists and --isolated is not set.

    Raises:
        HostIOError: The file cannot be read.
        InputError: The file is invalid, links to a file outside the repository, or another user
            could have planted it.
    """
    if click.get_current_context().meta.get(ISOLATED) or not os.path.lexists(SETTINGS_FILE):
        return CLIDefaults()
    from memqos.formats.documents import parse_documents  # noqa: PLC0415  # slow to import

    if os.path.islink(SETTINGS_FILE):  # A pull request can add it, and errors quote its keys.
        require_inside(SETTINGS_FILE, repository_root("."))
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
        charts.setdefault(directory, []).append(
            _parse_paths(entry.get("values"), f"{path}.values")
        )
    return charts


def _parse_value(name: str, value: object) -> object:
    path = fields.member("$", name)
    if name not in PRESETS:
        valid_names = ("charts", "exclude", "ignore", *PRESETS)
        hint = did_you_mean(name, valid_names) or f"valid settings are {', '.join(valid_names)}"
        raise InputError(f"{name!r} is not a setting; {hint}", path=path)
    if isinstance(value, float):  # YAML parses 1.30 as 1.3
        raise InputError("expected a string, got a number; quote the value", path=path)
    if isinstance(value, list):
        text: str | list[str] = list(fields.strings(value, path))
    else:
        text = str(value) if isinstance(value, int) else fields.string(value, path)
    if "\0" in "".join(text):
        raise InputError("values must not contain NUL characters", path=path)
    return text
