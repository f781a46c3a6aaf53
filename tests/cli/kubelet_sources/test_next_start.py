"""While kubelet runs, the startup checks use the files of its next start."""

import json
import shutil
from pathlib import Path
from typing import Any

import pytest

from memqos.adapters.fs.host import Host
from memqos.adapters.fs.roots import open_host
from memqos.adapters.node.checkpoint.access import find_unit
from memqos.adapters.node.kubelet.config import KubeletReader
from memqos.adapters.node.records import NEXT_START_RECORD
from tests.support.commands.program import memqos
from tests.support.docs.examples import EXAMPLES
from tests.support.kubelet import installations as nodes
from tests.support.kubelet.installations import FLAGS, Edit, Layout, write_node
from tests.support.memory_manager.nodes import write_files


DROP_IN = f"{nodes.UNIT}.d/20-local.conf"


def cases(layouts: nodes.Layouts) -> list[Any]:
    return [
        pytest.param(make, edit, id=f"{make.__name__}-{edit.name}")
        for make, edits in layouts.items()
        for edit in edits
    ]


def check(root: Path, *options: str) -> Any:
    return json.loads(memqos("validate-checkpoint", "--root", root, "-ojson", *options).out)


def verdict(root: Path, *options: str) -> tuple[str, list[str]]:
    report = check(root, *options)
    return report["status"], [item["code"] for item in report["findings"]]


def skipped(root: Path) -> list[str]:
    return [item["check"] for item in check(root)["skippedChecks"]]


def snapshot(root: Path, *options: str) -> Path:
    saved = root.with_name("snapshot")
    assert memqos("snapshot", "--root", root, saved, *options).code == 0
    return saved


def with_drop_in(*lines: str) -> Layout:
    files = {DROP_IN: nodes.service(*lines)}
    return lambda flags, config: nodes.kubeadm_deb(flags, config).plus(files)


def added(*flags: str) -> Edit:
    return nodes.HEALTHY._replace(flags=[*FLAGS, *flags])


@pytest.mark.sweep(keep=12)
@pytest.mark.parametrize(
    ("make", "edit"), [*cases(nodes.ORDINARY), (nodes.kubeadm_rpm, nodes.STRAY)]
)
def test_ordinary_node_has_one_verdict_if_running_stopped_or_saved(
    tmp_path: Path, make: Layout, edit: Edit
) -> None:
    running = write_node(tmp_path / "running", make, edit)
    stopped = write_node(tmp_path / "stopped", make, edit, is_running=False)

    status, codes = verdict(running, *edit.options)

    # OpenShift can add a reservation that its files lack.
    is_unknown = edit is nodes.MISSPELLED or (make, edit) == (nodes.openshift, nodes.DELETED)
    assert status == ("OK" if edit.starts else "UNKNOWN" if is_unknown else "FAIL")
    assert bool(codes) == (status == "FAIL")
    assert verdict(stopped, *edit.options) == (status, codes)
    saved = snapshot(running, *(["--allow-incomplete"] if make is nodes.k3s else []))
    assert verdict(saved, *edit.options) == (status, codes)


@pytest.mark.sweep(keep=12)
@pytest.mark.parametrize(("make", "edit"), cases(nodes.TRAPS))
def test_misleading_files_cause_no_false_alarm_and_no_silent_ok(
    tmp_path: Path, make: Layout, edit: Edit
) -> None:
    root = write_node(tmp_path / "node", make, edit)

    assert (verdict(root) == ("OK", [])) == edit.starts
    assert verdict(snapshot(root)) == verdict(root)


@pytest.mark.parametrize("edit", [nodes.HEALTHY, nodes.DELETED], ids=["healthy", "edited"])
@pytest.mark.parametrize(
    "make", [nodes.rke2_after_kubeadm, nodes.k3s_after_kubeadm, nodes.kubeadm_after_k3s]
)
def test_leftovers_do_not_count_after_kubelet_stops(
    tmp_path: Path, make: Layout, edit: Edit
) -> None:
    root = write_node(tmp_path, make, edit, is_running=False)

    assert verdict(root) == (("OK", []) if edit.starts else ("FAIL", ["reserved-memory-invalid"]))


