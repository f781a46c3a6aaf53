"""The answer of each command for a configuration that kubelet cannot decode."""

import re
import shutil
from pathlib import Path

import pytest
import yaml

from memqos import plan_cgroups
from memqos.adapters.node.kubelet.config import KubeletReader
from memqos.adapters.node.records import FAULTS_RECORD
from memqos.errors import InputError
from memqos.kubelet.config import require_settings
from tests.support.commands.cases import CASES
from tests.support.commands.program import CommandResult, memqos
from tests.support.commands.reports import errors
from tests.support.kubelet.files import (
    ACCEPTED,
    BEYOND_MEMQOS,
    HEADER,
    JSON,
    KIND,
    MAIN,
    REFUSED,
    REJECTED,
    make_node,
    static_config,
)


CODE = "config-undecodable"
PODS = Path(__file__).parents[3] / "examples/ci/pods.yaml"
CHECKPOINT = "var/lib/kubelet/memory_manager_state"
#: A wrong type in a field that memqos does not use, and in one that it does.
WRONG_TYPES = ['maxPods: "110"', "kubeReserved: {cpu: 1}"]


@pytest.fixture
def root(tmp_path: Path) -> Path:
    return tmp_path / "node"


def validate(root: Path, *arguments: str | Path) -> CommandResult:
    return memqos("validate-checkpoint", "--root", root, *arguments, "-ojson")


def snapshot(root: Path) -> Path:
    target = root.with_name(f"{root.name}-snapshot")
    assert memqos("snapshot", "--root", root, target).code == 0
    return target


@pytest.mark.sweep(keep=5)
@pytest.mark.parametrize("name", REJECTED)
def test_node_and_its_snapshot_name_the_file_line_and_field(name: str, root: Path) -> None:
    files, field, line = REJECTED[name]
    file = make_node(root, files)

    for node, path in ((root, str(file)), (snapshot(root), f"/{file.relative_to(root)}")):
        result = validate(node)
        finding = result.json["findings"][0]
        assert (result.code, set(errors(result))) == (1, {CODE})
        assert (finding["setting"], finding["location"]) == (field, {"file": path, "line": line})


@pytest.mark.sweep(keep=5)
@pytest.mark.parametrize("name", ACCEPTED)
def test_node_and_its_snapshot_pass_if_kubelet_accepts_the_files(name: str, root: Path) -> None:
    make_node(root, ACCEPTED[name])

    assert (validate(root).code, validate(snapshot(root)).code) == (0, 0)


def test_invisible_character_in_a_key_is_named_and_blocks_no_repair(root: Path) -> None:
    text = yaml.safe_dump(yaml.safe_load(static_config()))
    make_node(root, [f"{text}\xa0maxPods: 1\n"], has_drift=True)

    assert "U+00A0" in str(validate(root).json["notes"])
    assert memqos("rebaseline-checkpoint", "--root", root, "--write").code == 0
    assert validate(root).code == 0


@pytest.mark.parametrize(("value", "has_range"), [('"110"', False), ("2147483648", True)])
def test_fix_states_the_range_only_for_a_number_outside_it(
    value: str, has_range: bool, root: Path
) -> None:
    make_node(root, [f"{HEADER}maxPods: {value}"])

    output = validate(root).out

    assert "whole number without quotes" in output
    assert ("2147483647" in output) == has_range


@pytest.mark.parametrize("name", BEYOND_MEMQOS | REFUSED)
def test_file_that_memqos_cannot_read_is_unknown(name: str, root: Path) -> None:
    make_node(root, (BEYOND_MEMQOS | REFUSED)[name])

    assert validate(root).code == 3


@pytest.mark.parametrize(
    ("text", "code"),
    [
        ("maxPods:\t110", 0),
        ("clusterDNS: [fd00::]", 0),
        ("kubeReserved: {cpu:, memory: 1Gi}", 1),
        ("clusterDNS: [fd00::a, 'fd00::']  # [a:]", 0),
        ("providerID: |#comment\n  a", 0),
        ("clusterDNS: [\n\ta]", 0),
        ("memorySwap: {}\nlogging:\n\tverbosity: 1", 1),
        ("providerID: !hunter2!a b", 1),
    ],
)
def test_only_invalid_yaml_fails(text: str, code: int, root: Path) -> None:
    make_node(root, [HEADER + text])

    result = validate(root)

    assert result.code == code
    assert "hunter2" not in result.out


