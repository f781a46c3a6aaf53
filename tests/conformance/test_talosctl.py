"""Compare memqos with the real talosctl, which merges and validates files without a node."""

import re
import subprocess
from pathlib import Path
from typing import Any

import pytest
import yaml

from memqos.adapters.node.kubelet.config import KubeletReader
from memqos.base.distributions import TALOS
from memqos.kubelet.config import same_settings
from memqos.kubelet.validation.talos import PROTECTED_FIELDS
from memqos.placement.site import site_of
from memqos.placement.steps import place_advice
from memqos.reporting.advice import ReservationChange, fix
from tests.support.commands.cases import CASES
from tests.support.commands.program import memqos
from tests.support.docs.snippets import snippet
from tests.support.tools.programs import conda_program


pytestmark = pytest.mark.tools

DELETE = {"$patch": "delete"}
OOM_HEADER = "apiVersion: v1alpha1\nkind: OOMConfig\n"


def talosctl(*arguments: str | Path) -> subprocess.CompletedProcess[str]:
    """Run talosctl."""
    command = [conda_program("talosctl", "talosctl=1.12.6"), *arguments]
    return subprocess.run(command, capture_output=True, text=True, check=False, timeout=300)


@pytest.fixture(scope="module")
def generated() -> str:
    """Generate the configuration of a worker. It contains keys, so it is not stored."""
    options = ("-t", "worker", "-o", "-", "--with-docs=false", "--with-examples=false")
    result = talosctl("gen", "config", "test", "https://192.0.2.10:6443", *options)
    assert result.returncode == 0, result.stderr
    return result.stdout


@pytest.fixture
def worker(generated: str, tmp_path: Path) -> Path:
    """Return a file with that configuration."""
    (tmp_path / "worker.yaml").write_text(generated)
    return tmp_path / "worker.yaml"


def with_patches(base: Path, *patches: str) -> list[Path]:
    """Write patches next to a configuration, and return all of the files."""
    files = [base.with_name(f"patch-{index}.yaml") for index in range(len(patches))]
    for file, text in zip(files, patches, strict=True):
        file.write_text(text)
    return [base, *files]


def merge(base: Path, *patches: Path) -> Path:
    """Return the file that talosctl merges, or raise CalledProcessError."""
    merged = base.with_name(f"merged-{base.name}")
    options = (f"--patch=@{patch}" for patch in patches)
    talosctl("machineconfig", "patch", base, *options, "-o", merged).check_returncode()
    return merged


def is_valid(file: Path) -> bool:
    """Return whether talosctl accepts a configuration."""
    return talosctl("validate", "--mode", "metal", "--config", file).returncode == 0


def report(command: str, *files: Path) -> Any:
    """Return the JSON report of a memqos command for kubelet's settings."""
    options = (f"--kubelet-config={file}" for file in files)
    return memqos(*command.split(), *options, "-o", "json").json


def result_of(*files: Path, command: str = "validate-checkpoint") -> tuple[str, list[str]]:
    """Return the status and the codes of a command."""
    result = report(command, *files)
    return result["status"], [finding["code"] for finding in result["findings"]]


def apply_edits(advice: Any, default: Path) -> None:
    """Make the advised edits of extraConfig, in `default` unless they name a file."""
    edits = [step for step in advice["steps"] if step["fields"]]
    assert edits
    for edit in edits:
        file = Path(edit["place"].partition(".extraConfig of ")[2] or default)
        documents = list(yaml.safe_load_all(file.read_text()))
        section = documents[0]["machine"]["kubelet"]
        fields = section.get("extraConfig", {}) | edit["fields"]
        section["extraConfig"] = {key: value for key, value in fields.items() if value is not None}
        file.write_text(yaml.safe_dump_all(documents))


def kubelet(**section: object) -> str:
    """Return a patch of machine.kubelet."""
    return yaml.safe_dump({"machine": {"kubelet": section}})


def settings(**fields: object) -> str:
    """Return a patch of extraConfig."""
    return kubelet(extraConfig=fields)


def reserved(size: str, node: int = 0) -> list[object]:
    """Return a reservedMemory with one entry."""
    return [{"numaNode": node, "limits": {"memory": size}}]