@pytest.mark.parametrize(
    "line",
    [
        "ExecStartPre=/opt/bin/sizes /etc/default/kubelet",
        "EnvironmentFile=-/etc/default/%H.env",
        "EnvironmentFile=-/unseen/kubelet.env",
        "EnvironmentFile=-/etc/default",
        f"ExecStart=\nExecStart=/bin/sh -c '{' '.join(nodes.KUBELET)} `/opt/bin/sizes`'",
        "Environment=KUBELET_KUBECONFIG_ARGS=--kubeconfig=/etc/other",
        f"ExecStart=\n{nodes.START} --system-reserved=memory=${{UNSET}}",
        f"EnvironmentFile=\nExecStart=\n{nodes.START} --enable-server $UNSET",
        f"ExecStart=\n{nodes.START} %i",
    ],
)
def test_partial_command_is_listed_as_not_checked(tmp_path: Path, line: str) -> None:
    root = write_node(tmp_path, with_drop_in(line), nodes.DELETED)

    assert verdict(root) == ("OK", [])
    assert "next-start-flags" in skipped(root)


@pytest.mark.parametrize(
    ("names", "expected"),
    [
        (["PATH", "KUBELET_EXTRA_ARGS", "INVOCATION_ID"], ("OK", [])),
        (["PATH", "INVOCATION_ID", "KUBELET_EXTRA_ARGS"], ("FAIL", ["policy-mismatch"])),
    ],
    ids=["from-systemd", "from-a-deleted-line"],
)
def test_flag_from_the_environment_of_systemd_does_not_count_as_deleted(
    tmp_path: Path, names: list[str], expected: tuple[str, list[str]]
) -> None:
    root = write_node(tmp_path / "node", nodes.kubeadm_deb, nodes.DELETED)
    (root / "etc/default/kubelet").write_text("\n")
    (root / "proc/900/environ").write_text("".join(f"{name}=secret\0" for name in names))

    assert verdict(root) == verdict(snapshot(root)) == expected
    assert ("next-start-flags" in skipped(root)) == (expected[0] == "OK")
    assert "secret" not in json.dumps(check(root))


def test_unit_of_another_service_is_ignored(tmp_path: Path) -> None:
    root = write_node(tmp_path, nodes.k0s, nodes.HEALTHY)
    (root / "proc/900/cgroup").write_text("0::/system.slice/containerd.service\n")
    unit = nodes.service("ExecStart=/usr/bin/containerd --config /etc/containerd.toml")
    (root / "etc/systemd/system/containerd.service").write_text(unit)

    assert verdict(root) == ("OK", [])


@pytest.mark.parametrize(
    ("make", "edit"),
    [
        (nodes.script_adds_a_flag, added("--config=/etc/new.yaml")),
        (nodes.script_adds_a_flag, added("--config-dir=/etc/new.d")),
        (nodes.kubeadm_deb, added("--root-dir=/data")),
        (nodes.rke2, added("--feature-gates+=NodeSwap=true", "--kube-reserved=memory=1Gi")),
        (
            with_drop_in("EnvironmentFile=/etc/gone", "ExecStartPre=/bin/touch /etc/gone"),
            nodes.HEALTHY,
        ),
        (with_drop_in("ExecStart=", f'{nodes.START} "--v=2'), nodes.HEALTHY),
        (with_drop_in("ExecStart=", "ExecStart=/opt/start --v=2 \\ "), nodes.HEALTHY),
        (with_drop_in("EnvironmentFile=/etc/default/gone"), nodes.HEALTHY),
    ],
)
def test_unchecked_edit_is_unknown_in_the_result_and_the_metrics(
    tmp_path: Path, make: Layout, edit: Edit
) -> None:
    root = snapshot(write_node(tmp_path / "node", make, edit))

    metrics = memqos("validate-checkpoint", "--root", root, "-oprometheus").out

    assert verdict(root) == ("UNKNOWN", ["flag-edited"])
    assert 'reason="edited-flags-not-checked",starts="unknown"' in metrics
    assert "\nmemqos_kubelet_starts " not in metrics


def test_failure_stays_zero_under_the_warning(tmp_path: Path) -> None:
    edit = nodes.RAISED._replace(fields=nodes.FIELD.fields)
    root = write_node(tmp_path, nodes.script_adds_a_flag, edit)

    metrics = memqos("validate-checkpoint", "--root", root, "-oprometheus").out

    assert "\nmemqos_kubelet_starts 0" in metrics


