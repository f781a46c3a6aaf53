"""Tests for memqos record-boot and forecast-reboot."""

import json
import re
import shutil
from pathlib import Path
from typing import Any

import pytest

from memqos.adapters.fleet import forecast as forecasts
from memqos.adapters.node.boot_history import BOOTS
from memqos.memory_manager.reboot.report import NodeForecast
from tests.support.boots import EXAMPLE, running_node
from tests.support.examples import EXAMPLES
from tests.support.program import memqos


@pytest.fixture
def root(tmp_path: Path) -> Path:
    """Create the root of a running node whose kubelet tolerates drift."""
    return running_node(tmp_path / "node")


def compare_exactly(root: Path) -> None:
    """Remove the drift tolerance from the configuration, and re-baseline the checkpoint."""
    path = root / "var/lib/kubelet/config.yaml"
    lines = path.read_text().splitlines(keepends=True)
    options = ("featureGates:", "  MemoryM", "memoryManagerPolicyOptions:", "  memory-drift")
    path.write_text("".join(line for line in lines if not line.startswith(options)))
    result = memqos("rebaseline-checkpoint", "--root", root, "--write", "--no-backup", "--force")
    assert result.code == 0, result.err


def test_kubelet_with_drift_tolerance_passes(root: Path) -> None:
    result = memqos("forecast-reboot", "--root", root)

    assert (result.code, result.err) == (0, "")
    assert result.out.startswith(
        "OK: the startup checks pass after a reboot.\n  This verdict assumes"
    )


def test_kubelet_without_tolerance_fails_unless_rebaselined(root: Path) -> None:
    compare_exactly(root)

    result = memqos("forecast-reboot", "--root", root)

    assert result.code == 1
    assert re.search(r"^node 1 +50% +fails ", result.out, re.MULTILINE)
    assert "Re-baseline the checkpoint before each start of kubelet" in result.out
    assert memqos("forecast-reboot", "--root", root, "--rebaselined").code == 0


@pytest.mark.parametrize(
    "name", ["kubelet.service.wants/memqos-rebaseline.service", "kubelet.service.d/own.conf"]
)
def test_enabled_rebaseline_is_detected_on_node_and_in_snapshot(
    root: Path, tmp_path: Path, name: str
) -> None:
    compare_exactly(root)
    path = root / "etc/systemd/system" / name
    path.parent.mkdir(parents=True)
    text = (EXAMPLES / "systemd/kubelet.service.d/10-memqos.conf").read_text()
    path.write_text(f"{text}Environment=PASSWORD=hunter2\n")
    assert memqos("snapshot", tmp_path / "saved", "--root", root).code == 0

    for source in (root, tmp_path / "saved"):
        result = memqos("forecast-reboot", "--root", source)
        assert result.code == 0
        assert "The checkpoint is re-baselined before each start of kubelet" in result.out
        assert memqos("forecast-reboot", "--root", source, "--not-rebaselined").code == 1
    files = (file for file in (tmp_path / "saved").rglob("*") if file.is_file())
    assert not any(b"hunter2" in file.read_bytes() for file in files)


def test_drop_in_without_the_rebaseline_command_is_ignored(root: Path) -> None:
    compare_exactly(root)
    path = root / "etc/systemd/system/kubelet.service.d/10-memqos.conf"
    path.parent.mkdir(parents=True)
    lines = (EXAMPLES / "systemd/kubelet.service.d/10-memqos.conf").read_text().splitlines(True)
    path.write_text("".join(line for line in lines if "rebaseline-checkpoint" not in line))

    assert memqos("forecast-reboot", "--root", root).code == 1


@pytest.mark.parametrize(
    "unit", ["etc/systemd/system/k3s", "usr/local/lib/systemd/system/rke2-agent"]
)
def test_rebaseline_must_be_wanted_by_the_unit_that_runs_kubelet(
    root: Path, tmp_path: Path, unit: str
) -> None:
    compare_exactly(root)
    (root / unit).parent.mkdir(parents=True, exist_ok=True)
    (root / f"{unit}.service").write_text("[Service]\nExecStart=/usr/local/bin/k3s server\n")
    for number, (name, code) in enumerate((("kubelet", 1), (Path(unit).name, 0))):
        wants = root / f"etc/systemd/system/{name}.service.wants"
        wants.mkdir(parents=True)
        (wants / "memqos-rebaseline.service").touch()
        saved = tmp_path / f"saved-{number}"
        assert memqos("snapshot", saved, "--root", root).code == 0

        assert memqos("forecast-reboot", "--root", root).code == code
        assert memqos("forecast-reboot", "--root", saved).code == code


