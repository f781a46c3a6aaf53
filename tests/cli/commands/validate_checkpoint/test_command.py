"""Tests for memqos validate-checkpoint."""

from __future__ import annotations

import json
import os
import resource
import shutil
import socket
import stat
import subprocess
import sys
from collections.abc import Callable
from itertools import permutations
from pathlib import Path
from typing import Any

import pytest
import yaml
from prometheus_client.parser import text_string_to_metric_families

from memqos.kubelet.feature_gates import DRIFT_TOLERANCE_GATE
from memqos.kubelet.validation.policy_options import option_error
from memqos.memory_manager.checkpoint.encoder import encode_v3
from tests.support.commands.program import CommandResult, memqos, run_program, validator
from tests.support.inputs import vectors as of
from tests.support.inputs.releases import NEXT_RELEASE
from tests.support.inputs.vectors import Case
from tests.support.kubelet.header import KUBELET_HEADER
from tests.support.memory_manager.boots import Boot, boots, configs
from tests.support.memory_manager.checkpoint_command import (
    COMMAND,
    MISSING_IOMEM,
    SEEN,
    QuotingDumper,
    inputs,
    settings,
)
from tests.support.memory_manager.nodes import HEAD


TOLERANCE_METRIC = "kubelet_memory_manager_drift_tolerance_bytes"
DRIFT_METRIC = "kubelet_memory_manager_drift_bytes"
NOBODY = 65534
RESERVED = 64 << 20
# The eviction threshold is the only reservation.
FLAGS = (
    "--memory-manager-policy=Static",
    f"--reserved-memory=0:memory={RESERVED}",
    f"--eviction-hard=memory.available<{RESERVED}",
)


def samples(text: str) -> dict[str, dict[tuple[str, ...], float]]:
    """Parse Prometheus text into ``{metric: {label values: value}}``."""
    return {
        family.name: {tuple(s.labels.values()): s.value for s in family.samples}
        for family in text_string_to_metric_families(text)
    }


KIND = "apiVersion: kubelet.config.k8s.io/v1beta1\nkind: KubeletConfiguration\n"


QuotingDumper.add_representer(str, QuotingDumper.represent_str)


def check(result: CommandResult, case: Case) -> dict[str, Any]:
    """Assert that the JSON output matches the vector, and return it."""
    expected = case["expect"]
    document: dict[str, Any] = result.json
    reachable = all(name == "memory" for _, limits in of.reservations(case) for name in limits)
    if not reachable:
        # No field of a kubelet configuration reserves hugepages, so hugepages in reservedMemory
        # are refused before anything else: these settings exist in kubelet's unit tests only.
        assert (document["verdict"], document["reason"]) == ("error", "reserved-memory-mismatch")
        assert result.code == 1
        return document
    assert (document["verdict"], document["reason"]) == (
        expected["verdict"],
        expected["reason_kind"],
    )
    # After the Memory Manager starts, kubelet checks the reservation against the capacity.
    fits = of.node_reservation(case).get("memory", 0) <= of.machine(case).capacity_bytes
    starts = expected["verdict"] in ("exact", "tolerated") and fits
    assert document["kubeletStarts"] == starts
    assert result.code == (0 if starts else 1)
    assert document["driftPerNode"] == expected["drift_per_node"]
    assert document["fileRewritten"] == expected["file_rewritten"]
    assert document["where"] == expected.get("where")
    assert document["orderDependent"] == expected.get("order_dependent", False)
    if "tolerance_bytes" in expected:
        assert document["toleranceBytes"] == expected["tolerance_bytes"]
    if "state_after" in expected:
        assert document["stateAfter"] == expected["state_after"]
    if "other_order" in expected:
        assert document["otherOrder"] == {
            "verdict": expected["other_order"]["verdict"],
            "reason": expected["other_order"]["reason_kind"],
        }
    if "format" in expected:
        assert document["checkpoint"]["format"] == expected["format"]
    assert expected.get("error_text", "") in document["message"]
    return document


