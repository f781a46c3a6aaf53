"""Run the commands in the guides that read from Prometheus, Talos or the journal.

Prometheus is real. `talosctl`, `journalctl`, `dmesg` and `kubectl` are shell functions that print
saved files.
"""

import json
import re
import shutil
from datetime import datetime
from pathlib import Path
from textwrap import dedent

import pytest

from memqos.adapters.node.kubelet import given_config
from memqos.kubelet.sources.node.other_ways import NodeRoot
from tests.support.commands.cases import CASES
from tests.support.commands.program import memqos
from tests.support.docs.examples import EXAMPLES
from tests.support.docs.snippets import copy_kubelet_files, run_shell, snippet, verdicts
from tests.support.inputs.archives import extract_archive
from tests.support.kubelet.installations import (
    FIELD,
    HEALTHY,
    RAISED,
    UPGRADED,
    Edit,
    Layout,
    Node,
    aks,
    config_text,
    eks,
    gke,
    k0s,
    kubeadm_deb,
    kubeadm_rpm,
    kubespray,
    openshift,
    variable,
    write_node,
)
from tests.support.memory_manager.nodes import HEAD
from tests.support.paths import ROOT
from tests.support.tools.programs import tool
from tests.support.tools.prometheus import fill, prometheus


NODE = EXAMPLES / "worker-1"
TALOS = ROOT / "tests/data/inputs/oom"
KUBECTL = f"kubectl() {{ cat '{NODE}/pods.json'; }}\n"


def test_quoted_error_is_in_the_log_of_a_real_kubelet() -> None:
    error = snippet("docs/kubelet-does-not-start.md", "[memorymanager]").strip()

    assert error in (NODE / "kubelet.log").read_text(encoding="utf-8")


def test_kubeadm_patch_has_every_field_that_the_checkpoint_needs() -> None:
    config = HEAD + dedent(snippet("docs/numa.md", "memoryManagerPolicy: Static"))
    options = ("--root", EXAMPLES / "before-reboot", "--kubelet-config", "-")

    assert memqos("validate-checkpoint", *options, stdin=config.encode()).code == 0
    assert memqos("validate-checkpoint", *options, stdin=HEAD.encode()).code == 1


def test_documented_repair_updates_the_checkpoint_while_kubelet_is_stopped(tmp_path: Path) -> None:
    node = shutil.copytree(NODE / "rebooted", tmp_path / "node")
    (node / "proc/4711").mkdir()
    (node / "proc/4711/comm").write_text("kubelet\n")
    (node / "proc/4711/cmdline").write_text("kubelet\0")
    functions = """
        sudo() { "$@" --root .; }
        systemctl() { if [ "$1" = stop ]; then rm -r proc/4711; fi; }
    """

    run_shell(functions + snippet("docs/kubelet-does-not-start.md", "systemctl stop"), node)

    assert memqos("validate-checkpoint", "--root", node, "-o", "json").json["kubeletStarts"]


@pytest.mark.parametrize(
    "diagnose",
    [
        snippet("docs/doctor.md", "sudo memqos doctor"),
        snippet("docs/doctor.md", "sudo memqos snapshot"),
    ],
    ids=["node", "snapshot"],
)
def test_doctor_guide_finds_the_stalled_container(diagnose: str, tmp_path: Path) -> None:
    tools = f"""
    sudo() {{ "$@" --root '{NODE}/after.tar.gz'; }}
    dmesg() {{ echo '[    0.000000] Linux version 6.12'; }}
    """
    save_pods = snippet("docs/doctor.md", "> pods.json")

    output = run_shell(KUBECTL + tools + save_pods + diagnose, tmp_path, exit_code=1)

    assert "error[livelock-suspected]" in output


def test_saved_pods_and_events_show_an_evicted_pod_that_was_replaced(tmp_path: Path) -> None:
    case = CASES / "explain-oom/replaced-pod-is-only-in-events"
    lists = [json.loads((case / name).read_text()) for name in ("pods.json", "events.json")]
    both = lists[0] | {"items": lists[0]["items"] + lists[1]["items"]}
    (tmp_path / "both.json").write_text(json.dumps(both))
    script = snippet("docs/doctor.md", "> cluster.json")

    output = run_shell("kubectl() { cat both.json; }\n" + script, tmp_path, exit_code=1)

    assert "error[eviction] media/cache-0" in output


def test_journal_is_explained_from_standard_input(tmp_path: Path) -> None:
    shutil.copy(EXAMPLES / "dmesg.txt", tmp_path)
    journalctl = "journalctl() { sed 's/^[^]]*]/Jan 05 12:00:00 worker-1 kernel:/' dmesg.txt; }\n"
    save_pods = snippet("docs/doctor.md", "> pods.json")
    explain = snippet("docs/doctor.md", "journalctl")

    output = run_shell(KUBECTL + journalctl + save_pods + explain, tmp_path, exit_code=1)

    assert "error[bystander]" in output


