"""Without a process, the checks find the unit that will start kubelet."""

from pathlib import Path

import pytest

from memqos.adapters.fs.host import Host
from memqos.adapters.node.cpus import read_hardware
from memqos.adapters.node.kubelet.config import KubeletReader
from memqos.adapters.node.kubelet.service.root_dir import find_root_dir
from memqos.kubelet.validation.next_start import explain_failures
from memqos.kubelet.validation.review import review_config
from tests.support.commands.program import memqos
from tests.support.kubelet import installations as nodes
from tests.support.kubelet.installations import (
    CONFIG,
    FLAGS,
    KUBELET,
    START,
    UNIT,
    service,
    variable,
)
from tests.support.kubelet.processes import add_process


SETTINGS = nodes.config_text(nodes.FIELDS)
KUBEADM = nodes.kubeadm_deb(FLAGS, SETTINGS).files
ALL_FLAGS = [*FLAGS, "--kube-reserved=memory=412Mi", "--eviction-hard=memory.available<100Mi"]
MICROK8S = {"var/snap/microk8s/current/args/kubelet": "\n".join(ALL_FLAGS)}
OLD_K3S = {"etc/systemd/system/k3s.service": service("ExecStart=/bin/k3s server")}
K0S_UNIT = "etc/systemd/system/k0sworker.service"
OLD_K0S = {K0S_UNIT: service('ExecStart=/bin/k0s worker "--debug')}
BAD_K3S = {**OLD_K3S, "etc/rancher/k3s/config.yaml": "kubelet-arg: [root-dir=/a, memory-swap=1]"}
NO_DROP_IN = {path: text for path, text in KUBEADM.items() if "10-kubeadm" not in path}
ONLY_FLAGS = " ".join(["ExecStart=/usr/bin/kubelet", KUBELET[1], *ALL_FLAGS])


def kubeadm_with(*lines: str, name: str = "20-local") -> dict[str, str]:
    return {**KUBEADM, f"{UNIT}.d/{name}.conf": service(*lines)}


def config_flag_in(file: str) -> dict[str, str]:
    fields = {
        "memoryManagerPolicy": "Static",
        "kubeReserved": {"memory": "924Mi"},
        "reservedMemory": [{"numaNode": node, "limits": {"memory": "512Mi"}} for node in (0, 1)],
    }
    start = f"ExecStart=/usr/bin/kubelet {KUBELET[1]} $ARGS"
    return {UNIT: service(f"EnvironmentFile={file}", start), CONFIG: nodes.config_text(fields)}


def stopped_node(root: Path, files: dict[str, str], enabled: str = "kubelet") -> Path:
    node = nodes.Node({**files, "etc/passwd": ""}, [], f"/{enabled}.service")
    nodes.write_node(root, lambda *_: node, nodes.HEALTHY, is_running=False)
    for name in ("home", "run"):
        (root / name).mkdir(exist_ok=True)
    return root


def verdict(root: Path) -> tuple[str, list[str]]:
    report = memqos("validate-checkpoint", "--root", root, "-ojson").json
    return report["status"], [item["code"] for item in report["findings"]]


def is_repaired(root: Path) -> bool:
    (root / "sys/devices/system/node/node0/meminfo").write_text("Node 0 MemTotal: 32650000 kB\n")
    memqos("rebaseline-checkpoint", "--root", root, "--write")
    return str(32650000 << 10) in (root / "var/lib/kubelet/memory_manager_state").read_text()