@pytest.mark.parametrize("name", MISSING_IOMEM)
def test_missing_iomem_exits_3_if_the_verdict_depends_on_it(name: str, tmp_path: Path) -> None:
    (case,) = (case for case in of.vectors("validate") if case["name"] == name)

    result = memqos(*inputs(case, tmp_path), "--kubelet-config", tmp_path / "kubelet.json")

    assert (result.code, result.out, result.err.count("\n")) == (3, "", 1)
    assert "/proc/iomem" in result.err
    assert "--drift-tolerance" in result.err


def test_drift_metric_has_both_names_from_kep_6232(tmp_path: Path) -> None:
    root, file = Path(__file__).parents[4] / "examples/kep-6232", tmp_path / "memqos.prom"

    memqos(COMMAND, "--root", root, "--textfile", file)

    metrics = samples(file.read_text())
    assert metrics[DRIFT_METRIC] == {("0",): 38559744, ("1",): 38559744}
    assert metrics["kubelet_memory_manager_memory_drift_bytes"] == metrics[DRIFT_METRIC]


def test_textfile_reports_unknown_when_iomem_is_hidden(tmp_path: Path) -> None:
    (tmp_path / "iomem").write_text("00000000-00000000 : Kernel code\n")
    root, file = Path(__file__).parents[4] / "examples/kep-6232", tmp_path / "memqos.prom"

    result = memqos(COMMAND, "--root", root, "--iomem", tmp_path / "iomem", "--textfile", file)

    assert (result.code, result.out, result.err.count("\n")) == (3, "", 1)
    metrics = samples(file.read_text())
    assert "memqos_kubelet_starts" not in metrics
    assert set(metrics["memqos_checkpoint_decision"]) == {
        ("configured", "false", "kernel-image-not-collected", "unknown", "unknown"),
        ("off", "false", "total-differs", "false", "rejected"),
        ("auto", "false", "kernel-image-not-collected", "unknown", "unknown"),
    }
    assert metrics["memqos_numa_node_memory_drift_bytes"] == {("0",): -38559744, ("1",): 38559744}


@pytest.mark.sweep(keep=6)
@pytest.mark.usefixtures("as_root")
@pytest.mark.parametrize("case", SEEN)
def test_vector_has_the_expected_result_in_every_format(case: Case, tmp_path: Path) -> None:
    arguments = inputs(case, tmp_path)
    from_json = [*arguments, *settings(tmp_path / "kubelet.json")]
    from_yaml = [*arguments, *settings(tmp_path / "kubelet.yaml")]

    document = check(memqos(*from_json, "-o", "json"), case)

    as_yaml = memqos(*from_yaml, "-o", "yaml")
    # Findings point to their configuration file, so their locations and edits differ.
    parsed = yaml.safe_load(as_yaml.out)
    for item in (parsed, document):
        item["findings"] = [(entry["code"], entry["message"]) for entry in item["findings"]]
    assert parsed == document
    text = memqos(*from_yaml)
    assert text.code == as_yaml.code == (0 if document["kubeletStarts"] else 1)
    assert text.out.startswith(("OK: ", "WARNING: ") if document["kubeletStarts"] else "FAIL: ")
    metrics = samples(memqos(*from_json, "-o", "prometheus").out)
    assert metrics["memqos_checkpoint_verdict"] == {
        (name,): float(name == document["verdict"])
        for name in ("exact", "tolerated", "rejected", "error")
    }
    expected = case["expect"].get("metrics")
    if expected is not None and document["reason"] == case["expect"]["reason_kind"]:
        assert metrics[TOLERANCE_METRIC] == {(): expected[TOLERANCE_METRIC]}
        assert metrics.get(DRIFT_METRIC, {}) == {
            (node,): value for node, value in expected[DRIFT_METRIC].items()
        }


