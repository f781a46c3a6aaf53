"""What people have pasted into public reports about OOM handlers, and the right answers."""

import gzip
import json
from pathlib import Path
from typing import Any

import pytest

from tests.support.program import Answer, memqos


ROOT = Path(__file__).parents[2]
REPORTS = ROOT / "tests/data/reports/oom"
MIB = 1024**2
POD = "kubepods-besteffort-pod11111111_1111_4111_8111_111111111111.slice"


def replay(name: str, *arguments: str | Path) -> Any:
    """Replay a recording at the interval at which it was made."""
    words = ("replay-oom", REPORTS / name, "--interval", "500ms", *arguments, "-o", "json")
    return memqos(*words).json


@pytest.mark.parametrize(
    ("name", "code", "text"),
    [
        ("config-fetched.yaml", 0, "The trigger never fires"),
        ("config-fetched-invalid.yaml", 1, "write a number with a decimal point, such as 12.0"),
        ("config-without-kind.yaml", 3, "add kind: OOMConfig"),
        ("config-kind-misspelt.yaml", 3, "found kind 'OomConfig', expected OOMConfig"),
        ("nohang.conf", 3, "expected kind: OOMConfig"),
        ("earlyoom", 3, "expected kind: OOMConfig"),
        ("config-patch-delete.yaml", 0, "removes the OOMConfig: Talos' defaults apply"),
        ("config-branch-without-cooldown.yaml", 0, "[no-cool-down] triggerExpression Branch 1"),
        ("config-score-infinite.yaml", 0, "score-infinite"),
        ("config-short-cooldown.yaml", 0, "short-cool-down"),
        ("config-short-cooldown.yaml", 0, "kills-limited"),
    ],
)
def test_configurations(name: str, code: int, text: str) -> None:
    """Read, or refused with what was found."""
    answer = memqos("check-oom-config", REPORTS / name)
    assert answer.code == code
    assert text in " ".join(f"{answer.out}{answer.err}".split())


@pytest.mark.parametrize("command", ["replay-oom", "list-killable", "select-victim", "watch-oom"])
@pytest.mark.parametrize("name", ["config-without-kind.yaml", "config-kind-misspelt.yaml"])
def test_no_command_takes_it_for_the_defaults(command: str, name: str) -> None:
    """A watcher would kill although the trigger says "false"."""
    arguments: dict[str, tuple[str | Path, ...]] = {
        "replay-oom": (REPORTS / "recording-bare-slices.jsonl",),
        "list-killable": ("-f", REPORTS / "config-fetched.yaml"),
        "watch-oom": ("--once", "--cgroup-root", REPORTS / "tree-below-container-slice"),
    }
    answer = memqos(command, *arguments.get(command, ()), "--config", REPORTS / name)
    assert (answer.code, answer.out, answer.err.count("\n")) == (3, "", 1)
    assert "OOMConfig" in answer.err


def test_a_fetched_configuration_is_in_force() -> None:
    """The trigger "false" below `spec` does not fire where the default does."""
    since = ("--time-since-trigger", "5500ms")
    config = ("--config", REPORTS / "config-fetched.yaml")
    assert replay("recording-bare-slices.jsonl", *since)["summary"]["fires"] == [0.5]
    assert replay("recording-bare-slices.jsonl", *since, *config)["summary"]["fires"] == []


def test_bare_slices() -> None:
    """No unit lies below them: 400 µs/s of 8 and 200 of 4 are 4000, and 3 % and 3 % are 6."""
    found = replay("recording-bare-slices.jsonl", "--metrics")
    metrics = found["steps"][1]["metrics"]
    assert metrics["d_qos_memory_full_total"] == {
        **dict.fromkeys(("Besteffort", "Burstable", "Guaranteed"), 0.0),
        "System": 400.0,
        "Podruntime": 200.0,
    }
    assert found["sources"]["System"] == ["init.scope", "system.slice"]
    assert found["sources"]["Podruntime"] == ["runtime.slice"]


