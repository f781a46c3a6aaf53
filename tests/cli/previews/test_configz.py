"""Follow the hints for what configz cannot show, until they reach the fault that it hides."""

import json
from pathlib import Path

import pytest
import yaml

from tests.support.commands.cases import CASES
from tests.support.commands.program import CommandResult, memqos
from tests.support.commands.reports import skipped


pytestmark = pytest.mark.usefixtures("workstation")

NODES = CASES / "validate-checkpoint" / "configz-does-not-show-the-disk"
CONFIGZ = NODES / "configz.json"
#: It lacks the kubeReserved of `CONFIGZ`, so reservedMemory no longer adds up.
DRAFT = CASES / "validate-checkpoint" / "draft-after-configz-removes-a-setting" / "config.yaml.new"
WITH_DRAFT = ("--kubelet-config", CONFIGZ, "--kubelet-config", DRAFT)


def words(result: CommandResult) -> str:
    return " ".join(result.out.split())


def codes(result: CommandResult) -> set[str]:
    return {finding["code"] for finding in result.json["findings"]}


@pytest.fixture
def edited_configz(tmp_path: Path) -> Path:
    """Return a copy of configz that has the change of `DRAFT`."""
    configz = json.loads(CONFIGZ.read_text())
    del configz["kubeletconfig"]["kubeReserved"]
    copy = tmp_path / "edited.json"
    copy.write_text(json.dumps(configz))
    return copy


@pytest.mark.parametrize("command", ["validate-checkpoint", "doctor"])
def test_check_without_configz_finds_the_fault_on_disk(command: str) -> None:
    check = (command, "--root", NODES / "node")
    screen = words(memqos(*check, "--kubelet-config", CONFIGZ))
    assert "without --kubelet-config, but that result will say nothing about a change" in screen

    result = memqos(*check, "-ojson")

    assert "reserved-memory-invalid" in codes(result)
    assert "files-on-disk" not in skipped(result)


def test_repair_does_not_ask_for_a_second_run_with_other_settings() -> None:
    result = memqos(
        "rebaseline-checkpoint", "--root", NODES / "healthy", "--kubelet-config", CONFIGZ, "-ojson"
    )

    assert result.code == 0
    assert "files-on-disk" not in skipped(result)


@pytest.mark.parametrize(
    "command",
    [
        "validate-checkpoint",
        "plan-cgroups",
        "plan-cgroups --kubelet-version=1.36 --diff-version=1.37",
    ],
)
def test_edited_configz_alone_fails_on_the_removed_setting(
    command: str, edited_configz: Path
) -> None:
    assert "as the only --kubelet-config" in words(memqos(*command.split(), *WITH_DRAFT))

    result = memqos(*command.split(), "--kubelet-config", edited_configz, "-ojson")

    assert "reserved-memory-invalid" in codes(result)
    assert "removed-settings" not in skipped(result)


@pytest.mark.parametrize("command", ["validate-checkpoint", "doctor"])
def test_edited_configz_fails_against_a_healthy_node(
    command: str, edited_configz: Path, tmp_path: Path
) -> None:
    draft = tmp_path / "config.yaml.new"
    draft.write_text("apiVersion: kubelet.config.k8s.io/v1beta1\nkind: KubeletConfiguration")
    check = (command, "--root", NODES / "healthy", "-ojson", "--kubelet-config")

    assert "removed-settings" in skipped(memqos(*check, CONFIGZ, "--kubelet-config", draft))
    assert "reserved-memory-invalid" in codes(memqos(*check, edited_configz))


def test_reservation_from_edited_configz_lacks_the_removed_setting(edited_configz: Path) -> None:
    reserve = ("reserve-memory", "--numa-node=0")

    assert "removed-settings" in skipped(memqos(*reserve, *WITH_DRAFT, "-ojson"))
    # This is 300Mi of systemReserved, and the eviction threshold of 100Mi.
    assert "total of 400Mi" in memqos(*reserve, "--kubelet-config", edited_configz).out


def with_whole_file(directory: Path, name: str = "config.yaml", **fields: object) -> list[object]:
    """Return the options for configz, and for `DRAFT` with a field that shows it to be whole."""
    content = {**yaml.safe_load(DRAFT.read_text()), "clusterDomain": "cluster.local", **fields}
    (directory / name).write_text(yaml.safe_dump(content))
    return ["--kubelet-config", CONFIGZ, "--kubelet-config", directory / name]


@pytest.mark.parametrize("command", ["validate-checkpoint", "plan-cgroups"])
@pytest.mark.parametrize(
    ("fields", "code"),
    [
        ({}, 3),
        ({"kubeReserved": {"cpu": "1"}}, 3),
        ({"kubeReserved": None}, 1),
        ({"kubeReserved": {"memory": None}}, 1),
        ({"kubeReserved": {"memory": "400Mi"}}, 0),
    ],
)
def test_whole_file_after_configz_must_settle_each_running_setting(
    command: str, fields: dict[str, object], code: int, tmp_path: Path
) -> None:
    result = memqos(command, *with_whole_file(tmp_path, **fields))

    assert result.code == code
    assert ("kubeReserved.memory" in result.err) == (code == 3)


def test_drop_in_after_configz_keeps_the_running_settings(tmp_path: Path) -> None:
    assert memqos("validate-checkpoint", *with_whole_file(tmp_path, "20-dns.conf")).code == 0