@pytest.mark.sweep(keep=4)
@pytest.mark.parametrize(
    ("make", "edit", "count"),
    [
        (nodes.kubeadm_deb, nodes.MOVED, 1),
        (nodes.kubeadm_deb, added("--max-pods=9"), 1),
        (nodes.k0s, added("--max-pods=9"), 1),
        *((make, nodes.HEALTHY, 0) for make in nodes.ORDINARY),
    ],
)
def test_ok_mentions_the_reload_only_after_an_edit(
    tmp_path: Path, make: Layout, edit: Edit, count: int
) -> None:
    result = memqos("validate-checkpoint", "--root", write_node(tmp_path, make, edit))

    assert (result.code, result.err.count("daemon-reload")) == (0, count)
    assert "flags after a restart" not in result.out


@pytest.mark.parametrize("make", [nodes.kubeadm_deb, nodes.eks, nodes.rke2, nodes.k0s])
def test_failure_names_only_the_edited_flag(tmp_path: Path, make: Layout) -> None:
    (finding,) = check(write_node(tmp_path, make, nodes.RAISED))["findings"]

    assert "running kubelet in --system-reserved." in finding["message"]
    assert "show-environment" not in finding["advice"]["explanation"]


@pytest.mark.parametrize(
    "command", ["validate-checkpoint", "rebaseline-checkpoint", "doctor", "reserve-memory"]
)
def test_fix_first_questions_that_a_flag_was_deleted(tmp_path: Path, command: str) -> None:
    root = write_node(tmp_path, nodes.kubeadm_deb, nodes.DELETED)

    screen = " ".join(memqos(command, "--root", root).out.split())

    undo, _, steps = screen.partition("If you meant the change")
    assert "restore these settings: - Restore --system-reserved in " in undo
    assert "'systemctl show-environment'" in undo
    assert "kubectl drain" in steps


@pytest.mark.parametrize(
    "make",
    [
        nodes.kubeadm_deb,
        nodes.rke2,
        nodes.script_adds_a_flag,
        with_drop_in("ExecStart=", nodes.START + " ${KUBELET_EXTRA_ARGS}"),
    ],
)
@pytest.mark.parametrize(
    "words",
    [
        "--token=hunter2 --hunter2 --kube-reserved=memory=2Gi",
        "--node-labels=a=1, hunter2",
        "--kube-reserved=hunter2",
        "--container-runtime=hunter2 --memory-swap=hunter2",
        "--config=/etc/new.yaml --token=hunter2",
    ],
)
def test_secret_reaches_no_output(tmp_path: Path, make: Layout, words: str) -> None:
    edit = Edit("secret", starts=False, flags=words.split(), running=[*FLAGS, "--old=hunter2"])
    root = write_node(tmp_path / "node", make, edit)

    outputs = [memqos("doctor", "--root", root, option) for option in ("-v", "-ojson")]
    files = [path.read_text() for path in snapshot(root).rglob("*") if path.is_file()]

    assert "hunter2" not in str([outputs, files])


def test_removed_flag_is_not_checked_if_the_program_is_unknown(tmp_path: Path) -> None:
    root = write_node(tmp_path / "node", nodes.vendor_flags, nodes.HEALTHY)
    assert "flag-invalid" not in skipped(root)

    (root / "proc/900/exe").unlink()

    assert verdict(root) == ("OK", [])
    assert "flag-invalid" in skipped(snapshot(root))


@pytest.mark.parametrize(
    ("edit", "reserved"),
    [
        (nodes.RAISED, "512Mi"),
        (nodes.MISSPELLED, "512Mi"),
        # The running flag and the new file do not add up, so kubelet does not run with both.
        (
            added("--system-reserved=memory=24Mi")._replace(
                fields={**nodes.FIELDS, "kubeReserved": {"memory": "900Mi"}}
            ),
            "24Mi",
        ),
    ],
)
def test_audit_prefers_the_running_flags(tmp_path: Path, edit: Edit, reserved: str) -> None:
    root = write_node(tmp_path / "node", nodes.kubeadm_deb, edit)

    for path in (root, snapshot(root)):
        config = KubeletReader(open_host(path)).for_audit().config
        assert config is not None
        assert str(config.system_reserved["memory"]) == reserved