HEALTHY = {
    "optional file in /run": (config_flag_in("-/run/node/env"), "kubelet"),
    "required file in /run": (config_flag_in("/run/env"), "kubelet"),
    "optional file in /home": (config_flag_in("-/home/core/env"), "kubelet"),
    "required file in /home": (config_flag_in("/home/core/env"), "kubelet"),
    "required file directly in /home": (config_flag_in("/home/env"), "kubelet"),
    "required file in CoreOS's home": (config_flag_in("/var/home/core/env"), "kubelet"),
    "broken line in a variable": (kubeadm_with('Environment="NO_PROXY=a,\\ ', 'b"'), "kubelet"),
    "renamed k3s and k0s": (
        {
            "etc/rancher/k3s/config.yaml": nodes.kubelet_arg(ALL_FLAGS),
            K0S_UNIT: service("ExecStart=/bin/k0s worker --config=/etc/k0s/k0s.yaml"),
        },
        "k3s-edge",
    ),
    "snap on EKS and disabled k3s": (
        {
            "etc/kubernetes/kubelet/kubelet-config.json": config_flag_in("")[CONFIG],
            "etc/rancher/k3s/config.yaml": nodes.kubelet_arg(["--max-pods=200"]),
            **OLD_K3S,
        },
        "snap.kubelet-eks.daemon",
    ),
    "MicroK8s and k3s": (MICROK8S | OLD_K3S, "none"),
    "MicroK8s and broken leftovers": (MICROK8S | BAD_K3S | nodes.OLD_KUBEADM, "none"),
    "only flags and k3s": ({UNIT: service(ONLY_FLAGS)} | BAD_K3S, "kubelet"),
    "kubeadm and mistyped k0s": (KUBEADM | OLD_K0S, "none"),
    "unit that is only a stub": (KUBEADM | OLD_K3S, "none"),
    "k3s after kubeadm reset": (
        nodes.k3s(FLAGS, SETTINGS).files | {UNIT: service(START)},
        "kubelet",
    ),
    "copy without /etc/systemd": (NO_DROP_IN, "none"),
    "--config-dir instead of --config": (
        kubeadm_with("Environment=KUBELET_CONFIG_ARGS=--config-dir=/etc/kubelet.d")
        | {"etc/kubelet.d/10-node.conf": SETTINGS},
        "kubelet",
    ),
    "oneshot": (kubeadm_with("Type=oneshot", f"{START} $KUBELET_EXTRA_ARGS"), "kubelet"),
    "open quote": (
        KUBEADM | {"etc/default/kubelet": variable("KUBELET_EXTRA_ARGS", FLAGS)[:-2]},
        "kubelet",
    ),
}


@pytest.mark.parametrize("name", HEALTHY)
def test_healthy_node_passes_and_is_repaired(tmp_path: Path, name: str) -> None:
    root = stopped_node(tmp_path, *HEALTHY[name])

    assert verdict(root) == ("OK", [])
    assert is_repaired(root)


@pytest.mark.parametrize(
    ("files", "code"),
    [
        (kubeadm_with(f"{START} $KUBELET_EXTRA_ARGS"), "unit-invalid"),
        (kubeadm_with("EnvironmentFile=/etc/proxy/env"), "flag-edited"),
        (kubeadm_with("Environment=GOMAXPROCS=4", name="10-kubeadm"), "flag-edited"),
        (kubeadm_with("ExecStart=", ONLY_FLAGS), "flag-edited"),
        (NO_DROP_IN, "flag-edited"),
        (kubeadm_with("ExecStart=", f"{START} \\ ", " ".join(FLAGS)), "flag-invalid"),
        (
            kubeadm_with(
                "ExecStart=", "ExecStart=/bin/sh -c 'exec \\ ", " ".join([*KUBELET, *FLAGS, "'"])
            ),
            "flag-invalid",
        ),
    ],
)
def test_mistake_in_the_unit_is_reported_and_blocks_no_repair(
    tmp_path: Path, files: dict[str, str], code: str
) -> None:
    root, snapshot = stopped_node(tmp_path / "node", files), tmp_path / "snapshot"
    memqos("snapshot", "--root", root, snapshot)

    assert verdict(root)[1] == verdict(snapshot)[1] == [code]
    assert is_repaired(root)