def test_units_are_added_up_on_request() -> None:
    """Eight services wait 0.7 % each, and their slice 1 %; what was read is said."""
    name = "recording-units-sum.jsonl"
    found = replay(name, "--metrics")
    assert found["steps"][0]["metrics"]["qos_memory_full_avg10"]["System"] == 1.0
    assert found["sources"]["System"] == ["init.scope", "system.slice"]
    assert found["summary"]["fires"] == []
    assert "container runtime or kubelet" in found["summary"]["notes"][0]
    summed = replay(name, "--metrics", "--sum-children")
    average = summed["steps"][0]["metrics"]["qos_memory_full_avg10"]["System"]
    assert average == pytest.approx(5.6)
    assert summed["sources"]["System"] == ["init.scope", "system.slice/*"]


def test_a_runtime_in_a_slice_of_its_own() -> None:
    """It is found by its units; 100 ms of stall in each half second, and 40 %."""
    found = replay("recording-runtime-slice.jsonl", "--follow-kills")
    assert found["sources"]["Podruntime"] == ["podruntime.slice/*"]
    assert found["summary"]["victims"][0].endswith(POD)
    named = replay("recording-runtime-slice.jsonl", "--runtime-cgroup", "/sys/fs/cgroup/x.slice")
    assert named["summary"]["fires"] == []
    assert "--runtime-cgroup" in named["summary"]["notes"][0]


def test_a_runtime_that_is_one_unit() -> None:
    """k0s: 500 µs/s times 4 are below 3000, where those of the system's times 8 are not."""
    found = replay("k0s-worker.jsonl", "--metrics")
    assert found["steps"][0]["metrics"]["qos_memory_current"]["Podruntime"] == 1268776960
    assert found["summary"]["fires"] == []


def test_without_psi() -> None:
    """The true cause, and no other."""
    (note,) = replay("recording-without-psi.jsonl")["summary"]["notes"]
    assert "PSI is off" in note


def test_pods_below_another_cgroup() -> None:
    """Kubelet's cgroupRoot is container.slice."""
    tree = REPORTS / "tree-below-container-slice"
    found = memqos("select-victim", "--cgroup-root", tree, "-o", "json").json
    assert found["victim"]["path"].endswith(POD)
    classes = {each["path"].rpartition("/")[2]: each["class"] for each in found["candidates"]}
    assert classes == {POD: "Besteffort", "docker.service": "Podruntime", "sshd.service": "System"}
    assert found["notes"] == []


def test_no_pods(tmp_path: Path) -> None:
    """It is said, not only that nobody is eligible."""
    service = tmp_path / "system.slice/kubelet.service"
    service.mkdir(parents=True)
    (service / "memory.current").write_text("4096\n")
    answer = memqos("select-victim", "--cgroup-root", tmp_path)
    assert answer.code == 0
    assert "no pods found" in answer.out
    watched = memqos("watch-oom", "--cgroup-root", tmp_path, "--once")
    assert "no pods found" in watched.err


def test_the_table_of_talosctl() -> None:
    """Talos has no shell, and its pods have names there (siderolabs/talos#13329)."""
    table = (REPORTS / "talosctl-cgroups.txt").read_text()
    found = memqos("select-victim", "--root", "-", "-o", "json", stdin=table.encode()).json
    assert found["victim"]["path"].endswith("/kubepods/besteffort/kube-system_kube-proxy-a")
    sizes = {
        each["path"].rpartition("/")[2]: (each["memoryCurrent"], each["memoryMax"])
        for each in found["candidates"]
    }
    assert sizes == {
        "kube-system_kube-proxy-a": (12 * MIB, None),
        "kube-system_coredns-b": (1536 * MIB, 170 * MIB),
        "kubelet": (47 * MIB, None),
        "apid": (18 * MIB, None),
    }
    assert found["notes"] == []
    answer = memqos("select-victim", "--root", "-", stdin=table.replace("MemMax", "").encode())
    assert (answer.code, "run talosctl cgroups --preset memory" in answer.err) == (3, True)
    answer = memqos("audit-cgroups", "--root", REPORTS / "talosctl-cgroups.txt")
    assert (answer.code, "talosctl rounds sizes" in answer.err) == (3, True)