@pytest.mark.parametrize(("has_full_command", "codes"), [(True, []), (False, ["flag-edited"])])
def test_snapshot_keeps_the_key_that_0_8_0_wrote(
    tmp_path: Path, has_full_command: bool, codes: list[str]
) -> None:
    root = snapshot(write_node(tmp_path / "node", nodes.kubeadm_deb, nodes.HEALTHY))
    record = root / "memqos/kubelet-edited-flags.json"
    assert json.loads(record.read_text())["isWhole"] is True
    edit: Any = {"flag": "system-reserved", "values": [], "file": f"/{nodes.UNIT}", "line": None}
    record.write_text(json.dumps({"isWhole": has_full_command, "edits": [edit]}))

    assert verdict(root) == ("UNKNOWN" if codes else "OK", codes)


def test_snapshot_of_0_7_0_keeps_its_warning(tmp_path: Path) -> None:
    root = snapshot(write_node(tmp_path / "node", nodes.kubeadm_deb, nodes.HEALTHY))
    edit: Any = {"flag": "system-reserved", "values": [], "file": f"/{nodes.UNIT}", "line": None}
    (root / NEXT_START_RECORD).write_text(json.dumps([edit]))

    assert verdict(root) == ("UNKNOWN", ["flag-edited"])


def test_snapshot_of_0_7_0_without_an_edit_has_only_the_running_flags(tmp_path: Path) -> None:
    root = snapshot(write_node(tmp_path / "node", nodes.kubeadm_deb, nodes.HEALTHY))
    (root / NEXT_START_RECORD).unlink()

    config = KubeletReader(Host(str(root))).config

    start = config.source.next_start if config else None
    assert start is not None
    assert not start.checks_file_flags


def test_snapshot_with_an_edit_of_an_unknown_flag_gives_no_verdict(tmp_path: Path) -> None:
    root = snapshot(write_node(tmp_path / "node", nodes.kubeadm_deb, nodes.HEALTHY))
    edit: Any = {"flag": "unheard", "values": [], "file": f"/{nodes.UNIT}", "line": None}
    (root / NEXT_START_RECORD).write_text(json.dumps({"edits": [edit]}))

    assert verdict(root) == ("UNKNOWN", [])


@pytest.mark.parametrize(("edit", "status"), [(nodes.HEALTHY, "OK"), (nodes.RAISED, "FAIL")])
def test_k3s_in_another_cgroup_keeps_the_flags_of_its_unit(
    tmp_path: Path, edit: Edit, status: str
) -> None:
    def make(flags: list[str], config: str) -> nodes.Node:
        start = " --kubelet-arg=".join(["ExecStart=/usr/local/bin/k3s server", *flags])
        files = {"etc/systemd/system/k3s.service": nodes.service(start)}
        return nodes.k3s_after_kubeadm([], config).plus(files)._replace(cgroup="/k3s")

    assert check(write_node(tmp_path, make, edit))["status"] == status


def test_drop_in_without_a_section_has_no_effect(tmp_path: Path) -> None:
    root = write_node(tmp_path, with_drop_in(), nodes.HEALTHY)
    (root / DROP_IN).write_text(f"ExecStart=\n{nodes.START} --max-pods=9\n")

    assert verdict(root) == ("OK", [])


def test_partial_rke2_command_uses_the_original_file_if_it_is_visible(tmp_path: Path) -> None:
    edit = nodes.FIELD._replace(flags=[*FLAGS, "--node-labels+=a=b"])
    root = write_node(tmp_path, nodes.rke2, edit)
    assert verdict(root) == ("FAIL", ["reserved-memory-invalid"])

    (root / "etc/rancher/rke2/kubelet.yaml").unlink()

    assert verdict(root) == ("OK", [])


@pytest.mark.parametrize(
    ("edit", "codes"), [(nodes.HEALTHY, []), (added("--config=/etc/new.yaml"), ["flag-edited"])]
)
def test_rke2_before_1_32_passes_the_file_on(tmp_path: Path, edit: Edit, codes: list[str]) -> None:
    def make(flags: list[str], config: str) -> nodes.Node:
        node = nodes.rke2(flags, config)
        argv = [word for word in node.argv if not word.startswith("--config-dir")]
        return node._replace(argv=[*argv, "--config=/etc/rancher/rke2/kubelet.yaml"], generated={})

    root = write_node(tmp_path, make, edit._replace(installed="1.31"))

    assert verdict(root) == ("UNKNOWN" if codes else "OK", codes)