def test_each_usual_input_gives_a_result(tmp_path: Path) -> None:
    shutil.copy(EXAMPLES / "rollout/shop.yaml", tmp_path)
    configz = json.dumps({"kubeletconfig": {"cgroupDriver": "systemd"}})
    script = f"""
    kubectl() {{ echo '{configz}'; }}
    sudo() {{ "$@" --root '{NODE}/baseline-before.tar.gz'; }}
    {snippet("docs/inputs.md", "memqos plan-cgroups")}
    {snippet("docs/inputs.md", "> configz.json")}
    {snippet("docs/inputs.md", "sudo memqos doctor")}
    """

    assert len(verdicts(run_shell(script, tmp_path))) == 3


def test_audit_of_a_process_shows_only_its_container(tmp_path: Path) -> None:
    extract_archive(NODE / "before.tar.gz", tmp_path)
    cgroups = tmp_path / "sys/fs/cgroup"
    (limit,) = (
        file
        for file in cgroups.glob("kubepods/burstable/*/*/memory.max")
        if file.read_text() == f"{256 << 20}\n"
    )
    (tmp_path / "proc/4242").mkdir()
    (tmp_path / "proc/4242/cgroup").write_text(f"0::/{limit.parent.relative_to(cgroups)}\n")
    sudo = 'sudo() { "$@" --root .; }\n'

    output = run_shell(sudo + snippet("docs/canary.md", "--pid"), tmp_path)

    assert "243.2Mi" in output  # 128Mi + 0.9 * (256Mi - 128Mi)
    assert "shop/db" not in output


@pytest.mark.sweep(keep=1)
@pytest.mark.parametrize(
    "layout", [kubeadm_deb, kubeadm_rpm, kubespray, eks, aks, gke, openshift, k0s]
)
@pytest.mark.parametrize(
    ("edit", "code"),
    [(UPGRADED, "flag-invalid"), (RAISED, "reserved-memory-invalid"), (HEALTHY, "")],
)
def test_collected_copy_with_kubelets_files_has_the_answer_of_the_node(
    layout: Layout, edit: Edit, code: str, tmp_path: Path
) -> None:
    write_node(tmp_path / "remote", layout, edit, is_running=False)
    run_shell(f"ROOT=remote sh '{EXAMPLES}/collect.sh' --no-cgroups > node.tar", tmp_path)
    copy_kubelet_files(tmp_path)
    validate = snippet("docs/any-node.md", "validate-checkpoint --root node --kubelet-version")

    output = run_shell(validate, tmp_path, exit_code=0 if edit.starts else 1)

    assert "".join(re.findall(r"error\[(.*?)\]", output)) == code


@pytest.mark.parametrize(("edit", "exit_code"), [(HEALTHY, 0), (RAISED, 1)])
def test_collected_copy_has_every_environment_file_of_the_unit(
    edit: Edit, exit_code: int, tmp_path: Path
) -> None:
    def with_own_files(flags: list[str], config: str) -> Node:
        drop_in = "[Service]\nEnvironmentFile=/etc/site/proxy\nEnvironmentFile=-/opt/site/*.env\n"
        files = {
            "etc/systemd/system/kubelet.service.d/90-site.conf": drop_in,
            "etc/site/proxy": "NO_PROXY=localhost\n",
            "opt/site/flags.env": variable("KUBELET_EXTRA_ARGS", flags),
        }
        return kubeadm_deb([], config).plus(files)

    write_node(tmp_path / "remote", with_own_files, edit, is_running=False)
    run_shell(f"ROOT=remote sh '{EXAMPLES}/collect.sh' --no-cgroups > node.tar", tmp_path)
    copy_kubelet_files(tmp_path)

    result = memqos("validate-checkpoint", "--root", tmp_path / "node", "--kubelet-version=1.36")

    assert result.code == exit_code


@pytest.mark.parametrize(("collected", "exit_code"), [("/data/kubelet/", 0), ("/old", 3)])
def test_collected_copy_has_the_checkpoint_of_another_root_dir(
    collected: str, exit_code: int, tmp_path: Path
) -> None:
    edit = HEALTHY._replace(flags=[*HEALTHY.flags, "--root-dir=/data/kubelet"])
    node = write_node(tmp_path / "remote", kubeadm_deb, edit, is_running=False)
    shutil.copytree(node / "var/lib/kubelet", node / collected.strip("/"))
    collect = f"ROOT=remote sh '{EXAMPLES}/collect.sh' --no-cgroups --root-dir {collected}"
    run_shell(f"{collect} > node.tar", tmp_path)
    copy_kubelet_files(tmp_path)

    result = memqos("validate-checkpoint", "--root", tmp_path / "node", "--kubelet-version=1.36")

    assert result.code == exit_code


