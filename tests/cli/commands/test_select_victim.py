"""Tests for ``memqos select-victim``."""

import json
import os
from pathlib import Path

import pytest

from tests.support.commands.cases import CASES
from tests.support.commands.program import memqos
from tests.support.docs.examples import EXAMPLES
from tests.support.oom.commands import unwrap
from tests.support.oom.configs import config, warnings


TABLE = CASES / "select-victim/path-from-talosctl-table/cgroups.txt"


ROOT = Path(__file__).parents[3]
REPORTS = ROOT / "tests/data/inputs/oom"
MIB = 1024**2
POD = "kubepods-besteffort-pod11111111_1111_4111_8111_111111111111.slice"


def cgroup(directory: Path, **files: str) -> None:
    """Create a cgroup directory. Underscores in file names become dots."""
    directory.mkdir(parents=True)
    for name, text in files.items():
        (directory / name.replace("_", ".")).write_text(f"{text}\n")


@pytest.fixture
def tree(tmp_path: Path) -> Path:
    """Create a cgroup tree with the Talos layout."""
    root = tmp_path / "cgroup"
    cgroup(root / "kubepods/besteffort/pod1", memory_current="100", memory_max="max")
    cgroup(root / "kubepods/burstable/pod2", memory_current="900", memory_max="max")
    cgroup(root / "kubepods/pod3", memory_current="950", memory_max="1000")
    cgroup(root / "podruntime/kubelet", memory_current="50", memory_max="max")
    cgroup(root / "system/apid", memory_current="50", memory_max="max")
    return root


def test_json_lists_the_victim_and_every_candidate(tree: Path) -> None:
    result = memqos("select-victim", "--cgroup-root", tree, "-o", "json")
    assert result.code == 0
    document = result.json
    assert document["outcome"] == "victim"
    assert document["victim"] == {
        "path": "/sys/fs/cgroup/kubepods/besteffort/pod1",
        "class": "Besteffort",
        "score": 100.0,
    }
    assert [(c["class"], c["score"], c["reason"]) for c in document["candidates"]] == [
        ("Besteffort", 100.0, "eligible"),
        ("Burstable", 450.0, "a-less-important-class-goes-first"),
        ("Guaranteed", 0.0, "limited"),
        ("Podruntime", 0.0, "score-not-positive"),
        ("System", 0.0, "score-not-positive"),
    ]


def test_highest_score_wins_without_class_order(tree: Path) -> None:
    result = memqos("select-victim", "--cgroup-root", tree, "--no-strict-class-order")
    assert result.code == 0
    assert result.out.splitlines()[0].endswith("victim would be pod2.")


def test_pod_list_names_the_victim_and_wide_shows_bytes(tree: Path) -> None:
    """Pods are matched to cgroups by UID."""
    uid = "5f0c9a1e-0000-4000-8000-000000000001"
    cgroup(tree / f"kubepods/besteffort/pod{uid}", memory_current="1048576")
    metadata = {"name": "web", "namespace": "shop", "uid": uid}
    spec = {"containers": [{"name": "web"}]}
    pod = json.dumps({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec})
    arguments = ("select-victim", "--cgroup-root", tree, "-f", "-")
    text = memqos(*arguments, stdin=pod.encode()).out
    wide = memqos(*arguments, "-o", "wide", stdin=pod.encode()).out
    assert "shop/web BestEffort 1Mi 1Mi victim" in unwrap(text)
    assert f"1048576 victim - /sys/fs/cgroup/kubepods/besteffort/pod{uid}" in unwrap(wide)


def test_no_eligible_candidate_exits_0(tree: Path) -> None:
    result = memqos("select-victim", "--cgroup-root", tree, "--ranking", "0.0", "-o", "json")
    assert result.code == 0
    assert (result.json["outcome"], result.json["victim"]) == ("none", None)


