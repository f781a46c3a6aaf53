"""Options that say which cgroups the OOM commands look at, and which of them are spared."""

from __future__ import annotations

import re
from collections.abc import Callable
from functools import partial
from typing import Any

import click
from attrs import asdict, evolve, frozen

from memqos.adapters.fs.files import read_input
from memqos.adapters.oom.reader import read_preferences
from memqos.errors import InputError
from memqos.oom import (
    LAYOUTS,
    ConfigError,
    Guards,
    OOMConfig,
    UnsupportedExpressionError,
    detect_layout,
    parse_config,
)
from memqos.versions import DEFAULT_TALOS, parse_talos_version
from memqos_cli.exit_codes import NO, NO_ANSWER
from memqos_cli.options.common import (
    Command,
    duration_option,
    file_option,
    option_group,
    size_option,
)
from memqos_cli.output import document
from memqos_cli.output.terminal import note, printable, write


# A pod's UID, or enough of its beginning to mean one pod: what names any pod would protect all.
_UID = re.compile(r"[0-9a-f][0-9a-f-]{7,35}")


@frozen(kw_only=True)
class GuardOptions:
    """What holds candidates back, which Talos lacks.

    Attributes:
        preferences: name of the file, None without one.
        guards: the rest.
    """

    preferences: str | None
    guards: Guards

    def read(self) -> Guards:
        """Read the preferences, too.

        Raises:
            HostIOError: they cannot be read.
            InputError: a line is malformed.
        """
        return evolve(self.guards, preferences=read_preferences(self.preferences))


def _guarding(preferences: str | None, **guards: Any) -> GuardOptions:
    return GuardOptions(preferences=preferences, guards=Guards(**guards))


def _uids(_ctx: Any, _param: Any, values: tuple[str, ...]) -> tuple[str, ...]:
    found = tuple(value.replace("_", "-") for value in values)  # systemd's spelling
    for value, uid in zip(values, found):
        if not _UID.fullmatch(uid):
            raise click.BadParameter(
                f"{value!r} is not a pod's UID, or at least its first 8 characters"
            )
    return found


_GUARDS = {
    "skip_unpopulated": click.option(
        "--skip-unpopulated", is_flag=True, help="Skip cgroups without processes."
    ),
    "skip_unknown_limit": click.option(
        "--skip-unknown-limit",
        is_flag=True,
        help="Skip cgroups whose memory.max is unreadable.",
    ),
    "protected": click.option(
        "--protect-uid",
        "protected",
        multiple=True,
        metavar="UID",
        callback=_uids,
        help="Never kill this pod; repeatable.",
    ),
    "preferences": file_option(
        "--preferences",
        help="Lines of 'UID prefer|avoid|never': pods to kill first, last or never.",
    ),
}
_AVAILABLE = size_option(
    "--unless-available",
    "available_bytes",
    help_text="Do not kill while MemAvailable is at least this.",
)
#: A command takes `guarding`, a `GuardOptions`.
guard_options = option_group("guarding", _guarding, _GUARDS)
#: The same, where it is known how much memory is available.
timed_guard_options = option_group(
    "guarding", _guarding, {**_GUARDS, "available_bytes": _AVAILABLE}
)
xattrs_option = click.option(
    "--xattrs",
    is_flag=True,
    help="Honour the extended attributes of cgroups for systemd-oomd (user.oomd_omit, "
    "user.oomd_avoid) and oomd (trusted.oomd_prefer, trusted.oomd_avoid).",
)


def _cgroups(_ctx: Any, _param: Any, values: tuple[str, ...]) -> tuple[str, ...]:
    found = tuple(value.removeprefix("/sys/fs/cgroup").strip("/") for value in values)
    if "" in found:
        raise click.BadParameter("the root is the cgroup of everything")
    return found


#: A command takes `detect`, which tells from a tree's directories which are whose.
layout_options = option_group(
    "detect",
    partial(partial, detect_layout),
    {
        "name": click.option(
            "--layout",
            "name",
            type=click.Choice(["auto", *LAYOUTS]),
            default="auto",
            show_default=True,
            help="How the node names its cgroups.",
        ),
        "runtime": click.option(
            "--runtime-cgroup",
            "runtime",
            multiple=True,
            metavar="PATH",
            callback=_cgroups,
            help="A cgroup of kubelet or the container runtime, instead of those that are "
            "detected; repeatable.",
        ),
        "system": click.option(
            "--system-cgroup",
            "system",
            multiple=True,
            metavar="PATH",
            callback=_cgroups,
            help="A cgroup of system services, instead of those that are detected; repeatable.",
        ),
    },
)


