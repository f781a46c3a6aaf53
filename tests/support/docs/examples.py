"""The files in examples/, and the memqos command lines in them."""

import re
import shlex
from pathlib import Path
from typing import Any

import yaml

from memqos_cli.main import cli
from tests.support.paths import ROOT


EXAMPLES = ROOT / "examples"
#: The result of each command in demo.sh.
DEMO_VERDICTS = ["FAIL", "FAIL", "FAIL", "FAIL", "OK", "FAIL", "OK", "OK", "OK", "OK"]
KUBERNETES = EXAMPLES / "kubernetes"
SYSTEMD = EXAMPLES / "systemd"

_COMMAND = re.compile(
    r"\s*(?:# |\$ |show \d \d |ExecStart(?:Pre)?=-?)?(?:/usr/local/bin/)?"
    r"memqos ([a-z]+-.*?)(?: > .*| \\)?$"
)


def documents(path: Path) -> list[Any]:
    """Read the documents of a YAML file."""
    return [item for item in yaml.safe_load_all(path.read_text(encoding="utf-8")) if item]


def commands(text: str) -> list[list[str]]:
    """Find the lines that run memqos, and split each into its arguments."""
    matches = (_COMMAND.match(line) for line in text.splitlines())
    return [shlex.split(match[1], comments=True) for match in matches if match]


def check_command(arguments: list[str]) -> None:
    """Parse a memqos command line without running it.

    Raises:
        click.UsageError: the command line is invalid.
    """
    group = cli.make_context("memqos", list(arguments))
    name, command, rest = cli.resolve_command(group, arguments)
    assert command is not None, name
    command.make_context(name, rest, parent=group)


#: The configuration that the checkpoint of the example node "drifted" was written with.
STATIC_CONFIG = """\
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
memoryManagerPolicy: Static
systemReserved: {memory: 200Mi}
reservedMemory:
- {numaNode: 0, limits: {memory: 150Mi}}
- {numaNode: 1, limits: {memory: 150Mi}}
"""