@pytest.mark.sweep(keep=12)
@pytest.mark.parametrize("case", SEEN)
def test_vector_has_the_expected_result_with_kubelet_flags(case: Case, tmp_path: Path) -> None:
    options = of.policy_options(case)
    value = options.pop("memory-drift-tolerance", None)
    gates = of.gates(case)
    if options or (value is not None and not gates.get("MemoryManagerDriftTolerance")):
        return  # no flag sets other options, and --drift-tolerance implies the gate
    if case["policy_name"] == "static":
        return  # as an option, this is a usage error
    arguments = inputs(case, tmp_path)
    arguments += [f"--memory-manager-policy={case['policy_name']}"]
    for node, limits in of.reservations(case):
        amounts = ",".join(f"{name}={amount}" for name, amount in limits.items())
        arguments += [f"--reserved-memory={node}:{amounts}"]
    memory = of.node_reservation(case).get("memory", 0)
    arguments += [f"--system-reserved=memory={memory}"] if memory else []
    arguments += ["--eviction-hard=memory.available<0%"]
    arguments += [f"--feature-gates={name}={str(on).lower()}" for name, on in gates.items()]
    arguments += ["--kubelet-version", NEXT_RELEASE] if DRIFT_TOLERANCE_GATE in gates else []
    arguments += [] if value is None else [f"--drift-tolerance={value}"]

    result = memqos(*arguments, "-o", "json")

    if value is not None and option_error("Static", {"memory-drift-tolerance": value}, gate=True):
        assert result.code == 2
    else:
        check(result, case)


def boot_checkpoint(boot: Boot, directory: Path) -> Path:
    """Write the checkpoint that a kubelet without pods would have on this boot."""
    path = directory / f"{boot.name.replace('/', '-')}.state"
    if not path.exists():
        path.write_text(encode_v3(of.content(boot.document({0: RESERVED}))))
    return path


def expected_verdict(old: Boot, new: Boot, bound: int) -> str:
    """Calculate the verdict for a reboot from `old` to `new`, independently of memqos."""
    before, after = (
        {
            (node, name): table
            for node in boot.memory
            for name, table in boot.tables(node, 0 if node else RESERVED).items()
        }
        for boot in (old, new)
    )
    if before == after:
        return "exact"
    if before.keys() != after.keys():
        return "rejected"
    for (_, name), table in before.items():
        other = after[_, name]
        if bound and table["allocatable"] > table["total"]:  # it wrapped
            return "rejected"
        drift = other["total"] - table["total"]
        if abs(drift) > (bound if name == "memory" else 0):
            return "rejected"
        if (other["allocatable"] - table["allocatable"] - drift) % 2**64:  # the rest must stay
            return "rejected"
    return "tolerated" if bound else "rejected"


def verdict(old: Boot, new: Boot, tolerance: str, directory: Path) -> str:
    """Return memqos' verdict for a reboot from `old` to `new`."""
    result = memqos(
        COMMAND,
        boot_checkpoint(old, directory),
        "--root",
        new.root,
        *FLAGS,
        f"--drift-tolerance={tolerance}",
        "-o",
        "json",
    )
    document = result.json
    assert result.code == (0 if document["kubeletStarts"] else 1)
    for node, drift in document["driftPerNode"].items():
        assert drift == new.memory[int(node)] - old.memory[int(node)]
    outcome: str = document["verdict"]
    return outcome


@pytest.mark.sweep
@pytest.mark.parametrize("config", configs())
def test_verdict_for_two_boots_of_a_machine_matches_the_reference(
    config: str, tmp_path: Path
) -> None:
    pairs = [(old, new) for old, new in permutations(boots(config), 2) if old.sizes == new.sizes]
    # Hugepage directories were captured only for the first boot, when no pages were in use.
    assert len(pairs) >= (len(boots(config)) - 1) * (len(boots(config)) - 2)
    for old, new in pairs:
        assert new.bound is not None
        assert verdict(old, new, "auto", tmp_path) == expected_verdict(old, new, new.bound)
        assert verdict(old, new, "off", tmp_path) == expected_verdict(old, new, 0)


