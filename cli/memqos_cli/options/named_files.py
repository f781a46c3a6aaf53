"""Find the files that the command line names."""

from __future__ import annotations

import re

import click

from memqos_cli.options.common import passed_parameters


#: These name a file to write.
OUTPUT_PARAMETERS = ("TARGET", "--actions", "--plot", "--record", "--textfile", "--write-baseline")
_CONFIG_PARAMETERS = ("kubelet_config", "config", "patches", "diff")


def config_files() -> list[str]:
    """Return the files that the current command reads as a kubelet or OOM configuration."""
    values = click.get_current_context().params
    return [name for key in _CONFIG_PARAMETERS for name in string_values(values.get(key))]


def passed_paths(ctx: click.Context) -> list[str]:
    """Return the input files and directories that are on the command line."""
    params = (param for param in passed_parameters(ctx) if isinstance(param.type, click.Path))
    inputs = (param for param in params if help_names(param).isdisjoint(OUTPUT_PARAMETERS))
    return [name for param in inputs for name in string_values(ctx.params[str(param.name)])]


def help_names(param: click.Parameter) -> set[str]:
    """Return the names of a parameter in the help, such as ``-f`` and ``--filename``."""
    if isinstance(param, click.Option):
        return set(param.opts)
    return set(re.findall("[A-Z]+", f"{param.metavar or ''} {str(param.name).upper()}"))


def string_values(value: object) -> list[str]:
    """Return the strings in the value of a parameter, whether or not it can be repeated."""
    values = value if isinstance(value, (list, tuple)) else [value]
    return [item for item in values if isinstance(item, str)]