def test_deleted_drop_in_is_restored_before_a_drain(tmp_path: Path) -> None:
    root = stopped_node(tmp_path, NO_DROP_IN | {"etc/default/kubelet": ""})

    advice = memqos("validate-checkpoint", "--root", root, "-ojson").json["findings"][0]["advice"]

    assert "--config" in advice["condition"]
    assert "10-kubeadm.conf" in advice["explanation"]


def test_package_without_flags_does_not_hide_the_checkpoint_of_k0s(tmp_path: Path) -> None:
    files = {
        UNIT: service("ExecStart=/usr/bin/kubelet"),
        K0S_UNIT: service("ExecStart=/bin/k0s worker --token-file=/etc/k0s/token"),
    }
    root = stopped_node(tmp_path, files, "k0sworker")
    nodes.enable(root, "kubelet.service")

    assert find_root_dir(Host(str(root))) == "/var/lib/k0s/kubelet"


def test_unreadable_configuration_does_not_select_a_leftover(tmp_path: Path) -> None:
    root = stopped_node(tmp_path, KUBEADM | BAD_K3S)
    (root / CONFIG).unlink()
    (root / CONFIG).symlink_to("/home/core/kubelet.yaml")

    assert find_root_dir(Host(str(root))) == "/var/lib/kubelet"


def test_enabled_leftover_does_not_displace_a_script(tmp_path: Path) -> None:
    files = config_flag_in("") | {UNIT: service("ExecStart=/opt/bin/start")} | BAD_K3S
    root = stopped_node(tmp_path, files)
    nodes.enable(root, "k3s.service")

    assert is_repaired(root)


def test_two_enabled_installers_leave_the_result_open_until_one_is_disabled(
    tmp_path: Path,
) -> None:
    root = stopped_node(tmp_path / "node", KUBEADM | nodes.k3s(nodes.RAISED.flags, SETTINGS).files)
    nodes.enable(root, "k3s.service")
    memqos("snapshot", "--root", root, "--no-cgroups", tmp_path / "saved")

    assert verdict(root) == verdict(tmp_path / "saved") == ("UNKNOWN", ["flag-edited"])
    (root / nodes.WANTS / "kubelet.service").unlink()
    assert verdict(root) == ("FAIL", ["reserved-memory-invalid"])


def test_enabled_unit_of_a_reset_kubeadm_is_a_leftover(tmp_path: Path) -> None:
    root = stopped_node(tmp_path, KUBEADM | nodes.k3s(FLAGS, SETTINGS).files)
    nodes.enable(root, "k3s.service")
    (root / CONFIG).unlink()

    assert verdict(root) == ("OK", [])


def test_masked_unit_is_not_enabled(tmp_path: Path) -> None:
    root = stopped_node(tmp_path, nodes.k3s_after_kubeadm(FLAGS, SETTINGS).files, "k3s")
    nodes.enable(root, "kubelet.service")
    (root / UNIT).symlink_to("/dev/null")

    assert verdict(root) == ("OK", [])


VENDOR_UNIT = "usr/lib/systemd/system/kubelet.service"
ONLY_CONFIG = {CONFIG: config_flag_in("")[CONFIG]}


@pytest.mark.parametrize(
    "files", [MICROK8S, ONLY_CONFIG, ONLY_CONFIG | {VENDOR_UNIT: KUBEADM[VENDOR_UNIT]}]
)
def test_masked_unit_that_is_not_used_is_a_leftover(tmp_path: Path, files: dict[str, str]) -> None:
    root = stopped_node(tmp_path, files, "docker")
    (root / UNIT).symlink_to("/dev/null")

    assert verdict(root) == ("OK", [])


