"""Each command checks the Talos documents in its input, or names them as not checked."""

import json
from pathlib import Path

import pytest

from tests.support.commands.program import CommandResult, memqos
from tests.support.docs.examples import EXAMPLES


MACHINE = "version: v1alpha1\nmachine: {type: worker}\n"
OOM = "apiVersion: v1alpha1\nkind: OOMConfig\nsampleInterval: 1s\n"
BAD_OOM = OOM.replace("1s", "5")
RESOURCES = "apiVersion: v1alpha1\nkind: WorkloadResourceConfig\nreserved: {memory: lots}\n"
STATIC = """\
machine:
  kubelet:
    extraConfig:
      memoryManagerPolicy: Static
      reservedMemory: [{numaNode: 0, limits: {memory: 484Mi}}]
"""
POD = """\
apiVersion: v1
kind: Pod
metadata: {name: web}
spec: {containers: [{name: app, resources: {limits: {memory: 1Gi}}}]}
"""


@pytest.fixture(autouse=True)
def _repository(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    write("pod.yaml", POD)


def write(name: str, *documents: str) -> str:
    Path(name).write_text("---\n".join(documents))
    return name


def skipped(result: CommandResult) -> set[str]:
    return {item["check"] for item in result.json["skippedChecks"]}


@pytest.mark.parametrize("other", [RESOURCES, STATIC], ids=["resources", "kubelet"])
@pytest.mark.parametrize(
    "command",
    [
        ("check-oom-config",),
        ("check-oom-config", "oom.yaml", "--config-patch"),
        ("list-killable", "pod.yaml", "--config"),
        ("replay-oom", EXAMPLES / "recordings/calm.jsonl.gz", "--config"),
        ("select-victim", "--root", EXAMPLES / "memory-qos.tar.gz", "--config"),
    ],
    ids=["check", "patch", "list", "replay", "select"],
)
def test_oom_command_names_the_settings_for_kubelet(command: tuple[str, ...], other: str) -> None:
    write("oom.yaml", OOM)
    result = memqos(*command, write("patch.yaml", OOM, other))
    assert result.code == 0
    assert "validate-checkpoint" in result.out.partition("Not checked:")[2]


def test_watch_names_the_settings_for_kubelet() -> None:
    config = write("patch.yaml", OOM, RESOURCES)
    result = memqos("watch-oom", "--root", ".", "--config", config, "--once")
    assert "Not checked: the WorkloadResourceConfig" in result.err


@pytest.mark.parametrize("command", [("check-oom-config", "a.yaml"), ("plan-cgroups", ".")])
@pytest.mark.parametrize(
    "text",
    [
        json.dumps({"patches": [OOM, RESOURCES]}),
        json.dumps({"patches": [OOM, {"inline": {"kind": "WorkloadResourceConfig"}}]}),
        f"{OOM}---\n{RESOURCES}{{% endif %}}\n",
    ],
    ids=["talhelper", "Omni", "template"],
)
def test_embedded_or_templated_resource_document_is_named(
    text: str, command: tuple[str, ...]
) -> None:
    write("a.yaml", text)
    assert "talos-kubelet" in skipped(memqos(*command, "-o", "json"))


def test_command_that_check_oom_config_names_finds_the_mistake() -> None:
    patch = write("patch.yaml", BAD_OOM, RESOURCES)
    assert skipped(memqos("check-oom-config", patch, "-o", "json")) == {"talos-kubelet"}
    assert memqos("validate-checkpoint", "--kubelet-config", patch).code == 1


def test_machine_configuration_without_kubelet_settings_skips_nothing() -> None:
    assert not skipped(memqos("check-oom-config", write("a.yaml", MACHINE, OOM), "-o", "json"))


@pytest.mark.parametrize(
    "command", [("validate-checkpoint",), ("reserve-memory", "--numa-node", "0")], ids=str
)
def test_kubelet_command_names_the_oom_config_of_any_layer(command: tuple[str, ...]) -> None:
    plain = ("--kubelet-config", write("worker.yaml", MACHINE), "-o", "json")
    patch = ("--kubelet-config", write("patch.yaml", BAD_OOM))
    both = ("--kubelet-config", write("both.yaml", MACHINE, BAD_OOM), "-o", "json")
    assert "oom-config" not in skipped(memqos(*command, *plain))
    assert "oom-config" in skipped(memqos(*command, *plain, *patch))
    assert "oom-config" in skipped(memqos(*command, *both))


@pytest.mark.parametrize(
    "arguments",
    [(".",), ("mixed.yaml",), ("pod.yaml", "--kubelet-config", "worker.yaml")],
    ids=str,
)
@pytest.mark.parametrize(("config", "code"), [(OOM, 0), (BAD_OOM, 1)], ids=["valid", "invalid"])
def test_plan_checks_each_oom_config(arguments: tuple[str, ...], config: str, code: int) -> None:
    write("worker.yaml", MACHINE, config)
    write("mixed.yaml", POD.replace("web", "db"), config)
    result = memqos("plan-cgroups", *arguments, "-o", "json")
    assert result.code == code
    assert skipped(result).isdisjoint({"oom-config", "unknown-kinds"})


def test_plan_names_what_it_cannot_check() -> None:
    write("oom.yaml.j2", BAD_OOM)
    write("resources.yaml", RESOURCES)
    found = memqos("plan-cgroups", ".", "-o", "json")
    piped = memqos("plan-cgroups", "-", "-o", "json", stdin=f"{POD}---\n{BAD_OOM}".encode())
    assert (found.code, piped.code) == (0, 0)
    assert skipped(found) >= {"oom-config", "talos-kubelet"}
    assert "oom-config" in skipped(piped)


def test_faulty_oom_config_can_be_excluded_or_accepted() -> None:
    write("oom.yaml", BAD_OOM)
    assert memqos("plan-cgroups", ".", "--exclude", "oom.yaml").code == 0
    memqos("plan-cgroups", ".", "--write-baseline", "baseline.json")
    assert memqos("plan-cgroups", ".", "--baseline", "baseline.json").code == 0


def test_link_out_of_the_repository_is_not_read() -> None:
    Path("repository/.git").mkdir(parents=True)
    write("repository/pod.yaml", POD)
    Path("repository/oom.yaml").symlink_to(Path(write("outside.yaml", BAD_OOM)).absolute())
    assert "faulty-oom-config" not in memqos("plan-cgroups", "repository").out


def test_patch_alone_names_the_command_whose_output_settles_it() -> None:
    patch = ("--kubelet-config", write("patch.yaml", STATIC))
    alone = memqos("validate-checkpoint", *patch)
    assert alone.code == 3
    assert "get machineconfig" in alone.err
    metadata = "metadata: {type: MachineConfigs.config.talos.dev, id: v1alpha1}"
    output = write("node.yaml", f"node: a\n{metadata}\nspec: {{{MACHINE.replace('\n', ', ')}}}\n")
    assert memqos("validate-checkpoint", "--kubelet-config", output, *patch).code == 0
