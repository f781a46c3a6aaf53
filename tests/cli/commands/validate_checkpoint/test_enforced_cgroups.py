"""Tests for the cgroups of the reservations in enforceNodeAllocatable."""

import json
import re
import shutil
from pathlib import Path
from typing import Any

import pytest

from tests.support.commands.cases import CASES
from tests.support.commands.program import memqos
from tests.support.kubelet.installations import (
    HEALTHY,
    START,
    UNIT,
    kubeadm_deb,
    service,
    write_node,
)
from tests.support.memory_manager.nodes import configure, resize, validate, write_files
from tests.support.paths import ROOT


MIB = 1 << 20
TREE = "sys/fs/cgroup"
#: It enforces 512Mi on /system.slice, which uses 1300Mi with the systemd driver.
TOO_SMALL = CASES / "validate-checkpoint/enforced-limit-is-below-usage/too-small"
#: It enforces kubeReserved on /system.slice/kubelet.service, which lacks hugetlb.
NESTED = CASES / "validate-checkpoint/reserved-cgroup-lacks-a-controller/node"
CONTROLLERS = "system.slice/kubelet.service/cgroup.controllers"
ONLY_CPU = {"enforceNodeAllocatable": ["pods", "system-reserved-compressible"]}
WARNING = ("OK", ["reservation-below-usage"])


@pytest.fixture
def node(tmp_path: Path) -> Path:
    return shutil.copytree(TOO_SMALL, tmp_path / "node")


def outcome(root: Path) -> tuple[str, list[str]]:
    report = json.loads(validate(root).out)
    return report["status"], [finding["code"] for finding in report["findings"]]


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        (ONLY_CPU, ("OK", [])),
        ({"systemReserved": {"cpu": "1"}}, ("OK", [])),
        ({"systemReserved": {"memory": "1100Mi"}}, ("OK", [])),
        ({"systemReserved": {"memory": "1099Mi"}}, WARNING),
        ({"systemReserved": {"memory": "much"}}, ("FAIL", ["reservation-invalid"])),
        ({"systemReservedCgroup": "/system"}, WARNING),
        ({"systemReservedCgroup": "/system", "cgroupDriver": ""}, WARNING),
        ({"systemReservedCgroup": "/init.scope", "cgroupDriver": ""}, ("UNKNOWN", [])),
        ({"systemReservedCgroup": "/other.slice", **ONLY_CPU}, ("UNKNOWN", [])),
        ({"systemReservedCgroup": "/../../../proc", "cgroupDriver": "cgroupfs"}, ("UNKNOWN", [])),
        ({"systemReservedCgroup": "/a\0b"}, ("UNKNOWN", [])),
        ({"systemReservedCgroup": "/a.service"}, ("FAIL", ["reserved-service"])),
    ],
)
def test_settings_decide_the_cgroup_and_its_limit(
    node: Path, fields: dict[str, Any], expected: object
) -> None:
    configure(node, fields)

    assert outcome(node) == expected


@pytest.mark.parametrize(
    ("counter", "warns"),
    [("active_file", False), ("slab_reclaimable", False), ("shmem", True), ("unevictable", True)],
)
def test_only_reclaimable_cache_is_harmless(node: Path, counter: str, warns: bool) -> None:
    stat = f"anon {100 * MIB}\ninactive_file 0\n{counter} {1200 * MIB}\n"
    write_files(node / TREE, {"system.slice/memory.stat": stat})

    assert outcome(node) == (WARNING if warns else ("OK", []))


def test_copy_of_only_the_pods_cgroups_skips_the_check(node: Path) -> None:
    for name in ("system.slice", "init.scope"):
        shutil.rmtree(node / TREE / name)

    report = json.loads(validate(node).out)

    assert report["status"] == "OK"
    assert {"check": "enforced-cgroups", "needs": "cgroup-tree"} in report["skippedChecks"]


@pytest.mark.parametrize(("options", "expected"), [([], WARNING), (["--no-cgroups"], ("OK", []))])
def test_snapshot_warns_if_it_has_cgroups(
    node: Path, options: list[str], expected: object
) -> None:
    archive = node.with_suffix(".tar.gz")
    memqos("snapshot", "--root", node, "--allow-incomplete", *options, archive)

    assert outcome(archive) == expected


@pytest.mark.parametrize(
    ("cgroup", "afterward"), [("/system.slice", WARNING), ("/other.slice", ("UNKNOWN", []))]
)
def test_neither_check_affects_a_repair(tmp_path: Path, cgroup: str, afterward: object) -> None:
    root = write_node(tmp_path, kubeadm_deb, HEALTHY, is_running=False)
    shutil.copytree(TOO_SMALL / TREE, root / TREE, dirs_exist_ok=True)
    configure(
        root, {"enforceNodeAllocatable": ["system-reserved"], "systemReservedCgroup": cgroup}
    )
    resize(root, -8)

    repair = memqos("rebaseline-checkpoint", "--root", root, "--write", "--drift-tolerance=16Mi")

    assert repair.code == 0
    assert outcome(root) == afterward