def test_tolerance_equal_to_the_drift_is_just_enough(tmp_path: Path) -> None:
    new, old = boots("2node-6.12-cloud")[1:3]
    worst = max(abs(new.memory[node] - old.memory[node]) for node in (0, 1))
    assert worst == 38559744

    assert verdict(old, new, str(worst), tmp_path) == "tolerated"
    assert verdict(old, new, str(worst - 1), tmp_path) == "rejected"


def test_verdict_for_different_machines_matches_the_reference(tmp_path: Path) -> None:
    first_boots = [boots(config)[0] for config in configs()]
    seen = set()
    for old, new in permutations(first_boots, 2):
        assert new.bound is not None
        expected = expected_verdict(old, new, new.bound)
        assert verdict(old, new, "auto", tmp_path) == expected, (old.name, new.name)
        seen.add(expected)

    assert {"tolerated", "rejected"} <= seen


@pytest.fixture
def root(tmp_path: Path) -> Path:
    """Create a host root from a captured boot, with an empty kubelet directory."""
    location = tmp_path / "host"
    (location / "var/lib/kubelet").mkdir(parents=True)
    boot = boots("2node-6.12-cloud")[0].root
    for name in ("proc", "sys"):
        shutil.copytree(boot / name, location / name)
    return location


def state(root: Path) -> Path:
    """Return the path of the checkpoint."""
    return root / "var/lib/kubelet/memory_manager_state"


VALID_CHECKPOINT = json.dumps(
    {"policyName": "Static", "machineState": {"0": {"cells": [0]}}, "checksum": 0}
)


@pytest.mark.sweep(keep=2)
@pytest.mark.parametrize(
    ("data", "reason"),
    [
        pytest.param(b"", "checkpoint-invalid-json", id="empty"),
        pytest.param(VALID_CHECKPOINT[:-3].encode(), "checkpoint-invalid-json", id="truncated"),
        pytest.param(b"\0" * 4096, "checkpoint-invalid-json", id="zero-filled"),
        pytest.param(
            b"\xef\xbb\xbf" + VALID_CHECKPOINT.encode(), "checkpoint-invalid-json", id="bom"
        ),
        pytest.param(VALID_CHECKPOINT.encode("utf-16"), "checkpoint-invalid-json", id="utf-16"),
        pytest.param(bytes(range(256)) * 16, "checkpoint-invalid-json", id="binary"),
        pytest.param(b'{"checksum":1}', "checkpoint-corrupt", id="checksum"),
        pytest.param(b"{}", "policy-mismatch", id="no-policy"),
    ],
)
def test_unloadable_checkpoint_exits_1_with_a_reason(data: bytes, reason: str, root: Path) -> None:
    state(root).write_bytes(data)

    process = run_program(COMMAND, "--root", root, *FLAGS, "-o", "json", preexec_fn=limit_memory)

    assert process.returncode == 1
    document = json.loads(process.stdout)
    validator(document["kind"]).validate(document)
    assert (document["verdict"], document["reason"]) == ("error", reason)
    assert "Traceback" not in process.stderr


def test_deeply_nested_json_exits_3(root: Path) -> None:
    state(root).write_bytes(b'{"entries":' + b"[" * 1_000_000)

    process = run_program(COMMAND, "--root", root, *FLAGS, preexec_fn=limit_memory)

    assert process.returncode == 3
    assert process.stderr == "memqos: the JSON is nested too deeply\n"


def limit_memory() -> None:
    """Limit this process to 512 MiB of address space."""
    resource.setrlimit(resource.RLIMIT_AS, (512 << 20, 512 << 20))


