"""Settings that are the same in each call: of ``.memqos.yaml``, and ``MEMQOS_…`` variables.

The command line goes before a variable, a variable before the file, the file before a default.
"""

from __future__ import annotations

import os
import stat
from collections.abc import Mapping, Sequence
from typing import NamedTuple

import click

from memqos._util import did_you_mean
from memqos.adapters.fs.files import read_input
from memqos.errors import InputError
from memqos.formats import fields
from memqos_cli.output.terminal import note


SETTINGS_FILE = ".memqos.yaml"

#: The options that can be set, by name: they describe a node, or how to answer.
PRESETS = (
    "capacity",
    "cgroup-driver",
    "config",
    "kernel",
    "kubelet-config",
    "kubelet-version",
    "node-file",
    "output",
    "page-size",
    "source-dir",
    "talos-version",
)


class Settings(NamedTuple):
    """What the file says: options with their values, and the findings to ignore, as written."""

    options: Mapping[str, object] = {}
    ignore: object = None


def apply_settings(
    context: click.Context, name: str, command: click.Command, arguments: Sequence[str]
) -> None:
    """Set option defaults from the environment and the file, and name those that take effect."""
    file_options = read_settings().options
    probe = click.Context(command, parent=context, resilient_parsing=True)
    _, _, on_command_line = command.make_parser(probe).parse_args(list(arguments))
    defaults: dict[str, object] = {}
    from_file = []
    for param in command.params:
        option = param.opts[-1].removeprefix("--")
        if not isinstance(param, click.Option) or option not in PRESETS:
            continue
        param.envvar = f"MEMQOS_{option.upper().replace('-', '_')}"
        if param in on_command_line:
            continue
        if os.environ.get(param.envvar):  # click ignores an empty variable
            note(f"environment variable {param.envvar} sets {option}", always=True)
        elif option in file_options:
            value = file_options[option]
            needs_list = param.multiple and not isinstance(value, list)
            defaults[str(param.name)] = [value] if needs_list else value
            from_file.append(option)
    context.default_map = {name: defaults}
    if from_file:
        note(f"{SETTINGS_FILE} sets {', '.join(from_file)}", always=True)


def read_settings() -> Settings:
    """Read the file of the working directory, if there is one.

    Raises:
        HostIOError: it cannot be read.
        InputError: it has a key or a value that it cannot have, or anybody can have put it there.
    """
    if not os.path.lexists(SETTINGS_FILE):
        return Settings()
    from memqos.formats.documents import parse_documents

    is_open = os.stat(".").st_mode & stat.S_IWOTH
    if is_open and os.stat(SETTINGS_FILE).st_uid not in (0, os.geteuid()):
        raise InputError(
            "belongs to somebody else, in a directory that everybody can write to",
            source=SETTINGS_FILE,
        )
    documents = parse_documents(read_input(SETTINGS_FILE), SETTINGS_FILE)
    if not documents:
        return Settings()
    if len(documents) > 1:
        raise InputError("has several documents; expected one", source=SETTINGS_FILE)
    try:
        body = dict(fields.mapping(documents[0].data, "$"))
        ignore = body.pop("ignore", None)
        return Settings({name: _value(name, value) for name, value in body.items()}, ignore)
    except InputError as error:
        line = documents[0].locate(error.path or "$")
        raise error.locate(source=SETTINGS_FILE, line=line) from None


def _value(name: str, value: object) -> object:
    path = fields.member("$", name)
    if name not in PRESETS:
        every = ("ignore", *PRESETS)
        hint = did_you_mean(name, every) or f"the settings are {', '.join(every)}"
        raise InputError(f"{name!r} is not a setting; {hint}", path=path)
    if isinstance(value, float):  # 1.30 would be 1.3
        raise InputError("a number; write it in quotes", path=path)
    if isinstance(value, list):
        text: str | list[str] = list(fields.strings(value, path))
    else:
        text = str(value) if isinstance(value, int) else fields.string(value, path)
    if "\0" in "".join(text):
        raise InputError("a value cannot have a NUL", path=path)
    return text