@frozen(kw_only=True)
class Policy:
    """What was asked for; see `parse_config` for all but the first.

    Attributes:
        config: name of the file with the OOMConfig, None for Talos' defaults.
    """

    config: str | None = None
    patches: tuple[str, ...] = ()
    talos: str | None = None
    trigger: str | None = None
    ranking: str | None = None
    strict: bool | None = None
    interval_ns: int | None = None
    swap: bool = False

    def read(self) -> OOMConfig:
        """Read the configuration.

        Raises:
            HostIOError: a file cannot be read.
            ConfigError: Talos would refuse it.
            InputError: there is no OOMConfig in it.
        """
        given = asdict(self)
        del given["config"]
        # As talosctl takes them: @FILE, or the patch itself.
        given["patches"] = [
            patch if patch[:1] in "{[" or "\n" in patch else read_input(patch.removeprefix("@"))
            for patch in self.patches
        ]
        try:
            return parse_config(None if self.config is None else read_input(self.config), **given)
        except ConfigError:
            raise
        except InputError as error:
            raise error.locate(source=self.config) from None

    def require(self) -> OOMConfig:
        """Read the configuration, and say what was assumed; exit if there is a problem."""
        try:
            config = self.read()
        except (ConfigError, UnsupportedExpressionError) as error:
            for problem in error.problems:
                click.echo(f"memqos: {printable(str(problem))}", err=True)
                if isinstance(error, UnsupportedExpressionError):
                    click.echo(problem.excerpt, err=True)
            output = click.get_current_context().params.get("output", "text")
            if output != "text":
                write(document.render("OOMConfigCheck", config_fields(error), output))
            raise click.exceptions.Exit(
                NO if isinstance(error, ConfigError) else NO_ANSWER
            ) from None
        for text in config.notes:
            note(text if self.config is None else f"{self.config}: {text}")
        return config


def config_fields(result: OOMConfig | ConfigError | UnsupportedExpressionError) -> dict[str, Any]:
    """Return the fields of an OOMConfigCheck document, without the lint warnings."""
    fields: dict[str, Any] = {
        "valid": None,
        "errors": [],
        "unsupported": [],
        "effective": None,
        "warnings": [],
        "notes": [],
    }
    if isinstance(result, OOMConfig):
        effective = {
            "triggerExpression": result.trigger.text,
            "cgroupRankingExpression": result.ranking.text,
            "strictCgroupClassOrdering": result.strict,
            "sampleIntervalNanoseconds": result.interval_ns,
        }
        return {**fields, "valid": True, "effective": effective, "notes": result.notes}
    problems = [document.pick(problem, "field message line column") for problem in result.problems]
    if isinstance(result, ConfigError):
        return {**fields, "valid": False, "errors": problems}
    return {**fields, "unsupported": problems}


def _talos(_ctx: Any, _param: Any, value: str | None) -> str | None:
    if value is not None:
        try:
            parse_talos_version(value)
        except InputError as error:
            raise click.BadParameter(error.message) from None
    return value


_OPTIONS: dict[str, Callable[[Any], Any]] = {
    "config": file_option(
        "--config",
        help="OOMConfig, alone, in a machine configuration or as talosctl prints it.  "
        "[default: Talos' defaults]",
    ),
    "patches": file_option(
        "--config-patch",
        "patches",
        multiple=True,
        help="An OOMConfig patch, as a file or as text. As on Talos, an expression that it omits "
        "is reset to the default.  Repeatable.",
    ),
    "talos": click.option(
        "--talos-version",
        "talos",
        metavar="1.NN",
        callback=_talos,
        help=f"The Talos version to follow, 1.12 or later.  [default: {DEFAULT_TALOS}]",
    ),
    "trigger": click.option(
        "--trigger", metavar="EXPR", help="Use this instead of triggerExpression."
    ),
    "ranking": click.option(
        "--ranking", metavar="EXPR", help="Use this instead of cgroupRankingExpression."
    ),
    "strict": click.option(
        "--strict-class-order/--no-strict-class-order",
        "strict",
        default=None,
        help="Use this instead of strictCgroupClassOrdering.",
    ),
    "interval_ns": duration_option(
        "--interval",
        "interval_ns",
        help_text="Use this instead of sampleInterval; derivatives are divided by it.",
    ),
    "swap": click.option(
        "--swap-variables",
        "swap",
        is_flag=True,
        help="Add variables that Talos lacks: qos_memory_swap_current, "
        "d_qos_memory_swap_current, swap_total and swap_free in the trigger, "
        "memory_swap_current in the ranking. A node without swap has a swap_free of 0: "
        "test swap_total > 0u, too.",
    ),
}


def policy_options(*names: str) -> Callable[[Command], Command]:
    """Add the options with these names, which are fields of `Policy`; a command takes `policy`."""
    return option_group("policy", Policy, {name: _OPTIONS[name] for name in names})