@pytest.mark.parametrize(
    ("given", "message"),
    [
        (".", "not a cgroup tree; pass its sys/fs/cgroup subdirectory"),
        ("proc", "no cgroup tree found: no directory contains memory.current"),
        ("sys/fs/cgroup/memory", "a cgroup v1 hierarchy is not supported; use cgroup v2"),
        ("sys/fs/cgroup/memory/kubepods", "a cgroup v1 hierarchy is not supported; use cgroup v2"),
    ],
)
@pytest.mark.parametrize("command", ["select-victim", "effective-protection"])
def test_no_tree_of_cgroup_v2(command: str, given: str, message: str, tmp_path: Path) -> None:
    """Nobody would be eligible in it, and nothing protected."""
    for name in ("proc", "sys/fs/cgroup/memory/kubepods/burstable"):
        (tmp_path / name).mkdir(parents=True)
    for name in ("memory", "memory/kubepods"):
        (tmp_path / "sys/fs/cgroup" / name / "memory.usage_in_bytes").write_text("4096\n")
    answer = memqos(command, "--cgroup-root", tmp_path / given)
    assert (answer.code, answer.err) == (3, f"memqos: {tmp_path / given}: {message}\n")


@pytest.mark.parametrize("command", ["select-victim", "audit-cgroups", "measure-events"])
def test_a_tree_given_as_a_root(command: str, tmp_path: Path) -> None:
    """As `cp -r /sys/fs/cgroup` and `talosctl copy /sys/fs/cgroup` make it."""
    (tmp_path / "kubepods.slice").mkdir()
    answer = memqos(command, "--root", tmp_path)
    message = "a cgroup tree, not a node's root; give it as --cgroup-root"
    assert (answer.code, answer.err) == (3, f"memqos: {tmp_path}: {message}\n")


class TestActions:
    """The log of an OOM handler: which clause fired on which values."""

    def test_of_talos(self) -> None:
        """4 x 1000 + 8 x 600 µs/s are 8800, 3 % and 4 % are 7, and it never fired before."""
        answer = memqos("replay-oom", REPORTS / "oomactions.yaml", "-o", "json")
        (action,) = answer.json["actions"]
        assert (action["id"], action["node"], action["t"]) == ("3", "192.0.2.21", None)
        assert (action["outcome"], action["score"]) == ("killed", 251658000.0)
        assert action["processes"] == ["/usr/bin/storage-manager --debug"]
        (verdict,) = action["verdicts"]
        assert verdict["outcome"] == "fire"
        assert [clause["value"] for clause in verdict["clauses"]] == [True, True, True]
        assert verdict["metrics"]["d_qos_memory_full_total"]["Podruntime"] == 1000.0
        text = memqos("replay-oom", REPORTS / "oomactions.yaml").out
        assert "qos_memory_full_avg10 = " in text
        assert "System 4" in text

    def judge(self, *arguments: str | Path) -> Answer:
        """Ask another trigger."""
        return memqos("replay-oom", REPORTS / "oomactions.yaml", *arguments)

    def test_other_rules(self) -> None:
        """What was not logged cannot decide, unless the rest decides alone."""
        config = REPORTS / "config-short-cooldown.yaml"  # avg10 is 6.04 there, and not above 12
        both = self.judge("--diff", config, "-o", "json").json["actions"][0]["verdicts"]
        assert [verdict["outcome"] for verdict in both] == ["fire", "no-fire"]
        trigger = "memory_full_avg10 > 6.0 && memory_some_avg10 > 1.0"
        (action,) = self.judge("--trigger", trigger, "-o", "json").json["actions"]
        (verdict,) = action["verdicts"]
        assert verdict["outcome"] == "eval-error"
        assert "memory_some_avg10" in verdict["error"]
        assert [clause["value"] for clause in verdict["clauses"]] == [True, None]

    def test_rules_of_an_earlier_release(self, tmp_path: Path) -> None:
        """Talos 1.12.1 fires after half a second."""
        values = {"memory_full_avg10": 12.95, "d_memory_full_avg10": 0.4}
        context = json.dumps({**values, "time_since_trigger": 501_000_000})
        spec = {"triggerContext": context, "score": 0.0, "processes": []}
        action = {
            "node": "a",
            "metadata": {"type": "OOMActions.talos.dev", "id": "7"},
            "spec": spec,
        }
        path = tmp_path / "pasted"
        path.write_text(f"{json.dumps(action)}\n")
        answer = memqos("replay-oom", path)
        assert "Action 7 on a: no eligible pod (score 0)" in answer.out
        assert "time_since_trigger = 0.501s" in answer.out
        assert "pass --config or --talos-version" in answer.err
        answer = memqos("replay-oom", path, "--talos-version", "1.12.1")
        assert "Trigger: fire" in answer.out
        assert "pass --config" not in answer.err

    def test_of_memqos(self, tmp_path: Path) -> None:
        """What watch-oom --actions writes."""
        tree, log = REPORTS / "tree-below-container-slice", tmp_path / "actions.jsonl"
        config = tmp_path / "oom.yaml"
        config.write_text(
            "{apiVersion: v1alpha1, kind: OOMConfig, "
            "triggerExpression: 'qos_memory_current[System] > 1.0'}"
        )
        arguments = ("--cgroup-root", tree, "--config", config, "--actions", log)
        assert memqos("watch-oom", "--once", *arguments).code == 1
        found = memqos("replay-oom", log, "--config", config, "-o", "json").json["actions"]
        assert [action["victim"].rpartition("/")[2] for action in found] == [POD, POD]
        assert [action["verdicts"][0]["outcome"] for action in found] == ["fire", "fire"]

    @pytest.mark.parametrize(
        "text",
        [
            '{"id":"0"}',
            "OOMActions",
            "metadata: {type: OOMActions.talos.dev}\nspec: {triggerContext: '['}\n",
            "metadata: {type: OOMActions.talos.dev}\nspec: {triggerContext: '{}', score: [1]}\n",
            "metadata: {type: OOMActions.talos.dev}\nspec: {triggerContext: '{}', score: x}\n",
        ],
    )
    def test_malformed(self, tmp_path: Path, text: str) -> None:
        """One line, and no answer."""
        path = tmp_path / "log"
        path.write_text(text)
        answer = memqos("replay-oom", path)
        assert (answer.code, answer.out, answer.err.count("\n")) == (3, "", 1)