STATIC = settings(memoryManagerPolicy="Static", reservedMemory=reserved("484Mi"))
RAISE = settings(systemReserved={"memory": "2Gi"}, reservedMemory=reserved("2148Mi"))
SECOND_NODE = settings(kubeReserved={"memory": "1Gi"}, reservedMemory=reserved("1Gi", 1))
PATCHES = {
    "repeated NUMA node": [RAISE],
    "second NUMA node": [SECOND_NODE],
    "replaced list": [settings(reservedMemory=DELETE), RAISE],
    "empty list": [settings(reservedMemory=[])],
    "empty string": [settings(memoryManagerPolicy="")],
    "false": [settings(failSwapOn=True), settings(failSwapOn=False)],
    "other list": [settings(enforceNodeAllocatable=[name]) for name in ("pods", "none")],
    "threshold without memory": [settings(evictionHard={"nodefs.available": "5%"})],
    "default thresholds": [
        settings(evictionHard={"nodefs.available": "5%"}, mergeDefaultEvictionSettings=True)
    ],
    "reservation without memory": [settings(systemReserved={"cpu": "1"})],
    "deleted key": [settings(systemReserved={"memory": value}) for value in ("1Gi", DELETE)],
    "flags": [kubelet(extraArgs={"kube-reserved": value}) for value in ("memory=1Gi", "cpu=1")],
    "unknown field": [settings(swapLimit=1), settings(swapLimit=2)],
    "deleted unknown field": [settings(swapLimit=1), settings(swapLimit=DELETE)],
    "machine type": ["machine: {type: controlplane}"],
    "newer release": [
        settings(memoryReservationPolicy="None"),
        "machine: {install: {image: 'example.com/installer:v1.13.2'}}",
    ],
    "unrelated": ["cluster: {clusterName: other}", f"{OOM_HEADER}sampleInterval: 1s"],
}


@pytest.mark.parametrize("name", PATCHES)
def test_patches_give_the_same_result_as_the_merged_file(worker: Path, name: str) -> None:
    files = with_patches(worker, STATIC, *PATCHES[name])

    merged = merge(*files)

    actual, expected = KubeletReader(None, files).config, KubeletReader(None, [merged]).config
    assert actual is not None
    assert expected is not None
    assert same_settings(actual, expected)
    assert result_of(*files) == result_of(merged)
    assert result_of(merged)[0] != "UNKNOWN"
    patched, replaced = (
        result_of(*files[:-1], command=f"plan-cgroups --diff={file}")
        for file in (files[-1], merged)
    )
    assert patched == replaced


@pytest.mark.parametrize(
    "patch",
    [
        settings(reservedMemory=None),
        settings(kubeReserved=DELETE),
        settings(reservedMemory=[{"numaNode": 0, **DELETE}]),
        "machine: {extraConfig: {reservedMemory: []}}",
        "[{op: remove, path: /machine/kubelet/extraConfig}]",
    ],
)
def test_patch_that_talosctl_cannot_merge_is_refused(worker: Path, patch: str) -> None:
    files = with_patches(worker, STATIC, patch)

    with pytest.raises(subprocess.CalledProcessError):
        merge(*files)
    assert result_of(*files) == ("UNKNOWN", [])


def test_talosctl_refuses_each_protected_field(worker: Path) -> None:
    merged = merge(*with_patches(worker, settings(**dict.fromkeys(PROTECTED_FIELDS))))

    errors = talosctl("validate", "--mode", "metal", "--config", merged).stderr

    assert errors.count("can't be overridden") == len(PROTECTED_FIELDS)
    assert result_of(merged) == ("FAIL", ["config-undecodable"])


@pytest.mark.parametrize(
    "arguments", [["max-pods=9"], [], "max-pods=9", "", None, {"max-pods": "9"}]
)
def test_both_tools_require_extra_args_to_be_a_map(worker: Path, arguments: object) -> None:
    documents = list(yaml.safe_load_all(worker.read_text()))
    documents[0]["machine"]["kubelet"]["extraArgs"] = arguments
    worker.write_text(yaml.safe_dump_all(documents))

    assert result_of(worker) == ("OK" if is_valid(worker) else "UNKNOWN", [])


