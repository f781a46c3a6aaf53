"""The kubectl plugin's own options, and the options that it supplies to a memqos command.

It needs a custom parser, because click would read the last letter of ``-ojson`` as ``-n``.
"""

from __future__ import annotations

import re
from collections import deque
from collections.abc import Collection, Sequence
from typing import Final

import click
from attrs import frozen

from memqos.base.duration import parse_duration
from memqos.errors import InputError


#: The options of ``kubectl options`` that select a cluster and an identity.
CONNECTION_OPTIONS: Final = (
    "--as",
    "--as-group",
    "--as-uid",
    "--cache-dir",
    "--certificate-authority",
    "--client-certificate",
    "--client-key",
    "--cluster",
    "--context",
    "--disable-compression",
    "--insecure-skip-tls-verify",
    "--kubeconfig",
    "--request-timeout",
    "--server",
    "--tls-server-name",
    "--token",
    "--user",
)
SELECTORS: Final = ("--selector", "--field-selector")
NODE_OPTIONS: Final = ("--namespace", "--node", "--image", "--pod-running-timeout")
PLUGIN_OPTIONS: Final = (*CONNECTION_OPTIONS, *SELECTORS, *NODE_OPTIONS, "--all-namespaces")
_FLAGS: Final = ("--all-namespaces", "--disable-compression", "--insecure-skip-tls-verify")
_SHORT_NAMES: Final = {
    "-A": "--all-namespaces",
    "-l": "--selector",
    "-n": "--namespace",
    "-s": "--server",
}
# A short option without a value, and then more, if one of them is the plugin's: -Aojson or -vl.
_COMBINED_OPTIONS: Final = re.compile(r"-(A|[qv](?=[qv]*[Alns]))([A-Za-z].*)")


@frozen(kw_only=True)
class CommandInputs:
    """The names of the options through which the plugin passes cluster data to a command.

    An attribute is None if the plugin does not pass that input to the command.
    """

    pods: str | None = None
    node: str | None = None
    config: str | None = None
    version: str | None = None
    snapshot: str | None = None
    reads_cgroups: bool = False

    @property
    def options(self) -> list[str]:
        """The options that the plugin supplies."""
        return list(filter(None, (self.pods, self.node, self.config, self.version, self.snapshot)))


# The checkpoint commands read the configuration on disk, which applies at kubelet's next start.
COMMAND_INPUTS: Final = {
    "doctor": CommandInputs(
        pods="--filename", version="--kubelet-version", snapshot="--root", reads_cgroups=True
    ),
    "audit-cgroups": CommandInputs(
        pods="--filename",
        node="--node-file",
        config="--kubelet-config",
        snapshot="--root",
        reads_cgroups=True,
    ),
    "derive-tolerance": CommandInputs(snapshot="--root"),
    "list-killable": CommandInputs(pods="--filename"),
    "plan-cgroups": CommandInputs(
        pods="--filename", node="--node-file", config="--kubelet-config"
    ),
    "reserve-memory": CommandInputs(version="--kubelet-version", snapshot="--root"),
    "select-victim": CommandInputs(pods="--filename", snapshot="--root", reads_cgroups=True),
    "validate-checkpoint": CommandInputs(version="--kubelet-version", snapshot="--root"),
}


@frozen
class PluginArguments:
    """A command line of the plugin.

    Attributes:
        options: The long name and the value of each plugin option, in order.
        rest: The command and its own arguments.
    """

    options: tuple[tuple[str, str], ...]
    rest: tuple[str, ...]

    def value(self, name: str) -> str | None:
        """Return the last value of an option, or None."""
        return dict(self.options).get(name)

    def forward(self, names: Collection[str]) -> tuple[str, ...]:
        """Return the given options as ``--name=value`` arguments."""
        return tuple(f"{name}={value}" for name, value in self.options if name in names)

    @property
    def all_namespaces(self) -> bool:
        """Whether -A is in effect."""
        return bool(click.BOOL(self.value("--all-namespaces")))

    @property
    def pod_running_timeout(self) -> float:
        """The startup timeout, in seconds, of the temporary pod that reads the node's files."""
        try:
            return parse_duration(self.value("--pod-running-timeout") or "2m") / 1e9
        except InputError as error:
            raise click.UsageError(f"--pod-running-timeout: {error}") from None


def long_name(option: str) -> str:
    """Return the long name of one of the plugin's options. Other words are unchanged."""
    return _SHORT_NAMES.get(option, option)


def parse_arguments(arguments: Sequence[str]) -> PluginArguments:
    """Extract the plugin's options, in any of the spellings that kubectl accepts.

    Raises:
        click.UsageError: an option has no value, or sets kubectl's log level.
    """
    options = []
    rest = []
    words = deque(arguments)
    while words:
        word = words.popleft()
        if combined := _COMBINED_OPTIONS.fullmatch(word):
            word = f"-{combined[1]}"
            words.appendleft(f"-{combined[2]}")
        if re.fullmatch("-v=?[0-9]+|--v(=.*)?", word):
            raise click.UsageError(
                f"kubectl's log level ({word}) is not supported; for more detail, pass only -v"
            )
        # As in kubectl, "-nshop" means "-n=shop".
        name, equals, value = re.sub("^(-[lns])(?=[^=])", r"\1=", word).partition("=")
        name = long_name(name)
        if name not in PLUGIN_OPTIONS:
            rest.append(re.sub("^(-[fo])=(?=.)", r"\1", word))  # click would keep the "=".
            continue
        if not equals and name in _FLAGS:
            value = "true"
        elif not equals and words:
            value = words.popleft()
        if not value or (value.startswith("-") and name in NODE_OPTIONS):
            raise click.UsageError(f"{name} requires a value")
        if name == "--node":
            value = re.sub("^nodes?/(?=.)", "", value)  # kubectl get -o name prints "node/NAME".
        options.append((name, value))
    return PluginArguments(tuple(options), tuple(rest))