def make_sparse(path: Path) -> None:
    """Create a sparse file of 100 MB."""
    with path.open("wb") as file:
        file.truncate(100_000_000)


def make_socket(path: Path) -> None:
    """Create a Unix socket. A relative name avoids the limit on path length."""
    cwd = Path.cwd()
    os.chdir(path.parent)
    try:
        with socket.socket(socket.AF_UNIX) as server:
            server.bind(path.name)
    finally:
        os.chdir(cwd)


@pytest.mark.sweep
@pytest.mark.parametrize(
    ("create", "message"),
    [
        pytest.param(lambda path: path.mkdir(), "directory", id="directory"),
        pytest.param(os.mkfifo, "regular file", id="fifo"),
        pytest.param(lambda path: path.symlink_to(path.name), "symbolic links", id="loop"),
        pytest.param(make_sparse, "larger than", id="sparse"),
        pytest.param(make_socket, "", id="socket"),
    ],
)
@pytest.mark.parametrize("option", ["", "--machine-info=", "--iomem=", "--kubelet-config="])
def test_unreadable_input_exits_3_and_names_the_file(
    option: str, create: Callable[[Path], None], message: str, root: Path, tmp_path: Path
) -> None:
    bad = tmp_path / "bad"
    create(bad)

    process = run_program(
        COMMAND, "--root", root, *FLAGS, f"{option}{bad}", preexec_fn=limit_memory
    )

    assert_unknown(process.returncode, process.stdout, process.stderr, str(bad))
    assert message in process.stderr


def assert_unknown(code: int, out: str, err: str, location: str) -> None:
    """Assert exit code 3, no output, and one error line that contains `location`."""
    assert code == 3, err
    assert out == ""
    assert err.count("\n") == 1, err
    assert location in err
    assert "Traceback" not in err


@pytest.mark.parametrize("option", ["--machine-info=", "--iomem=", "--kubelet-config=", ""])
def test_missing_input_exits_3(option: str, root: Path, tmp_path: Path) -> None:
    result = memqos(COMMAND, "--root", root, *FLAGS, f"{option}{tmp_path}/no/such")

    assert_unknown(result.code, result.out, result.err, f"{tmp_path}/no")


@pytest.mark.parametrize(
    ("option", "text", "location"),
    [
        ("--machine-info", "{}", "$.topology"),
        ("--machine-info", "", "$.topology"),
        ("--machine-info", "[1", "line 2"),
        ("--machine-info", "topology: [{node_id: 0, memory: 1Gi}]", "$.topology[0].memory"),
        ("--kubelet-config", "kind: Pod", "Pass a valid KubeletConfiguration"),
        ("--kubelet-config", "a: 1\na: 2", "line 2"),
        ("--kubelet-config", "\n\tx", "line 2"),
        ("--kubelet-config", "- 1", "neither an object"),
        (
            "--kubelet-config",
            f"{KIND}reservedMemory:\n- numaNode: -1",
            "$.reservedMemory[0].numaNode",
        ),
    ],
)
def test_malformed_input_exits_3_with_its_location(
    option: str, text: str, location: str, root: Path, tmp_path: Path
) -> None:
    bad = tmp_path / "bad"
    bad.write_text(text)

    result = memqos(COMMAND, "--root", root, option, bad)

    assert_unknown(result.code, result.out, result.err, str(bad))
    assert location in result.err


@pytest.mark.sweep
@pytest.mark.parametrize("location", ["", "--machine-info=", "--iomem=", "--kubelet-config="])
def test_permission_error_exits_3_and_names_the_file(
    location: str, root: Path, tmp_path: Path
) -> None:
    secret = tmp_path / "secret"
    secret.write_text(VALID_CHECKPOINT)
    secret.chmod(0)

    result = as_nobody(tmp_path, COMMAND, "--root", root.name, *FLAGS, f"{location}{secret.name}")

    assert_unknown(result.code, result.out, result.err, secret.name)
    assert "ermission denied" in result.err