MISTAKES = [
    "enforceNodeAllocatable: [pods, kube-reserved]",
    "enforceNodeAllocatable: [pod]",
    "enforceNodeAllocatable: [none, pods]",
    "enforceNodeAllocatable: [pods, pods]",
    "enforceNodeAllocatable: [system-reserved, system-reserved-compressible]",
    "enforceNodeAllocatable: [pods, system-reserved]\nsystemReservedCgroup: /system",
    "cgroupsPerQOS: false",
    "systemReserved: {memory: 384MiB}",
    "evictionHard: {memory.available: 100MiB}",
    "memorySwap: {swapBehavior: UnlimitedSwap}",
    "memoryThrottlingFactor: 0.8",
]


@pytest.mark.parametrize(
    ("command", "patches"),
    [
        ("reserve-memory --system-reserved memory=2Gi", []),
        ("reserve-memory --kube-reserved memory=2Gi", [SECOND_NODE]),
        ("validate-checkpoint", [RAISE]),
        ("plan-cgroups", [RAISE]),
        ("validate-checkpoint", [settings(kubeReserved={"memory": "1Gi"})]),
        ("validate-checkpoint", [settings(memoryManagerPolicy="static")]),
        ("validate-checkpoint", [settings(featureGates={"MemoryQOS": True})]),
        ("plan-cgroups", [settings(memoryThrottlingFactor=90)]),
        ("plan-cgroups", [settings(enforceNodeAllocatable=["pods", "system-reserved"])]),
        *(("plan-cgroups", [settings(**yaml.safe_load(fields))]) for fields in MISTAKES),
    ],
)
def test_advised_edits_are_valid_and_pass(worker: Path, command: str, patches: list[str]) -> None:
    files = with_patches(worker, STATIC, *patches)
    result = report(command, *files)
    advice = result["advice"] if command.startswith("reserve") else result["findings"][0]["advice"]

    if command == "plan-cgroups":  # It advises an edit of the whole machine configuration.
        files = [merge(*files)]
    apply_edits(advice, files[0])
    merged = merge(*files)

    assert is_valid(merged)
    assert result_of(merged) == ("OK", [])
    assert report("plan-cgroups", merged)["status"] == "OK"


@pytest.mark.parametrize("patch", [STATIC, settings(memoryManagerPolicy="Static")])
def test_new_reservation_changes_only_the_patch_with_the_policy(worker: Path, patch: str) -> None:
    files = with_patches(worker, patch, settings(maxPods=200))
    before = {file: file.read_text() for file in files}
    result = report("reserve-memory --numa-node=0 --system-reserved=memory=3Gi", *files)

    apply_edits(result["advice"], worker)
    merged = merge(*files)

    assert [file for file in files if file.read_text() != before[file]] == [files[1]]
    assert is_valid(merged)
    assert result_of(merged) == ("OK", [])


@pytest.mark.parametrize("command", ["doctor", "audit-cgroups"])
@pytest.mark.parametrize("policy", ["None", "Static"])
def test_advised_eviction_threshold_is_valid_and_passes(
    worker: Path, command: str, policy: str
) -> None:
    node = CASES / "doctor/small-gap-is-not-kernel-memory/node.tar.gz"
    patch = settings(
        memoryManagerPolicy=policy,
        reservedMemory=[*reserved("650Mi"), *reserved("650Mi", 1)],
        systemReserved={"memory": "1300Mi"},
        evictionHard={"nodefs.available": "5%"},
    )
    file = merge(*with_patches(worker, patch))

    def fixes() -> dict[str, Any]:
        result = memqos(command, node, "--kubelet-config", file, "-o", "json").json
        return {item["code"]: item["advice"] for item in result["findings"]}

    advice = fixes()["no-eviction-threshold"]
    if policy == "Static":
        _, *arguments = (file if word == "FILE" else word for word in advice["steps"][0]["argv"])
        advice = memqos(*arguments, "-o", "json").json["advice"]
    apply_edits(advice, file)

    assert is_valid(file)
    assert result_of(file)[0] == "OK"
    assert "no-eviction-threshold" not in fixes()


def test_defaults_in_the_caution_about_system_reserved_can_be_copied(worker: Path) -> None:
    advice = place_advice(
        fix("Raise it.", setting=ReservationChange("systemReserved")), site_of(None, TALOS)
    )
    entries = re.findall(r"\S+: [^\s,]+", " ".join(advice.side_effects))
    value = yaml.safe_load("\n".join([*entries, "memory: 1Gi"]))

    merged = merge(*with_patches(worker, settings(systemReserved=value)))

    assert value.keys() == {"cpu", "ephemeral-storage", "pid", "memory"}
    assert is_valid(merged)
    assert report("plan-cgroups", merged)["status"] == "OK"