@pytest.mark.parametrize("text", ["maxPods: 110\t# default", "providerID: |\t# comment\n  a"])
@pytest.mark.parametrize("is_on_node", [True, False])
def test_valid_tab_is_accepted(text: str, is_on_node: bool, root: Path) -> None:
    make_node(root, [HEADER + text])
    (root / "draft.yaml").write_text(HEADER + text)
    source = ("--root", root) if is_on_node else ("--kubelet-config", root / "draft.yaml")
    assert memqos("validate-checkpoint", *source).code == 0


@pytest.mark.parametrize("text", [*WRONG_TYPES, "a: ["])
@pytest.mark.parametrize(
    "command",
    [["validate-checkpoint"], ["doctor"], ["rebaseline-checkpoint", "--write"]],
)
def test_node_with_drift_has_one_error_and_is_not_changed(
    command: list[str], text: str, root: Path
) -> None:
    make_node(root, [static_config(), HEADER + text], has_drift=True)
    (root / "var/lib/kubelet/cpu_manager_state").write_text("{")
    before = (root / CHECKPOINT).read_bytes()

    result = memqos(*command, "--root", root, "-ojson")

    assert (result.code, errors(result)) == (1, [CODE])
    assert (root / CHECKPOINT).read_bytes() == before
    assert "policy None" not in memqos(*command, "--root", root, "-v").out


@pytest.mark.parametrize(
    ("path", "text", "code"),
    [
        ("etc/kubernetes/kubelet.conf", "", 3),
        ("etc/kubernetes/kubelet.conf", "apiVersion: v1\nclusters: []", 3),
        ("etc/kubernetes/kubelet.conf", "kind: Config\n a: [", 3),
        ("etc/kubernetes/kubelet.yaml", "apiVersion: v1\nkind: Pod", 3),
        ("etc/kubernetes/kubelet.conf", KIND, 1),
        ("etc/kubernetes/kubelet.yaml", HEADER + "a: [", 1),
        (MAIN, "", 1),
        ("var/lib/rancher/k3s/agent/etc/kubelet.conf.d/00-k3s-defaults.conf", "", 0),
        ("var/lib/rancher/k3s/agent/etc/kubelet.conf.d/00-site.conf", "", 1),
    ],
)
def test_file_in_a_default_location_fails_only_if_kubelet_loads_it(
    path: str, text: str, code: int, root: Path
) -> None:
    make_node(root, [HEADER]).unlink()
    (root / "etc/systemd/system/kubelet.service").unlink()
    (root / path).parent.mkdir(parents=True, exist_ok=True)
    (root / path).write_text(text)

    assert validate(root).code == code


def test_repeated_json_key_does_not_hide_a_wrong_type(root: Path) -> None:
    make_node(root, [JSON % '"maxPods": "110", "maxPods": 110'])

    assert validate(root).code == 3


def test_drop_in_does_not_correct_the_main_file(root: Path) -> None:
    make_node(root, [HEADER + "maxPods: a", HEADER + "maxPods: 1"])

    assert errors(validate(root)) == [CODE]


@pytest.mark.parametrize(
    ("text", "version", "code"),
    [
        ("tlsCurvePreferences: a", "1.35", 0),
        ("tlsCurvePreferences: a", "1.36", 1),
        ("crashLoopBackOff: a", "1.31", 3),
        ("singleProcessOOMKill: a", "1.31", 3),
        ("a: [", "1.31", 1),
    ],
)
def test_field_counts_only_if_the_version_has_it(
    text: str, version: str, code: int, root: Path
) -> None:
    make_node(root, [HEADER + text])

    assert validate(root, "--kubelet-version", version).code == code
    assert validate(snapshot(root), "--kubelet-version", version).code == code


@pytest.mark.parametrize(
    "text", ["~: a", "1: a", "reservedMemory: [{numaNode: 0, limits: {memory: null}}]"]
)
def test_snapshot_is_unknown_if_its_node_is(text: str, root: Path) -> None:
    make_node(root, [HEADER, HEADER + text])

    assert (validate(root).code, validate(snapshot(root)).code) == (3, 3)


def test_snapshot_keeps_the_error_beside_a_flag_that_was_not_read(root: Path) -> None:
    file = make_node(root, [HEADER])
    with (root / "etc/systemd/system/kubelet.service").open("a") as unit:
        unit.write("ExecStartPre=/bin/configure --kube-reserved=memory=1Gi\n")
    assert validate(root).code == 3

    file.write_text(HEADER + "maxPods: a")

    assert errors(validate(root)) == errors(validate(snapshot(root))) == [CODE]