#: Units that ``systemctl start`` refuses, and the file to correct. None is a link to /dev/null.
REFUSED = {
    "masked": (KUBEADM, UNIT, None),
    "masked until a reboot": (KUBEADM, "run/systemd/system/kubelet.service", None),
    "empty file": (KUBEADM, UNIT, ""),
    "empty packaged file": (KUBEADM, VENDOR_UNIT, ""),
    "empty ExecStart": (KUBEADM, f"{UNIT}.d/20-local.conf", service("ExecStart=")),
    "no ExecStart": ({CONFIG: KUBEADM[CONFIG]}, UNIT, service("Restart=always")),
}


def refused_node(root: Path, name: str) -> Path:
    """Write a node whose unit is refused, and return the file that causes it."""
    files, path, text = REFUSED[name]
    file = stopped_node(root, files) / path
    file.parent.mkdir(parents=True, exist_ok=True)
    if text is None:
        file.symlink_to("/dev/null")
    else:
        file.write_text(text)
    return file


@pytest.mark.parametrize("is_running", [False, True])
@pytest.mark.parametrize("name", REFUSED)
def test_refused_unit_is_named(tmp_path: Path, name: str, is_running: bool) -> None:
    file = refused_node(tmp_path, name)
    if is_running:
        add_process(tmp_path, 900, *nodes.kubeadm_deb(FLAGS, SETTINGS).argv)

    report = memqos("validate-checkpoint", "--root", tmp_path, "-ojson").json

    code = "unit-invalid" if "ExecStart" in name else "flag-edited"
    mistakes = [item for item in report["findings"] if item["code"] == code]
    assert [item["location"]["file"] for item in mistakes] == [str(file)]


@pytest.mark.parametrize("name", REFUSED)
def test_refused_unit_comes_before_a_drain(tmp_path: Path, name: str) -> None:
    file = refused_node(tmp_path / "node", name)
    (tmp_path / "node/etc/default").mkdir(exist_ok=True)
    (tmp_path / "node/etc/default/kubelet").write_text("")  # The policy is now None.
    memqos("snapshot", "--root", tmp_path / "node", tmp_path / "copy.tar.gz")

    for root in ("node", "copy.tar.gz"):
        report = memqos("validate-checkpoint", "--root", tmp_path / root, "-ojson").json
        advice = report["findings"][0]["advice"]

        assert str(file.relative_to(tmp_path / "node")) in advice["explanation"]
        assert (advice["condition"], advice["steps"]) == ("kubelet's unit has been corrected.", [])


def test_relative_link_masks_the_unit(tmp_path: Path) -> None:
    (stopped_node(tmp_path, KUBEADM) / UNIT).symlink_to("../../../dev/null")

    assert verdict(tmp_path) == ("UNKNOWN", ["flag-edited"])


def test_drift_is_repaired_although_the_unit_is_masked(tmp_path: Path) -> None:
    refused_node(tmp_path, "masked")

    assert is_repaired(tmp_path)


@pytest.mark.parametrize(("program", "status"), [("kubelite", "OK"), ("microshift", "UNKNOWN")])
def test_enabled_leftover_does_not_displace_a_process_without_flags(
    tmp_path: Path, program: str, status: str
) -> None:
    root = stopped_node(tmp_path, MICROK8S | nodes.OLD_KUBEADM | OLD_K0S)
    add_process(root, 900, program)

    assert verdict(root) == (status, [])


def test_unit_without_config_says_that_the_default_file_is_unused(tmp_path: Path) -> None:
    files = {UNIT: service(f"ExecStart=/usr/bin/kubelet {KUBELET[1]}"), CONFIG: SETTINGS}

    result = memqos("validate-checkpoint", "--root", stopped_node(tmp_path, files))

    assert result.code == 1
    assert "restore the flag" in result.err