def test_infinite_score_is_a_json_string(tree: Path) -> None:
    result = memqos("select-victim", "--cgroup-root", tree, "--ranking", "1.0 / 0.0", "-o", "json")
    assert result.json["victim"]["score"] == "Infinity"
    assert len(result.json["tied"]) == 0  # other classes do not tie under strict order


def test_ranking_that_fails_for_every_cgroup_is_unknown(tree: Path) -> None:
    ranking = ("--ranking", "double(1 / (class - class))")
    result = memqos("select-victim", "--cgroup-root", tree, *ranking, "-o", "json")
    assert (result.code, result.json["status"], result.json["victim"]) == (3, "UNKNOWN", None)


def test_ambiguous_layout_exits_3_and_names_the_option(tree: Path) -> None:
    (tree / "kubepods.slice").mkdir()
    result = memqos("select-victim", "--cgroup-root", tree)
    assert result.code == 3
    assert "--layout" in result.err
    assert memqos("select-victim", "--cgroup-root", tree, "--layout", "talos").code == 0


def test_wrong_layout_reports_the_mismatch(tree: Path) -> None:
    result = memqos("select-victim", "--cgroup-root", tree, "--layout", "systemd")
    assert "kubepods does not match the systemd layout" in result.out


def test_missing_memory_current_is_reported_as_unknown_usage(tree: Path) -> None:
    for file in tree.glob("**/memory.current"):
        file.unlink()
    result = memqos("select-victim", "--cgroup-root", tree)
    assert "memory usage is unknown" in result.out


@pytest.mark.parametrize("output", ["text", "json", "yaml"])
def test_non_utf8_cgroup_name_is_escaped(tree: Path, output: str) -> None:
    cgroup(tree / os.fsdecode(b"kubepods/besteffort/pod\xff"), memory_current="1000")
    result = memqos("select-victim", "--cgroup-root", tree, "-o", output)
    shown = "pod?" if output == "yaml" else r"pod\udcff"
    assert (result.code, shown in result.out) == (0, True)


def test_invalid_ranking_exits_1(tree: Path) -> None:
    result = memqos("select-victim", "--cgroup-root", tree, "--ranking", "1")
    assert result.code == 1
    assert "expression output type is int, expected double" in result.err


def test_missing_tree_exits_3(tmp_path: Path) -> None:
    result = memqos("select-victim", "--cgroup-root", tmp_path / "gone")
    assert result.code == 3
    assert len(result.err.splitlines()) == 1


@pytest.mark.parametrize("ranking", ["-1.0", "0.0 * double(class)"])
@pytest.mark.parametrize(
    ("version", "strict", "kills"),
    [
        ("1.12.8", None, True),
        ("1.12.9", None, False),
        ("1.12.9", False, True),
        ("1.13.3", None, True),
        ("1.13.4", False, False),
    ],
)
def test_zero_score_protects_only_on_fixed_versions(
    ranking: str, version: str, strict: bool | None, kills: bool
) -> None:
    text = config(ranking=ranking, strictCgroupClassOrdering=strict)
    messages = warnings(text, "--talos-version", version)
    assert ("kills-at-random" in messages) is kills
    assert ("nothing is ever killed" in str(messages)) is not kills
    options = ("--config", "-", "--talos-version", version, "-o", "json")
    selection = memqos("select-victim", "--root", TABLE, *options, stdin=text.encode())
    assert selection.json["outcome"] == ("victim" if kills else "none")


@pytest.mark.parametrize("ranking", ["double(size(path))", "path.matches('-') ? 1.0 : 0.0"])
def test_ranking_that_reads_path_rejects_talosctl_table(ranking: str) -> None:
    result = memqos("select-victim", "--root", "-", "--ranking", ranking, stdin=TABLE.read_bytes())
    assert (result.code, result.out) == (3, "")
    assert "UIDs" in result.err


