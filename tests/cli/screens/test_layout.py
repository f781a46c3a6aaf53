"""Tests that every command follows the shared screen layout on the examples."""

import json
import re
import shlex
import shutil
import tarfile
from contextlib import nullcontext
from pathlib import Path
from types import SimpleNamespace

import pytest

from memqos_cli.main import COMMANDS
from memqos_cli.plugin.main import run_plugin
from tests.support.cluster.objects import TIERED, node_object, pod_object
from tests.support.commands.frame import check_frame
from tests.support.commands.program import CommandResult, memqos
from tests.support.docs.examples import EXAMPLES, STATIC_CONFIG
from tests.support.memory_manager.nodes import HEAD, write_files
from tests.support.paths import DATA


NODE = "--root worker-1/before.tar.gz"
PLAN = "-f ci/pods.yaml --capacity 64Gi --kubelet-config ci/kubelet-next.yaml"
SCREENS = {
    f"audit-cgroups {NODE} -f worker-1/pods.json": "WARNING",
    "audit-cgroups --root worker-1/rolled-back.tar.gz --rollback": "FAIL",
    "check-oom-config recordings/node-pressure.yaml": "WARNING",
    "check-oom-config recordings/node-pressure.yaml --fail-on warning": "FAIL",
    f"derive-tolerance {NODE}": "OK",
    f"audit-cgroups -o tree {NODE}": "WARNING",
    "audit-cgroups worker-1/after.tar.gz": "FAIL",
    "doctor worker-1/before.tar.gz": "WARNING",
    "doctor worker-1/after.tar.gz --kernel-log dmesg.txt": "FAIL",
    "download-charts ci --chart-dir ../charts": "OK",
    "explain-oom dmesg.txt": "FAIL",
    "list-killable -f worker-1/pods.json": "WARNING",
    "list-killable -f worker-1/pods.json --protect shop/*": "FAIL",
    "measure-events --before worker-1/before.tar.gz --after worker-1/after.tar.gz": "FAIL",
    f"plan-cgroups {PLAN} --diff ci/kubelet.yaml": "OK",
    f"plan-cgroups {PLAN} --fail-on warning": "FAIL",
    "rebaseline-checkpoint --root worker-1/rebooted": "OK",
    "rebaseline-checkpoint --root nodes/lost-dimm": "FAIL",
    "replay-oom recordings/storm.jsonl.gz -f recordings/pods.yaml": "OK",
    f"reserve-memory {NODE}": "OK",
    f"reserve-memory {NODE} --pod-size 2560Mi": "FAIL",
    f"select-victim {NODE}": "OK",
    "snapshot copy.tar --root worker-1/rebooted": "OK",
    f"validate-checkpoint {NODE}": "OK",
    "validate-checkpoint --root kep-6232": "OK",
    "validate-checkpoint --root worker-1/rebooted": "FAIL",
    "validate-checkpoint --root nodes/lost-dimm": "FAIL",
    "validate-checkpoint worker-1/kubelet.log": "FAIL",
    "watch-oom --root unpacked --once --config recordings/node-pressure.yaml": "OK",
    "watch-oom --root unpacked --once": "UNKNOWN",  # this node has no system cgroups
}
WITHOUT_VERDICT = {"completion", "explain", "help", "schema", "serve-metrics", "version"}
COMMAND_TO_COPY = re.compile(r" {4,}(sudo|kubectl|memqos|mv|echo|systemctl) ")
CHECKPOINT = "var/lib/kubelet/memory_manager_state"
QUOTED_DATA = shlex.quote(str(DATA))
MANY_KILLS = f"{QUOTED_DATA}/reports/explain-oom/many-kills"