@pytest.fixture
def nested(tmp_path: Path) -> Path:
    return shutil.copytree(NESTED, tmp_path / "nested")


def controllers_outcome(root: Path) -> tuple[str, str | None]:
    """Return the status, and what the check of the controllers needs if it was skipped."""
    report = validate(root).json
    skipped = {item["check"]: item["needs"] for item in report["skippedChecks"]}
    return report["status"], skipped.get("enforced-controllers")


@pytest.mark.parametrize(
    ("files", "expected"),
    [
        ({CONTROLLERS: "cpu cpuset hugetlb memory pids"}, ("OK", None)),
        ({CONTROLLERS: "hugetlb memory pids"}, ("OK", "cgroup-controllers")),
        ({CONTROLLERS: "memory pids"}, ("UNKNOWN", None)),
        ({CONTROLLERS: ""}, ("UNKNOWN", None)),
        ({"cgroup.controllers": "cpu cpuset memory pids"}, ("OK", None)),
    ],
)
def test_nested_cgroup_needs_the_controllers_that_the_root_has(
    nested: Path, files: dict[str, str], expected: object
) -> None:
    write_files(nested / TREE, files)

    assert controllers_outcome(nested) == expected


def test_sibling_of_kubepods_gets_its_controllers_from_kubelet(nested: Path) -> None:
    configure(nested, {"cgroupRoot": "/system.slice"})

    assert controllers_outcome(nested) == ("OK", None)


@pytest.mark.parametrize(
    ("fields", "needs_slice"),
    [
        ({"kubeReservedCgroup": "/system.slice/absent.service"}, True),
        ({"kubeReservedCgroup": "/kube-absent.slice", "cgroupDriver": "systemd"}, True),
        ({"kubeReservedCgroup": "/kube-absent.slice", "cgroupDriver": "cgroupfs"}, False),
        ({"kubeReservedCgroup": "/system.slice/absent", "cgroupRoot": "/system.slice"}, False),
    ],
)
def test_missing_cgroup_needs_a_slice_unless_kubelet_enables_its_controllers(
    nested: Path, fields: dict[str, str], needs_slice: bool
) -> None:
    configure(nested, fields)

    advice = json.dumps(validate(nested).json["notes"])

    assert "does not exist" in advice
    assert ("hugetlb" in advice) == ("top-level slice" in advice) == needs_slice


def test_missing_cgroup_needs_no_slice_if_the_kernel_lacks_hugetlb(nested: Path) -> None:
    configure(nested, {"kubeReservedCgroup": "/system.slice/absent.service"})
    write_files(nested, {f"{TREE}/cgroup.controllers": "cpuset cpu memory pids\n"})

    advice = json.dumps(validate(nested).json["notes"])

    assert "does not exist" in advice
    assert "top-level slice" not in advice


def test_advice_names_both_files_of_a_repeated_flag(nested: Path) -> None:
    flag = "--kube-reserved-cgroup=/system.slice/kubelet.service"
    drop_in = service("EnvironmentFile=/k.env", "ExecStart=", f"{START} {flag} $EXTRA")
    write_files(nested, {f"{UNIT}.d/30.conf": drop_in, "k.env": f"EXTRA={flag}"})

    assert f"30.conf and {nested}/k.env" in json.dumps(validate(nested).json["notes"])


@pytest.mark.parametrize(
    ("missing", "links_guide"),
    [("controllers: hugetlb", True), ("paths: /sys/fs/cgroup/hugetlb/a/b", False)],
)
def test_log_leads_to_the_guide_only_with_cgroup_v2(missing: str, links_guide: bool) -> None:
    log = (
        'E0102 13:47:56.924523 316 kubelet.go:1704] "Failed to start ContainerManager" '
        r'err="Failed to enforce Kube Reserved Cgroup Limits on \"/a/b\": '
        rf'cgroup [\"a\" \"b\"] has some missing {missing}"'
    )

    result = memqos("validate-checkpoint", "-", stdin=f"{log}\n".encode())

    assert result.code == 1
    assert ("reserved-cgroup.md" in result.out) == links_guide


def test_advice_links_to_a_heading_of_the_guide(nested: Path) -> None:
    screen = memqos("validate-checkpoint", "--root", nested).out

    ((page, anchor),) = re.findall(r"(docs/\S+)#([\w-]+)", screen)

    assert f"## {anchor.replace('-', ' ')}\n" in (ROOT / page).read_text().lower()