AS_NOBODY = f"""
import os, sys
# The interpreter's own files may be unreadable for this user, so import everything first.
import gettext, json.decoder, memqos_cli.main, memqos_cli.commands.validate_checkpoint, yaml
import memqos.adapters.fs.file_kinds
from memqos_cli.__main__ import main
if os.getuid() == 0:
    os.setgroups([])
    os.setgid({NOBODY})
    os.setuid({NOBODY})
main()
"""


def as_nobody(shared: Path, *arguments: str) -> CommandResult:
    """Run memqos as the user nobody, in the directory `shared`."""
    shared.chmod(0o755)
    process = subprocess.run(
        [sys.executable, "-P", "-c", AS_NOBODY, *arguments],
        cwd=shared,
        capture_output=True,
        text=True,
        check=False,
        timeout=60,
    )
    return CommandResult(process.returncode, process.stdout, process.stderr)


def test_all_inputs_are_found_under_the_root(root: Path) -> None:
    boot = boots("2node-6.12-cloud")[0]
    state(root).write_text(encode_v3(of.content(boot.document({0: RESERVED}))))
    (root / "var/lib/kubelet/config.yaml").write_text(
        "apiVersion: kubelet.config.k8s.io/v1beta1\nkind: KubeletConfiguration\n"
        "memoryManagerPolicy: Static\n"
        "memoryManagerPolicyOptions: {memory-drift-tolerance: 'auto'}\n"
        "featureGates: {MemoryManagerDriftTolerance: true}\n"
        "evictionHard: {memory.available: 64Mi}\n"
        "reservedMemory: [{numaNode: 0, limits: {memory: 64Mi}}]\n"
    )

    result = memqos(COMMAND, "--root", root, "-o", "json")

    document = result.json
    assert (result.code, document["reason"]) == (3, "equal")
    assert [note["needs"] for note in document["notes"]] == ["kubelet-version"]  # for KEP-6232
    assert document["checkpoint"] == {
        "format": "v3",
        "checksum": "valid",
        "policyName": "Static",
        "assignments": 0,
    }
    assert (document["toleranceBytes"], document["toleranceSource"]) == (
        boot.bound,
        "kernel-image",
    )


def test_missing_configuration_is_assumed_from_the_checkpoint(root: Path) -> None:
    boot = boots("2node-6.12-cloud")[1]
    for number in (0, 1):
        shutil.rmtree(root / f"sys/devices/system/node/node{number}/hugepages")
    state(root).write_text(encode_v3(of.content(boot.document({0: RESERVED}))))

    result = memqos(COMMAND, "--root", root, "--drift-tolerance", "auto", "-o", "json")

    assert result.json["verdict"] == "tolerated"
    assert "kubelet configuration was not found" in result.err
    assert "kubelet-config" in [note["needs"] for note in result.json["notes"]]


def test_flags_override_the_configuration_file(root: Path) -> None:
    (root / "var/lib/kubelet/config.yaml").write_text(f"{HEAD}memoryManagerPolicy: BestEffort\n")

    result = memqos(COMMAND, "--root", root, *FLAGS, "-o", "json")

    assert result.json["reason"] == "initialized"


@pytest.mark.parametrize("kind", ["checkpoint", "--machine-info", "--iomem", "--kubelet-config"])
def test_any_single_input_can_be_stdin(kind: str, root: Path) -> None:
    boot = boots("2node-6.12-cloud")[0]
    text = {
        "checkpoint": encode_v3(of.content(boot.document({0: RESERVED}))),
        "--machine-info": json.dumps({"topology": [{"node_id": 0, "memory": 1 << 40}]}),
        "--iomem": "0-0 : Kernel code",
        "--kubelet-config": f"{KIND}memoryManagerPolicy: None",
    }[kind]
    arguments = ["-"] if kind == "checkpoint" else [kind, "-"]

    result = memqos(COMMAND, *arguments, "--root", root, *FLAGS, "-o", "json", stdin=text.encode())

    assert result.json["reason"] == ("equal" if kind == "checkpoint" else "initialized")
    twice = memqos(COMMAND, "-", "--iomem", "-", "--root", root)
    assert (twice.code, twice.out) == (2, "")