@pytest.mark.parametrize(
    ("arguments", "line", "option"),
    [
        (["--max-samples", "10"], 11, "--max-samples"),
        (["--max-size", "640"], 1, "--max-size"),  # a line may have a 64th
        (["--max-size", "1344"], 65, "--max-size"),
    ],
)
def test_bounds(tmp_path: Path, arguments: list[str], line: int, option: str) -> None:
    """What is packed small can be large: where it ends is said, and which option goes on."""
    path = tmp_path / "bomb.gz"
    path.write_bytes(gzip.compress(b'{"t": 0, "tree": {}}\n' * 1000))  # 21 bytes each
    answer = memqos("replay-oom", path, *arguments)
    assert (answer.code, answer.out, answer.err.count("\n")) == (3, "", 1)
    assert f"line {line}: " in answer.err
    assert option in answer.err
    assert memqos("replay-oom", path).code == 0
    path.write_bytes(gzip.compress(b"\n" * 1000))
    assert "line 11: more than 10 samples" in memqos("replay-oom", path, "--max-samples", "10").err


@pytest.mark.parametrize("packed", [False, True])
def test_a_recording_of_a_node_that_died(packed: bool, tmp_path: Path) -> None:
    """It ends within a sample; those before it are replayed, and that is said."""
    lines = gzip.decompress((ROOT / "tests/data/recordings/starve-classic.jsonl.gz").read_bytes())
    whole = lines[: lines.index(b"\n", len(lines) // 2) + 1]
    file = tmp_path / "r.jsonl"
    if packed:
        data = gzip.compress(whole + lines[len(whole) : len(whole) + 5000])
        file.write_bytes(data[: len(data) * 3 // 4])
    else:
        file.write_bytes(whole + lines[len(whole) : len(whole) + 50])
    answer = memqos("replay-oom", file, "-o", "json")
    assert answer.code == 0
    assert answer.json["steps"]
    assert "skipped the last sample, which is truncated" in answer.err


def test_a_kill_without_its_reason(tmp_path: Path) -> None:
    """`dmesg | grep Killed` keeps the victim and loses the cause."""
    text = (REPORTS / "dmesg-pod-limit").read_text()
    lines = [line for line in text.splitlines() if "Killed process" in line]
    assert lines
    (tmp_path / "log").write_text("\n".join(lines))
    answer = memqos("explain-oom", tmp_path / "log")
    assert answer.code == 0
    assert "An unidentified cgroup reached its memory limit" in answer.out
    assert "Collect the unfiltered kernel log" in answer.out