@pytest.fixture(scope="module")
def examples(tmp_path_factory: pytest.TempPathFactory) -> Path:
    copy = tmp_path_factory.mktemp("layout") / "examples"
    shutil.copytree(EXAMPLES, copy)
    with tarfile.open(copy / "worker-1/before.tar.gz") as archive:
        for member in archive:
            if content := archive.extractfile(member):
                path = copy / "unpacked" / member.name
                path.parent.mkdir(parents=True, exist_ok=True)
                path.write_bytes(content.read())
    return copy


@pytest.fixture(autouse=True)
def _in_examples(examples: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(examples)


def locations(*arguments: str | Path) -> list[str]:
    """Run memqos and return the location of each finding."""
    return re.findall(r"^(\S+):\s+(?:error|warning)\[", memqos(*arguments).out, re.MULTILINE)


def line_at(location: str) -> str:
    file, _, number = location.rpartition(":")
    return Path(file).read_text().split("\n")[int(number) - 1]


def test_every_command_with_a_verdict_is_covered() -> None:
    assert {command.split()[0] for command in SCREENS} == COMMANDS.keys() - WITHOUT_VERDICT


@pytest.mark.parametrize(("command", "verdict"), SCREENS.items())
def test_screen_starts_with_the_exit_codes_verdict_and_fits_80_columns(
    command: str, verdict: str
) -> None:
    check_layout(memqos(*command.split()), verdict)


@pytest.mark.parametrize(
    ("options", "config", "verdict"),
    [
        ("", {"maxPods": 110}, "WARNING"),
        ("--fail-on warning", {"maxPods": 110}, "FAIL"),
        ("--diff ci/kubelet-next.yaml --diff-version 1.38", {"maxPods": 110}, "WARNING"),
        ("", None, "UNKNOWN"),
    ],
)
def test_status_starts_with_the_exit_codes_verdict_and_fits_80_columns(
    options: str,
    config: object,
    verdict: str,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    configz = {"worker-1": {"kubeletconfig": TIERED}, "worker-2": {"kubeletconfig": config}}
    objects = {
        "nodes": [node_object(name) for name in configz],
        "pods": [pod_object("shop/web-a", "worker-1", "1Gi", "1Gi", "web")],
    }
    api = SimpleNamespace(
        list=lambda resource, **_: objects[resource],
        fetch_configz=lambda _names, **_: configz.items(),
        fetch_summaries=lambda _names, **_: (),
    )
    monkeypatch.setattr("memqos_cli.plugin.status.open_proxy", lambda _: nullcontext(api))

    code = run_plugin(["status", *options.split()])

    check_layout(CommandResult(code, *capsys.readouterr()), verdict)


def check_layout(result: CommandResult, verdict: str) -> None:
    lines = [line for line in result.out.splitlines() if not COMMAND_TO_COPY.match(line)]
    assert result.out.startswith(f"{verdict}: "), result
    check_frame(result)
    assert [line for line in lines if len(line) > 80] == []
    assert [line for line in lines if re.search(r"\b\d{7,}\b", line)] == []  # exact bytes


@pytest.mark.parametrize(
    "command",
    [f"select-victim {NODE}", "replay-oom recordings/storm.jsonl.gz -f recordings/pods.yaml"],
)
def test_victim_is_shown_by_pod_name(command: str) -> None:
    text = memqos(*command.split()).out

    assert "shop/report" in text
    assert not re.search("pod ?[0-9a-f]{8}", text)


def test_checkpoint_finding_points_to_the_checkpoint() -> None:
    assert set(locations("validate-checkpoint", "--root", "nodes/corrupt")) == {
        f"nodes/corrupt/{CHECKPOINT}:1"
    }


@pytest.mark.parametrize(
    ("old", "new", "line"),
    [
        ("Static", "static", 3),
        ("150Mi", "160Mi", 5),
        (
            "reservedMemory:",
            "featureGates:\n  NoSuchGate: true\n# NoSuchGate: no\nreservedMemory:",
            6,
        ),
    ],
)
def test_rejected_setting_points_to_its_line(
    old: str, new: str, line: int, tmp_path: Path
) -> None:
    node = shutil.copytree("nodes/drifted", tmp_path / "node")
    config = tmp_path / "node/var/lib/kubelet/config.yaml"
    config.write_text(STATIC_CONFIG.replace(old, new))

    assert locations("validate-checkpoint", "--root", node)[0] == f"{config}:{line}"


@pytest.mark.parametrize(
    ("flag", "place"),
    [("--v=2", "d/override.conf:3"), ("--memory-manager-policy=static", "command:2")],
)
def test_overridden_setting_points_to_the_override(flag: str, place: str, tmp_path: Path) -> None:
    files = {
        "command": f"--config=/base --config-dir=/d\n{flag}\n",
        "base": STATIC_CONFIG,
        "d/override.conf": f"{HEAD}memoryManagerPolicy: static\n",
    }
    write_files(tmp_path, files)
    options = [f"--kubelet-config={tmp_path / name}" for name in ("base", "d", "command")]

    assert locations("validate-checkpoint", "--root=nodes/drifted", *options) == [
        f"{tmp_path}/{place}",
        # The drift is an independent error.
        "nodes/drifted/var/lib/kubelet/memory_manager_state:1",
    ]


def test_kubelet_log_finding_points_to_the_mismatch() -> None:
    (location,) = locations("validate-checkpoint", "worker-1/kubelet.log")

    assert "TotalMemSize" in line_at(location)


@pytest.mark.parametrize("is_json", [False, True])
def test_oom_finding_points_to_the_kill(is_json: bool, tmp_path: Path) -> None:
    lines = Path("dmesg.txt").read_text().splitlines()
    log = tmp_path / "log"
    log.write_text(
        "".join(f"{json.dumps({'MESSAGE': line}) if is_json else line}\n" for line in lines)
    )

    first, second = map(line_at, locations("explain-oom", log))

    assert "task=sidecar," in first
    assert "task=backup-agent," in second


def test_oom_config_finding_points_to_the_patch_that_sets_the_field(tmp_path: Path) -> None:
    patch = tmp_path / "patch.json"
    patch.write_text(
        '{"apiVersion": "v1alpha1",\n"kind": "OOMConfig", "triggerExpression": "typo"}'
    )
    command = ("check-oom-config", "recordings/node-pressure.yaml")

    assert locations(*command) == ["recordings/node-pressure.yaml:4"]
    assert locations(*command, "--config-patch", patch) == [f"{patch}:2"]


@pytest.mark.parametrize("names", [["base", "conf.d"], ["base", "conf.d/10.conf"], ["conf.d"]])
def test_plan_finding_points_to_the_drop_in_that_takes_effect(
    names: list[str], tmp_path: Path
) -> None:
    header = "apiVersion: kubelet.config.k8s.io/v1beta1\nkind: KubeletConfiguration\n"
    (tmp_path / "base").write_text(f"{header}memoryThrottlingFactor: 0.9\n")
    (tmp_path / "conf.d").mkdir()
    (tmp_path / "conf.d/10.conf").write_text(
        f"{header}memorySwap:\n  swapBehavior: NoSwap\nmemoryThrottlingFactor: 0.8\n"
    )
    options = [f"--kubelet-config={tmp_path / name}" for name in names]

    assert locations("plan-cgroups", *options) == [f"{tmp_path}/conf.d/10.conf:5"]


@pytest.mark.parametrize("snapshot", ["worker-1/before.tar.gz", "worker-1/rebooted"])
@pytest.mark.parametrize(
    "command",
    ["validate-checkpoint", "rebaseline-checkpoint", "derive-tolerance", "reserve-memory"],
)
def test_snapshot_argument_is_the_same_as_root(command: str, snapshot: str) -> None:
    expected = memqos(command, "--root", snapshot)

    result = memqos(command, snapshot)

    assert (result.code, result.out) == (expected.code, expected.out)


def test_snapshot_argument_and_pods_cannot_both_be_standard_input() -> None:
    result = memqos(
        "select-victim", "-", "-f", "-", stdin=Path("worker-1/after.tar.gz").read_bytes()
    )

    assert result.code == 2
    assert "only one input can be '-'" in result.err


@pytest.mark.parametrize(
    ("pods", "is_missing"), [("recordings/pods.yaml", False), ("worker-1/pods.json", True)]
)
def test_replay_notes_a_victim_that_is_not_in_the_pod_list(pods: str, is_missing: bool) -> None:
    text = memqos("replay-oom", "recordings/storm.jsonl.gz", "-f", pods).out

    assert ("not in the pod list" in text) == is_missing


@pytest.mark.parametrize("options", [[], ["--capacity=64Gi"]])
def test_plan_without_capacity_notes_that_high_is_not_calculated(options: list[str]) -> None:
    result = memqos(
        "plan-cgroups", "ci/pods.yaml", "--kubelet-config=ci/kubelet-next.yaml", *options
    )

    assert ("HIGH is not calculated" in result.out) == (not options)


def test_oversized_pod_points_to_its_largest_container(tmp_path: Path) -> None:
    pod = tmp_path / "pod.yaml"
    pod.write_text(
        "apiVersion: v1\nkind: Pod\nmetadata: {name: web}\nspec:\n  containers:\n"
        "  - {name: proxy, resources: {requests: {memory: 64Mi}}}\n"
        "  - {name: app, resources: {requests: {memory: 100Gi}}}\n"
    )

    assert locations("plan-cgroups", pod, "--capacity=16Gi") == [f"{pod}:7"]


@pytest.mark.parametrize(
    ("command", "words"),
    [
        ("audit-cgroups worker-1/after.tar.gz", ["shop/web", "memory.high"]),
        ("validate-checkpoint nodes/corrupt", ["checkpoint", "corrupted"]),
        ("rebaseline-checkpoint nodes/corrupt", ["checkpoint", "refused"]),
        ("list-killable worker-1/pods.json --protect shop/api*", ["shop/api", "killed"]),
        (
            "plan-cgroups ci/pods.yaml --kubelet-config ci/kubelet-next.yaml --fail-on warning",
            ["shop/db", "OOM"],
        ),
        (f"explain-oom {QUOTED_DATA}/inputs/oom/dmesg-pod-limit", ["2 OOM kills", "memory limit"]),
        ("explain-oom dmesg.txt", ["2 OOM kills", "affecting"]),
        ("replay-oom recordings/storm.jsonl.gz -f recordings/pods.yaml", ["shop/report"]),
        ("reserve-memory worker-1/before.tar.gz --pod-size 30Gi", ["UnexpectedAdmissionError"]),
        (
            "reserve-memory worker-1/before.tar.gz --kube-reserved memory=30Gi",
            ["reject", "reservation"],
        ),
        ("doctor worker-1/before.tar.gz", ["WARNING", "shop/db", "OOM-killed"]),
        ("plan-cgroups library", ["UNKNOWN", "no pods"]),
        (
            (
                f"audit-cgroups {QUOTED_DATA}/reports/validate-checkpoint/"
                "kubectl-debug-capture/capture"
            ),
            ["UNKNOWN", "cannot tell", "cgroups"],
        ),
        (
            f"explain-oom {MANY_KILLS}/log.txt -f {MANY_KILLS}/pods.json",
            ["include apps/model-server"],
        ),
        (
            f"replay-oom {QUOTED_DATA}/reports/replay-oom/talos-empty-victim/actions.yaml",
            ["of 5 recorded OOM actions"],
        ),
    ],
)
def test_first_line_about_one_problem_names_its_subject_and_cause(
    command: str, words: list[str]
) -> None:
    first_line = memqos(*shlex.split(command)).out.splitlines()[0]

    assert [word for word in words if word not in first_line] == []