def test_fix_questions_that_an_overriding_flag_was_deleted(tmp_path: Path) -> None:
    edit = nodes.RAISED._replace(running=[*nodes.RAISED.flags, nodes.SYSTEM])
    root = write_node(tmp_path / "node", nodes.kubeadm_deb, edit)

    for path in (root, snapshot(root)):
        (finding,) = check(path)["findings"]
        assert "--system-reserved" in finding["advice"]["condition"]


@pytest.mark.parametrize("is_running", [True, False])
def test_missing_configuration_file_is_not_replaced(tmp_path: Path, is_running: bool) -> None:
    edit = added("--config=/var/lib/kubelet/config.yml")
    root = write_node(tmp_path / "node", nodes.kubeadm_deb, edit, is_running=is_running)

    assert verdict(root) == verdict(snapshot(root, "--allow-incomplete")) == ("UNKNOWN", [])


@pytest.mark.parametrize(
    ("options", "codes"), [([], ["flag-edited"]), (["--system-reserved=memory=2Gi"], [])]
)
def test_reservation_names_an_edit_that_it_leaves_out(
    tmp_path: Path, options: list[str], codes: list[str]
) -> None:
    root = write_node(tmp_path, nodes.script_adds_a_flag, nodes.RAISED)

    report = memqos("reserve-memory", "--root", root, "-ojson", *options).json

    assert [item["code"] for item in report["findings"]] == codes
    assert "next-start-flags" in [item["check"] for item in report["skippedChecks"]]


def test_plan_lists_a_partial_command_as_not_checked(tmp_path: Path) -> None:
    root = write_node(tmp_path, nodes.script_adds_a_flag, nodes.RAISED)
    (root / "sys/fs/cgroup/kubepods").mkdir(parents=True)
    (root / "sys/fs/cgroup/cgroup.controllers").write_text("memory\n")
    (root / "sys/fs/cgroup/kubepods/memory.max").write_text("max\n")

    report = memqos("plan-cgroups", "--root", root, "-ojson").json

    assert report["status"] == "OK"
    assert "next-start-flags" in [item["check"] for item in report["skippedChecks"]]


@pytest.mark.parametrize("flags", [[], ["--fail-swap-on=false"]])
def test_deleted_config_flag_fails_if_running_or_stopped(tmp_path: Path, flags: list[str]) -> None:
    make = with_drop_in("Environment=KUBELET_CONFIG_ARGS=")
    edit = nodes.HEALTHY._replace(flags=flags)

    status, codes = verdict(write_node(tmp_path / "running", make, edit))

    assert status == "FAIL"
    stopped = write_node(tmp_path / "stopped", make, edit, is_running=False)
    assert verdict(stopped) == verdict(snapshot(stopped)) == (status, codes)
    (finding,) = check(stopped)["findings"]
    assert "--config" in finding["advice"]["condition"]


def test_config_flag_that_no_file_has_any_more_is_the_undo(tmp_path: Path) -> None:
    edit = nodes.HEALTHY._replace(flags=[])
    root = write_node(tmp_path / "node", nodes.kubeadm_deb, edit, is_running=False)
    (drop_in,) = root.rglob("10-kubeadm.conf")
    drop_in.write_text(drop_in.read_text().replace("--config=/var/lib/kubelet/config.yaml", ""))

    (finding,) = check(root)["findings"]

    assert "--config" in finding["advice"]["condition"]
    assert "without a drain" not in finding["advice"]["explanation"]


def test_fix_for_two_lost_policies_is_printed_once(tmp_path: Path) -> None:
    root = write_node(
        tmp_path, nodes.kubeadm_deb, nodes.HEALTHY._replace(flags=[]), is_running=False
    )
    state = '{"policyName":"static","defaultCpuSet":"0-15"}'
    write_files(root, {"var/lib/kubelet/cpu_manager_state": state})

    screen = memqos("validate-checkpoint", "--root", root).out

    assert "error[cpu-manager-state]" in screen
    assert screen.count("kubectl drain") == 1