@pytest.mark.parametrize("command", ["replay-oom", "list-killable", "select-victim", "watch-oom"])
@pytest.mark.parametrize("name", ["config-without-kind.yaml", "config-kind-misspelt.yaml"])
def test_config_with_wrong_kind_never_falls_back_to_defaults(command: str, name: str) -> None:
    arguments: dict[str, tuple[str | Path, ...]] = {
        "replay-oom": (REPORTS / "recording-bare-slices.jsonl",),
        "list-killable": ("-f", REPORTS / "config-fetched.yaml"),
        "watch-oom": ("--once", "--cgroup-root", REPORTS / "tree-below-container-slice"),
    }
    result = memqos(command, *arguments.get(command, ()), "--config", REPORTS / name)
    assert (result.code, result.out, result.err.count("\n")) == (3, "", 1)
    assert "OOMConfig" in result.err


def test_pods_under_a_custom_cgroup_root_are_candidates() -> None:
    tree = REPORTS / "tree-below-container-slice"
    result = memqos("select-victim", "--cgroup-root", tree, "-o", "json").json
    assert result["victim"]["path"].endswith(POD)
    classes = {each["path"].rpartition("/")[2]: each["class"] for each in result["candidates"]}
    assert classes == {POD: "Besteffort", "docker.service": "Podruntime", "sshd.service": "System"}
    assert result["notes"] == []


def test_tree_without_pods_is_reported(tmp_path: Path) -> None:
    service = tmp_path / "system.slice/kubelet.service"
    service.mkdir(parents=True)
    (service / "memory.current").write_text("4096\n")
    result = memqos("select-victim", "--cgroup-root", tmp_path)
    assert result.code == 0
    assert "no pods, because" in result.out
    watched = memqos("watch-oom", "--cgroup-root", tmp_path, "--once")
    assert "no pods, because" in watched.err


def test_talosctl_table_works_for_select_victim_but_not_for_audit() -> None:
    """See siderolabs/talos#13329."""
    table = (REPORTS / "talosctl-cgroups.txt").read_text()
    result = memqos("select-victim", "--root", "-", "-o", "json", stdin=table.encode()).json
    assert result["victim"]["path"].endswith("/kubepods/besteffort/kube-system_kube-proxy-a")
    sizes = {
        each["path"].rpartition("/")[2]: (each["memoryCurrent"], each["memoryMax"])
        for each in result["candidates"]
    }
    assert sizes == {
        "kube-system_kube-proxy-a": (12 * MIB, None),
        "kube-system_coredns-b": (1536 * MIB, 170 * MIB),
        "kubelet": (47 * MIB, None),
        "apid": (18 * MIB, None),
    }
    assert result["notes"] == []
    command_result = memqos(
        "select-victim", "--root", "-", stdin=table.replace("MemMax", "").encode()
    )
    assert command_result.code == 3
    assert "'talosctl cgroups --preset memory'" in command_result.err
    command_result = memqos("audit-cgroups", "--root", REPORTS / "talosctl-cgroups.txt")
    assert (command_result.code, "talosctl rounds sizes" in command_result.err) == (3, True)


@pytest.mark.parametrize(
    ("source", "message"),
    [
        (".", "this is not a cgroup tree; pass its sys/fs/cgroup subdirectory"),
        ("proc", "no cgroup tree found: no directory contains memory.current"),
        ("sys/fs/cgroup/memory", "a cgroup v1 hierarchy is not supported; use cgroup v2"),
        ("sys/fs/cgroup/memory/kubepods", "a cgroup v1 hierarchy is not supported; use cgroup v2"),
    ],
)
@pytest.mark.parametrize("command", ["select-victim", "measure-events"])
def test_directory_that_is_not_cgroup_v2_exits_3(
    command: str, source: str, message: str, tmp_path: Path
) -> None:
    for name in ("proc", "sys/fs/cgroup/memory/kubepods/burstable"):
        (tmp_path / name).mkdir(parents=True)
    for name in ("memory", "memory/kubepods"):
        (tmp_path / "sys/fs/cgroup" / name / "memory.usage_in_bytes").write_text("4096\n")
    result = memqos(command, "--cgroup-root", tmp_path / source)
    assert (result.code, result.err) == (3, f"memqos: {tmp_path / source}: {message}\n")


