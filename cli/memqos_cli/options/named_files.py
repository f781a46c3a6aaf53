"""Find the files that the command line names, whichever command is running.

Commands store the same kind of file under different Python names, so code that serves all of
them mostly identifies a *parameter*, which is an option or an argument, by its name in the help.
"""

from __future__ import annotations

import re
from collections.abc import Iterable

import click

from memqos_cli.options.common import passed_parameters


#: The `help_names` of the parameters that name a file to write.
_OUTPUT_PARAMETERS = (
    "TARGET",
    "--actions",
    "--plot",
    "--record",
    "--textfile",
    "--write-baseline",
)
#: The Python names of the parameters that name a configuration.
_CONFIG_PARAMETERS = ("kubelet_config", "config", "patches", "diff")


def config_files() -> list[str]:
    """Return the files that the current command reads as a kubelet or OOM configuration."""
    values = click.get_current_context().params
    return [name for key in _CONFIG_PARAMETERS for name in string_values(values.get(key))]


def passed_paths(ctx: click.Context) -> list[str]:
    """Return the input files and directories that are on the command line."""
    paths = []
    for param in passed_parameters(ctx):
        if isinstance(param.type, click.Path) and not is_output(param):
            paths += string_values(ctx.params[str(param.name)])
    return paths


def is_output(param: click.Parameter) -> bool:
    """Return whether a parameter names a file that the command writes."""
    return has_name(param, _OUTPUT_PARAMETERS)


def has_name(param: click.Parameter, names: Iterable[str]) -> bool:
    """Return whether the help calls a parameter by any of `names`."""
    return not help_names(param).isdisjoint(names)


def help_names(param: click.Parameter) -> set[str]:
    """Return the names of a parameter in the help, such as ``-f`` and ``--filename``."""
    if isinstance(param, click.Option):
        return set(param.opts)
    # The argument "paths", shown as "[PATH... | BEFORE AFTER]", has all four words as its names.
    return set(re.findall("[A-Z]+", f"{param.metavar or ''} {str(param.name).upper()}"))


def string_values(value: object) -> list[str]:
    """Return the strings in the value of a parameter, whether or not it can be repeated."""
    values = value if isinstance(value, (list, tuple)) else [value]
    return [item for item in values if isinstance(item, str)]