def test_snapshot_marks_an_unreadable_file_at_any_path(root: Path) -> None:
    file = make_node(root, [HEADER + "providerID: .inf"], has_drift=True)
    file.rename(root / "etc/kubelet.yaml")
    unit = root / "etc/systemd/system/kubelet.service"
    unit.write_text(unit.read_text().replace(MAIN, "etc/kubelet.yaml"))
    saved, fixed = root.with_name("saved"), root.with_name("config.yaml.new")
    fixed.write_text(static_config())

    assert memqos("snapshot", "--allow-incomplete", "--root", root, saved).code == 0
    assert (validate(root).code, validate(saved).code) == (3, 3)
    assert validate(saved, "--kubelet-config", fixed).code == 1


def test_snapshot_and_report_never_hold_the_value(root: Path) -> None:
    text = HEADER + "staticPodURLHeader: {Token: hunter2}\nkubeReserved: hunter2"
    make_node(root, [text, text])

    saved = snapshot(snapshot(root))
    result = validate(saved)

    assert errors(result) == [CODE] * 4
    assert "hunter2" not in result.out
    assert not [
        file for file in saved.rglob("*") if file.is_file() and b"hunter2" in file.read_bytes()
    ]


@pytest.mark.parametrize("record", ["", "[]", '{"main": [{}]}'])
def test_damaged_record_in_a_snapshot_is_unknown(record: str, root: Path) -> None:
    make_node(root, [KIND])
    saved = snapshot(root)
    (saved / FAULTS_RECORD).write_text(record)

    assert validate(saved).code == 3


@pytest.mark.parametrize(("files", "code"), [([KIND, HEADER], 0), ([HEADER, KIND], 1)])
def test_passed_file_replaces_only_the_main_file(files: list[str], code: int, root: Path) -> None:
    make_node(root, files)
    fixed = root.with_name("config.yaml.new")
    fixed.write_text(HEADER)

    assert validate(root, "--kubelet-config", fixed).code == code
    assert validate(snapshot(root), "--kubelet-config", fixed).code == code


def test_own_file_of_the_node_needs_a_header_even_if_it_is_passed(root: Path) -> None:
    make_node(root, [KIND])

    assert errors(validate(root, "--kubelet-config", root / MAIN)) == [CODE]


@pytest.mark.parametrize("text", WRONG_TYPES)
@pytest.mark.parametrize("form", [HEADER + "%s", "machine: {kubelet: {extraConfig: {%s}}}"])
@pytest.mark.parametrize("option", ["--kubelet-config", "--diff"])
def test_plan_fails_a_wrong_type(option: str, form: str, text: str, tmp_path: Path) -> None:
    file = tmp_path / "kubelet.yaml"
    file.write_text(form % text)

    result = memqos("plan-cgroups", PODS, option, file, "-ojson")

    assert (result.code, errors(result)) == (1, [CODE])
    assert result.json["findings"][0]["location"]["line"] == form.count("\n") + 1


@pytest.mark.parametrize("text", ["maxPods: ${PODS}", "syncFrequency:"])
def test_patch_can_hold_a_variable_or_remove_a_duration(text: str, tmp_path: Path) -> None:
    patch = tmp_path / "kubeletconfiguration0+merge.yaml"
    patch.write_text(KIND + text)

    assert memqos("plan-cgroups", PODS, "--kubelet-config", patch).code == 0


def test_library_reports_a_wrong_type() -> None:
    plan = plan_cgroups({"maxPods": "110"}, pods=[])

    assert [finding.code for finding in plan.report.findings] == [CODE]


def test_nothing_is_calculated_from_a_setting_that_was_not_decoded(root: Path) -> None:
    file = make_node(root, [HEADER + "kubeReserved: {memory: 1}"])

    for command in ("reserve-memory", "audit-cgroups"):
        result = memqos(command, "--root", root)
        assert result.code == 3
        assert "kubeReserved.memory" in result.err
    with pytest.raises(InputError, match=r"kubeReserved\.memory"):
        require_settings(KubeletReader(None, [file]).config, None)


def test_doctor_names_the_file_once_and_leaves_the_cgroups_unknown(root: Path) -> None:
    shutil.copytree(CASES / "audit-cgroups/daemons-exceed-reservation/node", root)
    (root / MAIN).write_text(HEADER + "kubeReserved: 1")

    result = memqos("doctor", "--root", root)

    assert result.out.count("config.yaml") == 1
    assert re.search("cgroups +UNKNOWN", result.out)


def test_screen_asks_for_another_run_because_the_other_checks_are_missing() -> None:
    node = CASES / "validate-checkpoint/config-field-has-wrong-type/node"

    assert "run this command again" in memqos("validate-checkpoint", "--root", node).out