@pytest.mark.parametrize("is_enabled", [False, True])
def test_checkpoint_breaks_a_tie_with_microk8s(tmp_path: Path, is_enabled: bool) -> None:
    unit, directory = "snap.microk8s.daemon-kubelite.service", "var/snap/microk8s/common/kubelet"
    files = dict.fromkeys(MICROK8S, "--root-dir=${SNAP_COMMON}/kubelet\n--fail-swap-on=false")
    files[f"etc/systemd/system/{unit}"] = service("ExecStart=/usr/bin/snap run microk8s")
    root = stopped_node(tmp_path, KUBEADM | files, "kubelet" if is_enabled else "none")
    if is_enabled:
        nodes.enable(root, unit)

    assert verdict(root) == ("OK", [])
    assert is_repaired(root)

    (root / directory).mkdir(parents=True)
    (root / directory / "memory_manager_state").touch()
    assert find_root_dir(Host(str(root))) == f"/{directory}"


def test_enabled_k0s_does_not_displace_a_renamed_k3s(tmp_path: Path) -> None:
    unit = {"etc/systemd/system/k3s-edge.service": service("ExecStart=/bin/k3s server")}
    root = stopped_node(tmp_path, HEALTHY["renamed k3s and k0s"][0] | unit, "k3s-edge")
    nodes.enable(root, "k0sworker.service")

    assert verdict(root) == ("OK", [])
    assert is_repaired(root)


@pytest.mark.parametrize(
    ("flags", "status"),
    [
        ("$$(/opt/bin/sizes)", "UNKNOWN"),
        (f"{nodes.POLICY} `/opt/bin/sizes`", "UNKNOWN"),
        (f'{nodes.POLICY} "{nodes.NUMA}" --system-reserved=memory=$$(size)', "UNKNOWN"),
        (f'{nodes.POLICY} "{nodes.NUMA}" {nodes.SYSTEM} --node-ip=$$(hostname -i)', "OK"),
    ],
)
def test_computed_flags_do_not_fail_or_block_a_repair(
    tmp_path: Path, flags: str, status: str
) -> None:
    unit = service(f"ExecStart=/bin/sh -c 'exec {' '.join(KUBELET)} {flags}'")
    root = stopped_node(tmp_path / "node", {UNIT: unit, CONFIG: SETTINGS})
    memqos("snapshot", "--root", root, "--allow-incomplete", tmp_path / "snapshot")

    assert verdict(root) == verdict(tmp_path / "snapshot") == (status, [])
    assert is_repaired(root)

    (root / "var/lib/kubelet/memory_manager_state").unlink()
    assert verdict(root)[0] != "FAIL"


def test_masked_unit_comes_before_the_fix_of_each_rejected_setting(tmp_path: Path) -> None:
    refused_node(tmp_path, "masked")
    invalid = {"memoryThrottlingFactor": 2, "topologyManagerPolicy": "numa"}
    (tmp_path / CONFIG).write_text(nodes.config_text(nodes.FIELDS | invalid))

    findings = memqos("validate-checkpoint", "--root", tmp_path, "-ojson").json["findings"]

    conditions = [item["advice"]["condition"] for item in findings if item["severity"] == "error"]
    assert conditions == ["kubelet's unit has been corrected."] * 2


def test_masked_unit_withholds_the_edit_of_a_rejected_setting(tmp_path: Path) -> None:
    refused_node(tmp_path, "masked")
    (tmp_path / CONFIG).write_text(nodes.config_text(nodes.FIELD.fields))
    host = Host(str(tmp_path))
    config = KubeletReader(host).config
    assert config is not None
    report = review_config(config, 34, read_hardware(host), kep_6232=True).report
    assert report.findings[0].advice.steps

    advice = explain_failures(report, config).findings[0].advice

    assert (advice.condition, advice.steps) == ("kubelet's unit has been corrected.", ())


def test_invisible_character_in_another_key_of_k3s_is_no_refusal(tmp_path: Path) -> None:
    root = nodes.write_node(tmp_path, nodes.k3s, nodes.HEALTHY, is_running=False)
    with (root / "etc/rancher/k3s/config.yaml").open("a", encoding="utf-8") as file:
        file.write("\u200bdebug: true\n")

    assert memqos("validate-checkpoint", "--root", root).code == 0