def test_refusal_on_the_node_leads_through_the_guide_to_the_fault(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    node = write_node(tmp_path / "remote", eks, HEALTHY)
    edited = tmp_path / "90-memory.conf"
    edited.write_text(config_text(FIELD.fields))
    monkeypatch.setattr(given_config, "NodeRoot", lambda _path, *rest: NodeRoot("/", *rest))

    refusal = memqos("validate-checkpoint", "--root", node, "--kubelet-config", edited)

    ((guide, anchor),) = re.findall(r"--root.* (docs/\S+)#([\w-]+)", refusal.err)
    assert f"## {anchor.replace('-', ' ')}\n" in (EXAMPLES.parent / guide).read_text().lower()
    run_shell(f"ROOT=remote sh '{EXAMPLES}/collect.sh' --no-cgroups > node.tar", tmp_path)
    copy_kubelet_files(tmp_path)
    shutil.copy(edited, tmp_path / "node/etc/kubernetes/kubelet/config.json.d")
    result = memqos("validate-checkpoint", "--root", tmp_path / "node")
    assert "error[reserved-memory-invalid]" in result.out


@pytest.mark.tools
@pytest.mark.parametrize("fault", [None, "lost line", "stale copy"])
@pytest.mark.parametrize("is_updated", [False, True])
def test_checkpoint_is_replaced_through_busybox_only_if_it_is_intact(
    tmp_path: Path, fault: str | None, *, is_updated: bool
) -> None:
    copy, target = (
        shutil.copytree(NODE / "rebooted", tmp_path / name)
        / "var/lib/kubelet/memory_manager_state"
        for name in ("node", "host")
    )
    if is_updated:  # The steps of validate-checkpoint update the copy before they name the guide.
        assert memqos("rebaseline-checkpoint", "--root", tmp_path / "node", "--write").code == 0
    lines = run_shell(snippet("docs/any-node.md", "base64 -d"), tmp_path).splitlines()
    if fault == "lost line":
        del lines[2]
    if fault == "stale copy":
        target.write_text("{}")
    original = target.read_bytes()
    pasted = "\n".join([*lines, snippet("docs/any-node.md", "echo Replaced")])
    (tmp_path / "pasted").write_text(pasted.replace("cd /host", "cd host"))

    shell = f"mkdir bin && {tool('busybox')} --install -s bin && PATH=$PWD/bin bin/sh < pasted"
    run_shell(shell, tmp_path, exit_code=1 if fault else 0)

    assert max(map(len, lines)) < 100
    if fault:
        assert target.read_bytes() == original
    else:
        assert target.read_bytes() == copy.read_bytes() != original
        assert target.with_suffix(".old").read_bytes() == original


def test_talos_guide_leads_from_the_actions_to_an_applied_patch(tmp_path: Path) -> None:
    shutil.copy(EXAMPLES / "recordings/patch.yaml", tmp_path)
    tools = f"""
    NODE=192.0.2.21 NODE_NAME=worker-1 VERSION=1.13.6
    kubectl() {{ cat '{NODE}/pods.json'; }}
    talosctl() {{
        case "${{*:3}}" in
        "get machineconfig -o yaml") cat '{TALOS}/config-fetched.yaml' ;;
        "get oomactions -o yaml") cat '{TALOS}/oomactions.yaml' ;;
        "cgroups --preset memory") cat '{TALOS}/talosctl-cgroups.txt' ;;
        "patch machineconfig --patch @patch.yaml "*) ;;
        *) return 1 ;;
        esac
    }}
    """
    steps = (
        snippet("docs/tuning-oom.md", "get oomactions"),
        snippet("docs/tuning-oom.md", "> cgroups.txt"),
        snippet("docs/tuning-oom.md", "current.yaml --diff"),
        snippet("docs/tuning-oom.md", "--config-patch"),
        snippet("docs/tuning-oom.md", "patch machineconfig"),
        snippet("docs/tuning-oom.md", "| memqos check-oom-config"),
    )

    output = run_shell(tools + "".join(steps), tmp_path)

    assert verdicts(output) == ["OK"] * 6
    assert "storage-manager" in output
    assert re.search(r"kube-proxy-a .* victim", output)


@pytest.mark.tools
def test_prometheus_adds_the_request_rate_to_a_canary_comparison(tmp_path: Path) -> None:
    node = shutil.copytree(NODE, tmp_path / "worker-1")
    before, after = node / "baseline-before.tar.gz", node / "baseline-after.tar.gz"
    baseline = memqos("measure-events", "--before", before, "--after", after, "-o", "json")
    (node / "baseline.json").write_text(baseline.out)
    start = int(datetime.fromisoformat(baseline.json["startTime"]).timestamp())
    scrapes = range(start - 1800, start + 1800, 15)
    fill(tmp_path / "data", (f"http_requests_total {25 * second} {second}" for second in scrapes))
    script = snippet("docs/canary.md", "--query 'rps")

    with prometheus(tmp_path / "data") as url:
        output = run_shell(script.replace("http://prometheus:9090", url), node, exit_code=1)

    assert re.search(r"rps +25 +25\b", output)
