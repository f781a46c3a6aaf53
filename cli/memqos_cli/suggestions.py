"""Add what the user most likely meant to the message of a usage error."""

from __future__ import annotations

import os
import re
from itertools import pairwise

import click

from memqos.base.wording import did_you_mean, format_names, nearest
from memqos_cli.main import COMMANDS, TYPO_SIMILARITY, cli
from memqos_cli.options.common import argument_hint
from memqos_cli.options.plugin import COMMAND_INPUTS, PLUGIN_OPTIONS, long_name
from memqos_cli.options.wrong_files import suggest_command


_LISTED_COMMANDS = 3


def usage_text(error: click.UsageError) -> str:
    """Return the message of a usage error as one line, without a final period."""
    text = " ".join(error.format_message().split())
    if error.ctx and isinstance(error, click.NoSuchOption):
        return _explain_unknown_option(error.option_name, error.ctx)
    if error.ctx and text.startswith("Got unexpected extra argument"):
        extra = text.partition("(")[2].removesuffix(")").split()
        hint = _several_logs_hint(error.ctx, extra) or suggest_command(extra)
        hint = hint or argument_hint(error.ctx)
        return f"{text}. {hint}".removesuffix(". ")
    return _suggest_choice(text).removesuffix(".")


def _several_logs_hint(ctx: click.Context, extra: list[str]) -> str:
    """Say how to pass a second file to a command that takes one LOG. Otherwise, return ""."""
    takes_log = any(param.human_readable_name == "LOG" for param in ctx.command.params)
    if not takes_log or not all(map(os.path.isfile, extra)):
        return ""
    return (
        f"To read several logs, join them, as in 'cat kernel.log kubelet.log | {ctx.command_path} "
        "-'. Pass pods and Events with -f"
    )


def _suggest_choice(message: str) -> str:
    """Replace the list of choices in click's error message with the closest match, if any."""
    head, middle, choices = message.partition(" is not one of ")
    if not middle:
        return message
    value = head.rpartition(": ")[2].strip("'")
    # click lists the choices as in "'text', 'json', 'yaml'."
    hint = did_you_mean(value, re.findall(r"[^', ]+", choices.rstrip(".")))
    return f"{head} is not recognized; {hint}" if hint else message


def _explain_unknown_option(name: str, ctx: click.Context) -> str:
    """Return the error message for the option `name`, with the user's most likely intent."""
    options = _options(ctx.command, ctx)
    if name in ("-k", "--kustomize"):
        return f"-k is not supported; use 'kubectl kustomize DIR | {ctx.command_path} -f -'"
    if name in ("--json", "--yaml") and "-o" in options:
        return f"{name} is not supported; use '-o {name.removeprefix('--')}'"
    if long_name(name) in PLUGIN_OPTIONS and ctx.info_name in COMMAND_INPUTS:
        return f"{name} is an option of 'kubectl memqos {ctx.info_name}'"
    if hint := _suggest_reader(name, ctx):
        return f"No such option {name!r}. {hint}"
    hint = _suggest_spelling(name, options) or _name_other_commands(name, ctx)
    return f"No such option {name!r}; {hint}".removesuffix("; ")


def _suggest_reader(name: str, ctx: click.Context) -> str:
    """Name the command for a file that was passed without a command, or with an unknown -f."""
    words = [word for item in ctx.meta.get("arguments", ()) for word in item.split("=", 1)]
    if ctx.command is cli:
        return suggest_command(words) if COMMANDS.keys().isdisjoint(words) else ""
    if name in ("-f", "--filename"):
        return suggest_command(value for option, value in pairwise(words) if option == name)
    return ""


def _options(command: click.Command, ctx: click.Context) -> list[str]:
    params = (param for param in command.get_params(ctx) if isinstance(param, click.Option))
    return [name for param in params for name in (*param.opts, *param.secondary_opts)]


def _suggest_spelling(name: str, options: list[str]) -> str:
    """Suggest the options that `name` abbreviates, or the one that it misspells."""
    word = name.lstrip("-")
    # --no-write is spelled almost like --write, but asks for the opposite.
    options = [option for option in options if not _is_opposite(word, option.lstrip("-"))]
    longer = [option for option in options if f"-{word}" in option]
    if len(word) > 2 and longer:
        return did_you_mean(word, longer)
    # The dashes that all options start with would make any two short names similar.
    match = nearest(word, (item[2:] for item in options if item[1] == "-"), TYPO_SIMILARITY)
    return f"did you mean --{match}?" if match else ""


def _is_opposite(word: str, option: str) -> bool:
    """Return whether only one of two names is negated, as in no-kill, nokill or dont-kill."""
    if option.startswith("no-"):
        return not word.startswith("no")
    return re.match(f"(no|not|dont|un)-?{option[:3]}", word) is not None


def _name_other_commands(name: str, ctx: click.Context) -> str:
    commands = {other: cli.get_command(ctx, other) for other in COMMANDS}
    owners = [other for other, item in commands.items() if item and name in _options(item, ctx)]
    if not owners:
        return ""
    if ctx.command is cli:
        return "put it after the command"
    return f"it belongs to {format_names(owners, _LISTED_COMMANDS)}"