@pytest.mark.parametrize(
    ("version", "verdict"),
    [("1.38", "exact"), ("v1.37.2+k3s1", "exact"), ("1.36", "exact"), ("1.35", "error")],
)
def test_zero_checksum_is_rejected_up_to_1_35(version: str, verdict: str, root: Path) -> None:
    boot = boots("2node-6.12-cloud")[0]
    state(root).write_text(json.dumps(boot.document({0: RESERVED}) | {"checksum": 0}))

    result = memqos(COMMAND, "--root", root, *FLAGS, "--kubelet-version", version, "-o", "json")

    assert result.json["verdict"] == verdict


@pytest.mark.parametrize("tolerance", [[], ["--drift-tolerance", "auto"]])
def test_textfile_equals_prometheus_output_and_is_world_readable(
    tolerance: list[str], root: Path
) -> None:
    target = root / "out/memqos.prom"
    target.parent.mkdir()

    options: list[str | Path] = [*FLAGS, *tolerance, "-o", "prometheus", "--textfile", target]
    result = memqos(COMMAND, "--root", root, *options)

    assert target.read_text() == result.out
    assert stat.S_IMODE(target.stat().st_mode) == 0o644
    assert [entry.name for entry in target.parent.iterdir()] == ["memqos.prom"]
    assert samples(result.out)["memqos_kubelet_starts"] == {(): 1.0}
    assert 'drift_tolerance="configured"' in result.out


def test_unwritable_textfile_exits_3(root: Path) -> None:
    target = root / "no/such/memqos.prom"

    result = memqos(COMMAND, "--root", root, *FLAGS, "--textfile", target, "-o", "json")

    assert (result.code, result.json["status"]) == (3, "UNKNOWN")
    assert result.json["kubeletStarts"]
    assert str(target) in result.err


def test_control_characters_in_a_checkpoint_are_escaped(root: Path) -> None:
    state(root).write_text(of.v3_text({"policyName": "\x1b[2J\n\u202e", "machineState": {}}))

    text = memqos(COMMAND, "--root", root, *FLAGS)
    documents = [memqos(COMMAND, "--root", root, *FLAGS, "-o", kind) for kind in ("json", "yaml")]

    for result in (text, *documents):
        assert "\x1b" not in result.out + result.err
        assert "\u202e" not in result.out + result.err
    for result in documents:
        assert yaml.safe_load(result.out)["checkpoint"]["policyName"] == "\x1b[2J\n\u202e"


def test_ci_formats_point_to_the_rejected_feature_gate(tmp_path: Path) -> None:
    config = tmp_path / "kubelet.yaml"
    config.write_text(KUBELET_HEADER + "featureGates:\n  MemoryQoS: true\n  NoSuchGate: true\n")
    sarif, junit, github = (
        memqos(COMMAND, "--kubelet-config", config, "-o", name)
        for name in ("sarif", "junit", "github")
    )

    assert sarif.code == junit.code == github.code == 1
    (result,) = json.loads(sarif.out)["runs"][0]["results"]
    region = result["locations"][0]["physicalLocation"]["region"]
    assert (result["ruleId"], region) == ("gate-invalid", {"startLine": 5})
    assert '<failure type="gate-invalid"' in junit.out
    assert github.out.startswith(f"::error file={config},line=5,title=memqos gate-invalid::")


def test_unreadable_input_gives_an_unknown_report(tmp_path: Path) -> None:
    result = memqos(COMMAND, tmp_path / "missing.tar.gz", "-o", "json")

    assert (result.code, result.json["status"]) == (3, "UNKNOWN")