# The changes that findings and guides describe in words.
DESCRIBED = {
    "group-kill": [settings(singleProcessOOMKill=True)],
    "throttled": [settings(featureGates={"MemoryQoS": True}, memoryThrottlingFactor=0.95)],
    "gate-invalid": [
        settings(featureGates={"MemoryQOS": False}),
        settings(featureGates={"MemoryQOS": DELETE, "MemoryQoS": False}),
    ],
    "hugepages": ["machine: {sysctls: {vm.nr_hugepages: 16}}"],
    "dirty-pages": ["machine: {sysctls: {vm.dirty_bytes: 67108864}}"],
}


@pytest.mark.parametrize("code", DESCRIBED)
def test_described_change_is_valid_and_passes(worker: Path, code: str) -> None:
    merged = merge(*with_patches(worker, *DESCRIBED[code]))

    assert is_valid(merged)
    assert report("plan-cgroups", merged)["status"] == "OK"


def test_policy_of_the_guide_is_valid_and_can_be_rolled_back(worker: Path) -> None:
    tuned = merge(*with_patches(worker, snippet("docs/tuning-oom.md", "triggerExpression:")))
    restored = merge(*with_patches(tuned, snippet("docs/tuning-oom.md", "$patch: delete")))

    for file in (tuned, restored):
        assert is_valid(file)
        assert memqos("check-oom-config", file).code == 0
    # It follows the advice for no-cool-down, root-pressure and talos-kill-storm.
    assert not memqos("check-oom-config", tuned, "-o", "json").json["findings"]
    assert "OOMConfig" in tuned.read_text()
    assert "OOMConfig" not in restored.read_text()


@pytest.mark.parametrize("field", ["sampleInterval", "triggerExpression"])
def test_deleted_oom_field_gives_the_merged_configuration(worker, field):
    tuned = f"{OOM_HEADER}triggerExpression: 'false'\nsampleInterval: 1s"
    patch = f"{OOM_HEADER}cgroupRankingExpression: '1.0'\n{field}: {{$patch: delete}}"
    base, *patches = with_patches(worker, tuned, patch)

    patched = memqos(
        "check-oom-config", base, *(f"--config-patch={file}" for file in patches), "-o", "json"
    )

    merged = memqos("check-oom-config", merge(base, *patches), "-o", "json")
    assert patched.json["effective"] == merged.json["effective"] is not None


@pytest.mark.parametrize("component", ["apiServer", "controllerManager", "scheduler"])
def test_advised_limit_of_a_static_pod_is_valid(worker: Path, component: str) -> None:
    patch = {"cluster": {component: {"resources": {"limits": {"memory": "2Gi"}}}}}

    assert is_valid(merge(*with_patches(worker, yaml.safe_dump(patch))))


HAND_EDITS = {
    "sampleInterval": ['""', "0", '"0"', "0s", "", "5", "0.5", "1d", "-1s", "1.5s", "500 ms"],
    "triggerExpression": [
        "false\ncgroupRankingExpression: 0.0",
        "False",
        "no",
        '" "',
        "memory_full_avg10 > 5",
        "pressure > 5.0",
    ],
    "cgroupRankingExpression": ["0", "0.0", "memory_current", "[]", "{$patch: delete}"],
    "strictCgroupClassOrdering": ["true", '""', "", "{$patch: delete}"],
    "sampleinterval": ["1s"],
    "name": ["default"],
    "$patch": ["delete"],
}


@pytest.mark.parametrize(
    "edit", [f"{name}: {value}" for name, values in HAND_EDITS.items() for value in values]
)
def test_oom_config_is_invalid_exactly_if_talosctl_rejects_it(worker: Path, edit: str) -> None:
    worker.write_text(f"{worker.read_text()}---\n{OOM_HEADER}{edit}\n")

    findings = memqos("check-oom-config", worker, "-o", "json").json["findings"]

    assert any(item["code"] == "invalid-oom-config" for item in findings) is not is_valid(worker)