@pytest.mark.parametrize("command", ["select-victim", "audit-cgroups", "measure-events"])
def test_cgroup_tree_passed_as_root_names_the_correct_option(command: str, tmp_path: Path) -> None:
    (tmp_path / "kubepods.slice").mkdir()
    result = memqos(command, "--root", tmp_path)
    message = (
        "this is a cgroup tree, not a node's root. "
        "Pass the root cgroup directory with --cgroup-root."
    )
    assert (result.code, result.err) == (3, f"memqos: {tmp_path}: {message}\n")


def test_notes_of_the_configuration_appear_once_and_in_json(tree: Path, tmp_path: Path) -> None:
    path = tmp_path / "oom.yaml"
    path.write_text("{apiVersion: v1alpha1, kind: OOMConfig, cgroupRankingExpression: '1.0'}")
    command = ("select-victim", "--cgroup-root", tree, "--config", path, "--talos-version=1.13.4")

    text, document = memqos(*command, "-q"), memqos(*command, "-o", "json")

    assert unwrap(text.out + text.err).count("kills nothing") == 1
    assert document.err.count("kills nothing") == 1
    assert "kills nothing" in document.json["notes"][0]["message"]


def test_headline_does_not_single_out_a_tied_candidate(tree: Path) -> None:
    cgroup(tree / "kubepods/besteffort/pod4", memory_current="100", memory_max="max")
    result = memqos("select-victim", "--cgroup-root", tree)
    assert result.out.splitlines()[0].endswith("one of 2 tied cgroups, such as pod1.")


def test_headline_says_that_the_trigger_never_fires(tree: Path) -> None:
    disabled = b"{apiVersion: v1alpha1, kind: OOMConfig, triggerExpression: 'false'}"
    result = memqos("select-victim", "--cgroup-root", tree, "--config", "-", stdin=disabled)
    assert result.out.startswith("OK: The trigger never fires, but the victim would be pod1")


def test_piped_snapshot_is_read_without_proc(monkeypatch: pytest.MonkeyPatch) -> None:
    real_open = os.open
    monkeypatch.setattr(  # as on macOS
        "os.open",
        lambda path, *args, **kwargs: real_open(
            str(path).replace("/proc/self/", "/nonexistent/"), *args, **kwargs
        ),
    )
    snapshot = EXAMPLES / "worker-1" / "after.tar.gz"

    piped = memqos("select-victim", "--root=-", "-o", "json", stdin=snapshot)

    assert piped.code == 0
    assert piped.json == memqos("select-victim", snapshot, "-o", "json").json


def test_snapshot_argument_can_be_standard_input() -> None:
    assert memqos("select-victim", "-", stdin=TABLE).code == 0
    assert memqos("select-victim", "-", "-f", "-", stdin=TABLE).code == 2


def test_ranking_by_path_needs_a_talosctl_table_with_uids() -> None:
    names = (REPORTS / "talosctl-cgroups.txt").read_bytes()
    mixed = names.replace(b"kube-system/coredns-b", b"pod5f0c9a1e-0001")
    uids = mixed.replace(b"kube-system/kube-proxy-a", b"pod5f0c9a1e-0002")
    command = ("select-victim", "-", '--ranking=path.contains("1e-0001") ? 1.0 : 0.0')

    for table in (names, mixed):
        refused = memqos(*command, stdin=table)
        assert (refused.code, "--skip-cri-resolve" in refused.err) == (3, True)
    assert "5f0c9a1e-0001" in memqos(*command, stdin=uids).out.splitlines()[0]