def test_json_has_memory_ranges_for_each_placement(root: Path) -> None:
    result = memqos("forecast-reboot", "--root", root, "-o", "json")

    (node,) = result.json["nodes"]
    assert node["kernelImage"] == {
        "numaNode": 0,
        "lowestBytes": 35933312,
        "highestBytes": 46137344,
        "source": "iomem",
    }
    assert [placement["numaNode"] for placement in node["landings"]] == [0, 1]
    assert node["landings"][1]["memory"][0] == {
        "numaNode": 0,
        "nowBytes": 993060 * 1024,
        "lowestBytes": 993060 * 1024 + 35933312,
        "highestBytes": 993060 * 1024 + 46137344,
    }


def test_pods_that_no_longer_fit_are_named(root: Path) -> None:
    state = json.loads((root / "var/lib/kubelet/memory_manager_state").read_text())
    uid = next(iter(state["entries"]))
    (root / f"var/log/pods/shop_db-0_{uid}").mkdir(parents=True)

    size = ("--kernel-image-size", "700Mi")
    result = memqos("forecast-reboot", "--root", root, *size)
    pods = {
        "kind": "PodList",
        "apiVersion": "v1",
        "items": [
            {
                "metadata": {"name": "db-1", "namespace": "shop", "uid": uid},
                "spec": {"containers": [{"name": "c", "image": "i"}]},
            }
        ],
    }
    listed = memqos(
        "forecast-reboot", "--root", root, *size, "-f", "-", stdin=json.dumps(pods).encode()
    )

    assert result.code == listed.code == 1
    assert re.search(
        r"shop/db-0 \S+ lacks \S+Mi of memory if the kernel is on NUMA node ", result.out
    )
    assert "\nshop/db-1 " in listed.out


def test_fleet_has_one_row_per_node_worst_first(root: Path, tmp_path: Path) -> None:
    directory = tmp_path / "fleet"
    directory.mkdir()
    assert memqos("snapshot", directory / "a.tar", "--root", root).code == 0
    compare_exactly(root)
    (root / "proc/sys/kernel/random/boot_id").write_text("of another node\n")
    assert memqos("snapshot", directory / "b.tar", "--root", root).code == 0
    shutil.copytree(EXAMPLE, directory / "c")
    (directory / "c/proc/iomem").unlink()

    result = memqos("forecast-reboot", directory)

    lines = result.out.splitlines()
    assert result.code == 1
    assert lines[0] == "FAIL: kubelet may not start after a reboot on 1 of 3 nodes."
    rows = [re.split(" {3,}", line) for line in lines if line.startswith(str(directory))]
    assert [(Path(name).name, status, fix) for name, status, _, fix in rows] == [
        ("b.tar", "may fail", "1"),
        ("c", "unknown", "-"),
        ("a.tar", "starts", "-"),
    ]
    assert "KEP-6232" in lines[1]
    assert "Fix 1 (1 node): Enable memqos-rebaseline.service" in result.out
    assert "/proc/iomem" in result.out.partition("Not checked:")[2]
    assert "Skipped: cpu-manager-state." in result.out
    assert lines[-2] == "With the same kernel, expect about 1 node to fail."
    upgrade = memqos("forecast-reboot", directory, "--kernel-image-size", "60Mi")
    assert "With the new kernel, expect at least 1 node to fail." in upgrade.out


def test_kernel_image_size_is_shown_as_a_range() -> None:
    result = memqos("forecast-reboot", "--root", EXAMPLE, "--kernel-image-size", "44Mi")
    assert "33Mi to 44Mi (75% to 100% of --kernel-image-size)" in result.out


