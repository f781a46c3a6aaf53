"""Pass every input format to every file option, and compare with the table in docs/inputs.md."""

from itertools import chain
from pathlib import Path

import pytest

from tests.support.commands.program import memqos
from tests.support.inputs.input_formats import INPUTS, documented_formats


MACHINE_OPTIONS = ("--machine-info", "{machine}", "--iomem", "{iomem}")
STATE = ("validate-checkpoint", "{state}")
OPTIONS = {
    "`validate-checkpoint FILE`": ("validate-checkpoint", "{}", *MACHINE_OPTIONS),
    "`--kubelet-config`": (*STATE, *MACHINE_OPTIONS, "--kubelet-config", "{}"),
    "`--machine-info`": (*STATE, "--iomem", "{iomem}", "--machine-info", "{}"),
    "`--iomem`": (*STATE, "--machine-info", "{machine}", "--iomem", "{}"),
    "`plan-cgroups -f`": ("plan-cgroups", "--capacity", "memory=16Gi", "--quiet", "-f", "{}"),
    "`--node-file`": ("plan-cgroups", "-f", "{pods}", "--allow-empty", "--node-file", "{}"),
    "`--peaks`": ("plan-cgroups", "-f", "{pods}", "--allow-empty", "--peaks", "{}"),
    "`check-oom-config`": ("check-oom-config", "{}"),
    "`replay-oom`": ("replay-oom", "{}"),
    "`explain-oom`": ("explain-oom", "{}"),
}


def try_input(name: str, option: str, directory: Path) -> str:
    """Pass an input to an option, and return "read" or "refused"."""
    for file, known in (
        ("state", "checkpoint"),
        ("machine", "cAdvisor's MachineInfo"),
        ("iomem", "/proc/iomem"),
        ("pods", "PodList"),
        ("given", name),
    ):
        (directory / file).write_text(INPUTS[known], encoding="utf-8")
    paths = {file: str(directory / file) for file in ("state", "machine", "iomem", "pods")}
    command = [part.format(directory / "given", **paths) for part in OPTIONS[option]]
    result = memqos(*command)
    assert "internal error" not in result.err
    if result.code == 3:
        is_error = (result.out, result.err.count("\n")) == ("", 1)
        assert is_error or result.out.startswith("UNKNOWN"), result
        return "refused"
    assert result.code in (0, 1), result
    return "read"


def test_documented_table_lists_every_option_and_format() -> None:
    assert set(documented_formats()) == {*OPTIONS, "`--root`"}
    assert set(INPUTS) - set(chain.from_iterable(documented_formats().values())) == {
        "user data of a cloud"
    }


@pytest.mark.sweep(keep=17)
@pytest.mark.parametrize("option", OPTIONS)
@pytest.mark.parametrize("name", INPUTS)
def test_input_is_accepted_only_where_documented(name: str, option: str, tmp_path: Path) -> None:
    assert try_input(name, option, tmp_path) == (
        "read" if name in documented_formats()[option] else "refused"
    )