def test_snapshot_shows_a_missing_controller_as_its_node_does(nested: Path) -> None:
    archive = nested.with_suffix(".tar.gz")
    memqos("snapshot", "--root", nested, "--allow-incomplete", archive)

    assert controllers_outcome(archive) == controllers_outcome(nested) == ("UNKNOWN", None)
    assert "lacks" in validate(archive).out


def test_snapshot_of_a_usable_nested_cgroup_is_ok(nested: Path) -> None:
    write_files(nested / TREE, {CONTROLLERS: "cpu cpuset hugetlb memory pids"})
    archive = nested.with_suffix(".tar.gz")
    memqos("snapshot", "--root", nested, "--allow-incomplete", archive)

    assert controllers_outcome(archive) == ("OK", None)


@pytest.mark.parametrize(
    ("driver", "cgroup", "controllers", "status"),
    [
        ("cgroupfs", "capped", "cpu cpuset hugetlb memory pids", "OK"),
        ("cgroupfs", "capped", "hugetlb memory pids", "OK"),
        ("cgroupfs", "capped", "cpu cpuset memory pids", "UNKNOWN"),
        ("cgroupfs", "capped", "", "UNKNOWN"),
        ("cgroupfs", "capped.slice", "cpu cpuset hugetlb memory pids", "UNKNOWN"),
        ("systemd", "capped.slice", "cpu cpuset hugetlb memory pids", "OK"),
    ],
)
def test_cgroup_root_must_exist_and_have_its_controllers(
    nested, driver, cgroup, controllers, status
):
    fields = {"cgroupRoot": "/capped", "cgroupDriver": driver, "enforceNodeAllocatable": ["pods"]}
    configure(nested, fields)
    write_files(nested / TREE, {f"{cgroup}/cgroup.controllers": controllers})
    archive = nested.with_suffix(".tar.gz")
    memqos("snapshot", "--root", nested, "--allow-incomplete", archive)

    assert outcome(nested) == outcome(archive) == (status, [])


@pytest.mark.parametrize("kind", ["kube", "system"])
def test_advised_slice_passes_and_is_still_compared_with_its_limit(
    nested: Path, kind: str
) -> None:
    configure(
        nested,
        {
            "enforceNodeAllocatable": ["pods", f"{kind}-reserved"],
            f"{kind}Reserved": {"memory": "512Mi"},
            f"{kind}ReservedCgroup": "/system.slice/kubelet.service",
        },
    )
    advice = json.dumps(validate(nested).json["notes"])
    ((field, file),) = re.findall(r"change (\w+) in (.+?)\. ", advice)

    shutil.copytree(TOO_SMALL / TREE / "system.slice", nested / TREE / f"{kind}reserved.slice")
    configure(nested, {field: f"/{kind}reserved.slice"})

    assert Path(file) == nested / "var/lib/kubelet/config.yaml"
    assert outcome(nested) == WARNING


@pytest.mark.parametrize(
    ("controllers", "afterward"),
    [("memory", ("UNKNOWN", None)), ("hugetlb memory pids", ("OK", "cgroup-controllers"))],
)
def test_missing_controller_does_not_block_a_repair(
    tmp_path: Path, controllers: str, afterward: object
) -> None:
    root = write_node(tmp_path, kubeadm_deb, HEALTHY, is_running=False)
    shutil.copytree(NESTED / TREE, root / TREE, dirs_exist_ok=True)
    write_files(root / TREE, {CONTROLLERS: controllers})
    cgroup = "/system.slice/kubelet.service"
    configure(root, {"enforceNodeAllocatable": ["kube-reserved"], "kubeReservedCgroup": cgroup})
    resize(root, -8)

    repair = memqos("rebaseline-checkpoint", "--root", root, "--write", "--drift-tolerance=16Mi")

    assert repair.code == 0
    assert controllers_outcome(root) == afterward


def test_flag_that_overrides_the_cgroup_is_changed_in_its_own_file(nested: Path) -> None:
    old, new = "/system.slice/kubelet.service", "/kubereserved.slice"
    start = f"{START} --kube-reserved-cgroup={old}"
    write_files(nested, {f"{UNIT}.d/30.conf": service("ExecStart=", start)})
    advice = json.dumps(validate(nested).json["notes"])
    ((flag, file),) = re.findall(r"change (\S+) in (.+?)\. ", advice)

    Path(file).write_text(Path(file).read_text().replace(f"{flag}={old}", f"{flag}={new}"))
    shutil.copytree(nested / f"{TREE}{old}", nested / f"{TREE}{new}")

    assert controllers_outcome(nested) == ("OK", None)