def test_internal_error_on_one_node_does_not_stop_the_others(
    root: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    shutil.copytree(root, tmp_path / "odd")
    monkeypatch.setattr(forecasts, "available_cores", lambda: 1)
    forecast = forecasts.forecast_inputs

    def crash(name: str, *rest: Any) -> NodeForecast:
        if name != str(root):
            raise ZeroDivisionError("what")
        return forecast(name, *rest)

    monkeypatch.setattr(forecasts, "forecast_inputs", crash)
    result = memqos("forecast-reboot", root, tmp_path / "odd", "-o", "json")

    messages = {Path(node["name"]).name: node["message"] for node in result.json["nodes"]}
    assert messages["node"].startswith("the startup checks pass")
    assert "internal error: ZeroDivisionError: what" in messages["odd"]


def test_fleet_prints_each_warning_once(root: Path, tmp_path: Path) -> None:
    for number in range(3):
        copy = shutil.copytree(root, tmp_path / f"fleet/n{number}")
        (copy / "var/lib/kubelet/memory_manager_state").unlink()
        (copy / "proc/sys/kernel/random/boot_id").write_text(f"{number}\n")

    result = memqos("forecast-reboot", tmp_path / "fleet")

    assert result.err == (
        f"memqos: {tmp_path}/fleet/n0 and 2 more: memory_manager_state: no such file; "
        "assuming kubelet's first start\n"
    )


@pytest.mark.parametrize(
    ("arguments", "code", "message"),
    [
        (("/nowhere",), 3, "/nowhere: No such file or directory"),
        (("--root", "/nowhere"), 3, "/nowhere: No such file or directory"),
        (("--root", EXAMPLE, EXAMPLE), 2, "--root and SNAPSHOT cannot be used together"),
        (("--kernel-image-size", "0"), 2, "0 is not the size of a kernel image"),
        (("--root", EXAMPLE, "--kernel-image-size", "44"), 3, "44 bytes is not a plausible"),
        (("--kernel-image-size", "44MB"), 2, "44MB"),
    ],
)
def test_invalid_input_prints_one_error_line(
    arguments: tuple[str, ...], code: int, message: str
) -> None:
    result = memqos("forecast-reboot", *arguments)

    assert (result.code, result.out) == (code, "")
    assert message in result.err
    assert result.err.count("\n") == 1


def test_record_boot_writes_under_the_root_and_prints_the_path(root: Path) -> None:
    result = memqos("record-boot", "--root", root)

    assert (result.code, result.err) == (0, "")
    assert result.out == (
        f"OK: recorded this boot. Kernel 6.12.117 is on NUMA node 0.\n1 boot in {root / BOOTS}\n"
    )
    assert (root / BOOTS).read_text().count("\n") == 1


def test_validation_suggests_a_forecast_only_without_tolerance(root: Path) -> None:
    hint = "forecast-reboot.\n"
    assert hint not in memqos("validate-checkpoint", "--root", root).out
    compare_exactly(root)
    assert hint in memqos("validate-checkpoint", "--root", root).out


def test_damaged_boot_history_warns_until_record_boot_repairs_it(root: Path) -> None:
    assert memqos("record-boot", "--root", root).code == 0
    with (root / BOOTS).open("a") as file:
        file.write('{"bootID": "4f95')
    warning = f"memqos: {root / BOOTS}: line 2 is damaged and was skipped: not JSON\n"

    for command in ("forecast-reboot", "record-boot"):
        result = memqos(command, "--root", root)
        assert (result.code, result.err) == (0, warning)
    assert memqos("forecast-reboot", "--root", root).err == ""


@pytest.mark.parametrize("command", ["record-boot", "watch-oom"])
def test_command_for_a_live_node_rejects_an_archive(command: str, tmp_path: Path) -> None:
    archive = tmp_path / "node.tar"
    archive.touch()

    for name in (archive, "-"):
        result = memqos(command, "--root", name)
        assert (result.code, "expected the root of a running node" in result.err) == (2, True)


def test_tolerance_option_is_labeled_as_a_what_if(root: Path) -> None:
    command = ("forecast-reboot", "--root", root, "--drift-tolerance", "auto", "--kubelet-version")

    for version in ("1.37", "1.38", "1.39"):
        (node,) = memqos(*command, version, "-o", "json").json["nodes"]
        assert "what-if assumes a kubelet with KEP-6232" in node["message"]


def test_fleet_reports_damaged_boot_records_once(root: Path, tmp_path: Path) -> None:
    for number in range(2):
        copy = shutil.copytree(root, tmp_path / f"fleet/n{number}")
        (copy / "var/lib/memqos").mkdir(exist_ok=True)
        (copy / "var/lib/memqos/boots.jsonl").write_text("damaged\n")
        (copy / "proc/sys/kernel/random/boot_id").write_text(f"{number}\n")

    notes = memqos("forecast-reboot", tmp_path / "fleet", "-o", "json").json["notes"]

    assert sum("damaged" in note["message"] for note in notes) == 1


def test_node_with_two_snapshots_counts_once(root: Path, tmp_path: Path) -> None:
    (tmp_path / "fleet").mkdir()
    for boot, name in (("first", "b-old.tar"), ("second", "a-new.tar")):
        (root / "proc/sys/kernel/random/boot_id").write_text(f"{boot}\n")
        assert memqos("record-boot", "--root", root).code == 0
        result = memqos("snapshot", tmp_path / "fleet" / name, "--root", root, "--no-cgroups")
        assert result.code == 0
    nodes = EXAMPLES / "nodes"

    result = memqos("forecast-reboot", tmp_path / "fleet", nodes, nodes / "drifted", "-o", "json")

    names = [Path(node["name"]).name for node in result.json["nodes"]]
    assert names == ["a-new.tar", "corrupt", "lost-dimm", "drifted"]
    assert "skipped 2 snapshots superseded by newer ones\n" in result.err


def test_directory_without_snapshots_exits_3(root: Path, tmp_path: Path) -> None:
    (tmp_path / "empty").mkdir()
    for others in ([], [root]):
        result = memqos("forecast-reboot", tmp_path / "empty", *others, "-o", "json")

        assert result.code == 3
        assert result.json["notes"][0]["message"] == f"{tmp_path}/empty: contains no snapshots"


def test_damaged_archive_does_not_hide_the_other_nodes(root: Path, tmp_path: Path) -> None:
    (tmp_path / "broken.tar").write_bytes(b"broken")

    result = memqos("forecast-reboot", tmp_path / "broken.tar", root, "-o", "json")

    assert result.code == 3
    assert [node["outcome"] for node in result.json["nodes"]] == [None, "starts"]


def test_fleet_lists_the_nodes_whose_kubelet_does_not_start_today_first(
    root: Path, tmp_path: Path
) -> None:
    compare_exactly(root)
    shutil.copytree(EXAMPLES / "nodes/drifted", tmp_path / "with-forecast")
    shutil.copytree(EXAMPLES / "nodes/drifted", tmp_path / "without-iomem")
    (tmp_path / "without-iomem/proc/iomem").unlink()

    result = memqos("forecast-reboot", tmp_path)
    nodes = memqos("forecast-reboot", tmp_path, "-o", "json").json["nodes"]

    lines = result.out.splitlines()
    rows = [re.split(" {3,}", line) for line in lines if line.startswith(str(tmp_path))]
    assert [(Path(row[0]).name, row[1]) for row in rows] == [
        ("with-forecast", "fails now"),
        ("without-iomem", "fails now"),
        ("node", "may fail"),
    ]
    assert "kubelet does not start on 2 nodes" in result.out
    assert [node["startsNow"] for node in nodes] == [True, False, False]


@pytest.fixture
def down(tmp_path: Path) -> Path:
    """Create a snapshot whose kubelet does not start, and that lacks the data for a forecast."""
    path = tmp_path / "down"
    shutil.copytree(EXAMPLES / "nodes/drifted", path)
    (path / "proc/iomem").unlink()
    return path


@pytest.mark.parametrize("form", ["root", "alone", "with a healthy node"])
def test_node_that_does_not_start_today_fails_without_a_forecast(
    root: Path, down: Path, form: str
) -> None:
    arguments = {"root": ("--root", down), "alone": (down,)}.get(form, (root, down))

    result = memqos("forecast-reboot", *arguments)
    document = memqos("forecast-reboot", *arguments, "-o", "json").json

    assert result.code == 1
    assert result.out.startswith("FAIL: kubelet may not start after a reboot on 1 of ")
    assert re.search(f"^{re.escape(str(down))} +fails now ", result.out, re.MULTILINE)
    (finding,) = document["findings"]
    assert finding["code"] == "uncertain"
    assert finding["location"]["file"] == f"{down}/var/lib/kubelet/memory_manager_state"


def test_superseded_snapshot_without_a_forecast_does_not_fail(root: Path, down: Path) -> None:
    assert memqos("record-boot", "--root", root).code == 0
    (down / BOOTS).parent.mkdir(parents=True)
    shutil.copy(root / BOOTS, down / BOOTS)
    (root / "proc/sys/kernel/random/boot_id").write_text("later\n")

    result = memqos("forecast-reboot", root, down, "-o", "json")

    assert result.code == 0
    assert [node["name"] for node in result.json["nodes"]] == [str(root)]


@pytest.mark.parametrize(("node", "is_down"), [("rebooted", True), ("before.tar.gz", False)])
def test_single_node_says_if_kubelet_does_not_start_today(node: str, is_down: bool) -> None:
    result = memqos("forecast-reboot", EXAMPLES / "worker-1" / node)

    assert ("Even without a reboot" in result.out) is is_down