def test_removed_flag_that_only_the_old_process_has_is_no_error(tmp_path: Path) -> None:
    edit = nodes.UPGRADED._replace(flags=FLAGS)

    assert verdict(write_node(tmp_path, nodes.script_adds_a_flag, edit)) == ("OK", [])


def test_empty_cpu_manager_option_is_invalid(tmp_path: Path) -> None:
    root = write_node(tmp_path, nodes.kubeadm_deb, added("--cpu-manager-policy-options="))

    assert verdict(root) == ("FAIL", ["flag-invalid"])


@pytest.mark.parametrize(
    ("cgroup", "is_enabled", "status"),
    [
        ("/system.slice/containerd.service", False, "FAIL"),
        ("/system.slice/absent.service", False, "FAIL"),
        ("/system.slice/agent.service", True, "FAIL"),
        ("/system.slice/agent.service", False, "OK"),
        ("/system.slice/docker-0123456789ab.scope", True, "OK"),
        ("/system.slice/containerd.service/0123456789ab", True, "OK"),
    ],
)
def test_usual_unit_counts_unless_something_else_starts_kubelet(
    tmp_path: Path, cgroup: str, is_enabled: bool, status: str
) -> None:
    root = write_node(tmp_path, nodes.kubeadm_deb, nodes.RAISED)
    (root / "proc/900/cgroup").write_text(f"0::{cgroup}\n")
    for name in ("containerd", "agent"):
        (root / nodes.UNIT).with_stem(name).write_text(nodes.service(f"ExecStart=/bin/{name}"))
    if not is_enabled:
        (root / nodes.WANTS / "kubelet.service").unlink()

    assert verdict(root) == (status, [] if status == "OK" else ["reserved-memory-invalid"])


def test_fix_stops_k0s_and_not_the_service_of_its_cgroup(tmp_path: Path) -> None:
    root = write_node(tmp_path, nodes.k0s, nodes.RAISED)
    (root / "proc/900/cgroup").write_text("0::/system.slice/containerd.service\n")
    (root / "run/systemd/system").mkdir(parents=True)

    assert find_unit(open_host(root)) == "k0sworker"


def test_repeated_keys_of_rke2_replace_or_append(tmp_path: Path) -> None:
    root = write_node(tmp_path, nodes.rke2, nodes.HEALTHY._replace(flags=[]))
    file = root / "etc/rancher/rke2/config.yaml"
    appended = "".join(f"kubelet-arg+: ['{flag}']\n" for flag in FLAGS)
    file.write_text(f"kubelet-arg: [kube-reserved=memory=9Gi]\n{file.read_text()}{appended}")

    assert verdict(root) == ("OK", [])
    assert "next-start-flags" not in skipped(root)


@pytest.mark.parametrize(
    "file", ["etc/rancher/rke2/config.yaml", "usr/local/lib/systemd/system/rke2-agent.service"]
)
def test_syntax_error_is_named_and_stops_no_audit_or_snapshot(tmp_path: Path, file: str) -> None:
    root = write_node(tmp_path / "node", nodes.rke2, nodes.HEALTHY)
    (root / file).write_text((root / file).read_text().rstrip() + ' "')

    (finding,) = check(snapshot(root))["findings"]

    assert (finding["code"], finding["location"]["file"]) == ("flag-edited", f"/{file}")
    assert KubeletReader(open_host(root)).for_audit().config is not None


@pytest.mark.parametrize(
    ("line", "code"),
    [("EnvironmentFile=/etc/default/sizes", "flag-edited"), (nodes.START, "unit-invalid")],
)
def test_drift_behind_a_unit_that_cannot_start_is_still_repaired(
    tmp_path: Path, line: str, code: str
) -> None:
    root = shutil.copytree(EXAMPLES / "worker-1/rebooted", tmp_path / "node")
    command = "ExecStart=/usr/bin/kubelet --config=/var/lib/kubelet/config.yaml"
    write_files(root, {nodes.UNIT: nodes.service(command, line), "etc/default/kubelet": ""})

    drift, unit = check(root)["findings"]

    assert (drift["code"], unit["code"]) == ("total-differs", code)
    assert drift["advice"]["condition"]
    assert any("--write" in (step["argv"] or ()) for step in drift["advice"]["steps"])
    assert memqos("rebaseline-checkpoint", "--root", root, "--write", "-ojson").json["written"]
