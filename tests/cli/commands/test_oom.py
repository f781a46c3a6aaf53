"""check-oom-config, select-victim, list-killable and replay-oom, as a user runs them."""

import errno
import gzip
import json
import os
import re
import tarfile
from itertools import product
from pathlib import Path
from typing import Any
from xml.etree import ElementTree as ET

import pytest

from memqos.oom.talos_versions import DEFAULT_TRIGGER
from tests.support.program import memqos


DATA = Path(__file__).parents[2] / "data"
STORM = DATA / "recordings" / "starve-classic.jsonl.gz"


def unwrap(text: str) -> str:
    """Join wrapped lines."""
    return " ".join(text.split())


def config_file(folder: Path, **fields: Any) -> Path:
    """Write an OOMConfig in a machine configuration of several documents."""
    path = folder / "config.yaml"
    document = {"apiVersion": "v1alpha1", "kind": "OOMConfig", **fields}
    path.write_text(f"version: v1alpha1\nmachine: {{}}\n---\n{json.dumps(document)}\n")
    return path


@pytest.mark.parametrize(
    "arguments",
    [
        ("check-oom-config", "-", "--config-patch", "-"),
        ("check-oom-config", STORM, "--config-patch", "-", "--config-patch", "-"),
        ("select-victim", "--config", "-", "--preferences", "-"),
        ("select-victim", "--root", "-", "--preferences", "-"),
        ("list-killable", "-f", "-", "--config", "-"),
        ("replay-oom", "-", "--config", "-"),
        ("replay-oom", STORM, "--config", "-", "--diff", "-"),
        ("watch-oom", "--once", "--config", "-", "--preferences", "-"),
    ],
)
def test_standard_input_is_read_once(arguments: tuple[str | Path, ...]) -> None:
    """A second - would read nothing and pass for an empty file."""
    answer = memqos(*arguments, stdin=b"kubepods/memory.max:max\n")
    assert (answer.code, answer.out) == (2, "")
    assert "only one input can be '-', standard input" in answer.err


class TestCheckOOMConfig:
    """Valid is 0, invalid is 1."""

    def test_list(self) -> None:
        """Each name with its type and unit; swap on request; no file."""
        answer = memqos("check-oom-config", "--list")
        rows = {line.split("  ")[0]: re.split(" {3,}", line) for line in answer.out.splitlines()}
        assert rows["qos_memory_current"][1:3] == ["map(int, double)", "bytes"]
        assert rows["memory_max"][1:3] == ["optional_type(uint)", "bytes"]
        assert rows["System"] == ["System", "4"]
        assert rows["MiB"] == ["MiB", "1048576"]
        assert "swap_free" not in answer.out
        listed = memqos("check-oom-config", "--list", "--swap-variables", "-o", "json").json
        assert {"name": "swap_free", "type": "uint", "unit": "bytes"}.items() <= next(
            each for each in listed["triggerVariables"] if each["name"] == "swap_free"
        ).items()
        assert {"hasValue", "filter", "size"} <= set(listed["functions"])

    @pytest.mark.parametrize("arguments", [(), ("--list", "x"), ("--list", "--config-patch", "x")])
    def test_a_file_or_the_list(self, arguments: tuple[str, ...]) -> None:
        """Not both, and not neither."""
        answer = memqos("check-oom-config", *arguments)
        assert (answer.code, answer.out, answer.err.count("\n")) == (2, "", 1)

    def test_help_for_a_wrong_expression(self, tmp_path: Path) -> None:
        """The nearest name, what to write for a double, and the place."""
        path = config_file(tmp_path, triggerExpression="memory_ful_avg10 > 12.0")
        answer = memqos("check-oom-config", path)
        assert answer.code == 1
        assert "did you mean memory_full_avg10?" in unwrap(answer.out)
        assert "\n | memory_ful_avg10 > 12.0\n | ^\n" in answer.out
        path = config_file(tmp_path, triggerExpression="memory_full_avg10 > 12")
        answer = memqos("check-oom-config", path)
        assert "write a number with a decimal point, such as 12.0" in unwrap(answer.out)
        assert " | memory_full_avg10 > 12\n | ..................^\n" in answer.out

    @pytest.mark.parametrize(
        ("expression", "right"),
        [
            ("memory_full_avg10 > 9.0 and true", "&&"),
            ("memory_full_avg10 > 9.0 OR true", "||"),
            ("memory_full_avg10 = 9.0", "=="),
            ("memory_full_avg10 => 9.0", ">="),
            ("not (memory_full_avg10 > 9.0)", "!"),
            ("time_since_trigger > 30s", 'duration("30s")'),
            ('time_since_trigger > "5s"', 'duration("30s") for 30 seconds'),
            ("time_since_trigger > duration(5)", 'duration("30s") for 30 seconds'),
            ("memory_full_avg10 &gt; 9.0", ">"),
            ("memory_full_avg10 ≥ 9.0", ">="),
            ("time_since_trigger > duration(“5s”)", '"'),
            ("false  # while we upgrade", "//"),
            ("qos_memory_current[Burstable] > 10Gi", "10u * GiB"),
            ("qos_memory_current[Burstable] > 500M", "500u * MB"),
            ("memory_full_avg10 > 60%", "60.0"),
            ("memory_full_avg10 > 12.5% && true", "12.5"),
            (
                "qos_memory_current[Burstable] > double(10 * GiB)",
                "a number with the suffix u, such as 12u",
            ),
            ('qos_memory_full_avg10["System"] > 9.0', "a name without quotation marks"),
            ("has(memory_max)", "NAME.hasValue() for an optional value"),
            ('"false"', "the expression without inner quotation marks"),
        ],
    )
    def test_what_other_languages_write(self, expression: str, right: str, tmp_path: Path) -> None:
        """Of an operator, of a duration and of other values; and what copied texts have."""
        answer = memqos("check-oom-config", config_file(tmp_path, triggerExpression=expression))
        assert f"; write {right}" in unwrap(answer.out)

    @pytest.mark.parametrize(
        ("field", "expression", "hint"),
        [
            ("triggerExpression", "False", "did you mean false?"),
            ("triggerExpression", "class == Burstable", "only in cgroupRankingExpression"),
            ("triggerExpression", "swap_free < 9u", "no swap variables; pass --swap-variables"),
            ("cgroupRankingExpression", "memory_full_avg10", "only in triggerExpression"),
            ("cgroupRankingExpression", "0", "write a number with a decimal point"),
            (
                "cgroupRankingExpression",
                "{System: 0, Burstable: 1.0}[class]",
                "with a decimal point",
            ),
            ("cgroupRankingExpression", "double(memory_peak)", "write NAME.orValue(0u)"),
            ("cgroupRankingExpression", "double(memory_peak.orValue(0))", "NAME.orValue(0u)"),
        ],
    )
    def test_the_other_field_and_types(
        self, field: str, expression: str, hint: str, tmp_path: Path
    ) -> None:
        """Names that only the other expression has, and values of another type."""
        answer = memqos("check-oom-config", config_file(tmp_path, **{field: expression}))
        assert hint in unwrap(answer.out)

    def test_an_interval_without_a_unit(self, tmp_path: Path) -> None:
        """Quotation marks alone would not make it valid."""
        answer = memqos("check-oom-config", config_file(tmp_path, sampleInterval=5))
        assert "write 5s" in answer.out

    def test_valid(self, tmp_path: Path) -> None:
        """The configuration that is in effect, with the defaults."""
        answer = memqos(
            "check-oom-config", config_file(tmp_path, sampleInterval="1s"), "-o", "json"
        )
        assert answer.code == 0
        assert answer.json["valid"] is True
        assert answer.json["effective"]["triggerExpression"] == DEFAULT_TRIGGER
        assert answer.json["effective"]["sampleIntervalNanoseconds"] == 10**9
        assert answer.json["warnings"] == []

    def test_invalid(self, tmp_path: Path) -> None:
        """Every error, with the place within the expression."""
        path = config_file(
            tmp_path, triggerExpression="true &&\n 1", cgroupRankingExpression="disk"
        )
        answer = memqos("check-oom-config", path, "-o", "json")
        assert answer.code == 1
        assert answer.json["effective"] is None
        found = [(error["field"], error["line"]) for error in answer.json["errors"]]
        assert ("cgroupRankingExpression", 1) in found
        assert any(field == "triggerExpression" for field, _ in found)
        text = memqos("check-oom-config", path)
        assert text.code == 1
        assert "cgroupRankingExpression:1:1\n  OOM cgroup scoring" in text.out

    def test_warnings(self, tmp_path: Path) -> None:
        """Valid and unwise is still 0."""
        answer = memqos("check-oom-config", config_file(tmp_path, triggerExpression="true"))
        assert answer.code == 0
        assert "warning[trigger-constant] triggerExpression" in answer.out

    @pytest.mark.parametrize(
        ("threshold", "code"),
        [("error", 0), ("warning", 1), ("trigger-constant", 1), ("peak-only", 0)],
    )
    def test_warning_has_a_line_and_fails_at_the_threshold(
        self, threshold: str, code: int, tmp_path: Path
    ) -> None:
        """A threshold is either a severity or a code."""
        path = tmp_path / "oom.yaml"
        path.write_text("apiVersion: v1alpha1\nkind: OOMConfig\ntriggerExpression: 'true'\n")
        answer = memqos("check-oom-config", path, "--fail-on", threshold)
        assert answer.code == code
        assert answer.out.startswith("FAIL: " if code else "OK: ")
        assert f"{path}:3: warning[trigger-constant]" in unwrap(answer.out)

    def test_patch_as_talosctl_takes_it(self, tmp_path: Path) -> None:
        """With an @ before the name, or the text in place of a file."""
        base = config_file(tmp_path, sampleInterval="1s")
        patch = '{"apiVersion": "v1alpha1", "kind": "OOMConfig", "sampleInterval": "2s"}'
        (tmp_path / "patch.json").write_text(patch)
        for given in (patch, f"---\n{patch}", f"@{tmp_path / 'patch.json'}"):
            answer = memqos("check-oom-config", base, "--config-patch", given, "-o", "json")
            assert answer.json["effective"]["sampleIntervalNanoseconds"] == 2 * 10**9

    def test_swap(self, tmp_path: Path) -> None:
        """Variables of swap are unknown unless asked for; no swap is no pressure."""
        trigger = 'swap_free < MiB && time_since_trigger > duration("5s")'
        path = config_file(tmp_path, triggerExpression=trigger)
        refused = memqos("check-oom-config", path)
        assert refused.code == 1
        assert "undeclared reference to 'swap_free'" in refused.out
        answer = memqos("check-oom-config", path, "--swap-variables", "-o", "json")
        assert answer.code == 0
        (warning, *_) = answer.json["warnings"]
        assert (warning["code"], warning["message"].endswith("or without swap")) == (
            "true-on-zero",
            True,
        )

    @pytest.mark.parametrize("text", ["a: [", "\x00", "&a [*a"])
    def test_no_yaml(self, tmp_path: Path, text: str) -> None:
        """No answer is 3, in one line."""
        (tmp_path / "c").write_text(text)
        answer = memqos("check-oom-config", tmp_path / "c")
        assert (answer.code, answer.out) == (3, "")
        assert len(answer.err.splitlines()) == 1


def cgroup(folder: Path, **files: str) -> None:
    """Write a cgroup's files; _ stands for the dot."""
    folder.mkdir(parents=True)
    for name, text in files.items():
        (folder / name.replace("_", ".")).write_text(f"{text}\n")


@pytest.fixture
def tree(tmp_path: Path) -> Path:
    """Return a cgroup tree as Talos has it."""
    root = tmp_path / "cgroup"
    cgroup(root / "kubepods/besteffort/pod1", memory_current="100", memory_max="max")
    cgroup(root / "kubepods/burstable/pod2", memory_current="900", memory_max="max")
    cgroup(root / "kubepods/pod3", memory_current="950", memory_max="1000")
    cgroup(root / "podruntime/kubelet", memory_current="50", memory_max="max")
    cgroup(root / "system/apid", memory_current="50", memory_max="max")
    return root


class TestSelectVictim:
    """Exit 0 whenever it could answer."""

    def test_victim(self, tree: Path) -> None:
        """Every candidate is there with its score and reason, in the order of enumeration."""
        answer = memqos("select-victim", "--cgroup-root", tree, "-o", "json")
        assert answer.code == 0
        document = answer.json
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

    def test_no_strict(self, tree: Path) -> None:
        """The highest score, whatever its class."""
        answer = memqos("select-victim", "--cgroup-root", tree, "--no-strict-class-order")
        assert answer.code == 0
        assert answer.out.startswith("OK: The victim would be pod2.")

    def test_pod_list_names_the_victim_and_wide_shows_bytes(self, tree: Path) -> None:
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

    def test_nobody(self, tree: Path) -> None:
        """That is an answer too."""
        answer = memqos("select-victim", "--cgroup-root", tree, "--ranking", "0.0", "-o", "json")
        assert answer.code == 0
        assert (answer.json["outcome"], answer.json["victim"]) == ("none", None)

    def test_infinity_is_json(self, tree: Path) -> None:
        """JSON has no number for it."""
        answer = memqos(
            "select-victim", "--cgroup-root", tree, "--ranking", "1.0 / 0.0", "-o", "json"
        )
        assert answer.json["victim"]["score"] == "Infinity"
        assert len(answer.json["tied"]) == 0  # other classes do not tie under strict order

    def test_preferences(self, tree: Path, tmp_path: Path) -> None:
        """The preferred pod goes first; who is never chosen is told with the reason."""
        uids = [f"5f0c9a1e-0000-4000-8000-00000000000{number}" for number in range(3)]
        pods = tree / "kubepods/besteffort"
        for uid in uids:
            cgroup(pods / f"pod{uid}", memory_current="7", memory_max="max")
        preferences = tmp_path / "pods"
        words = ("prefer", "avoid", "never")
        preferences.write_text(
            "".join(f"{uid} {word}\n" for uid, word in zip(uids, words, strict=True))
        )
        arguments = ("select-victim", "--cgroup-root", tree, "--preferences", preferences)
        document = memqos(*arguments, "-o", "json").json
        assert document["victim"]["path"] == f"/sys/fs/cgroup/kubepods/besteffort/pod{uids[0]}"
        assert [(c["preference"], c["reason"]) for c in document["candidates"][:5]] == [
            ("plain", "another-preference-goes-first"),
            ("prefer", "eligible"),
            ("avoid", "another-preference-goes-first"),
            ("never", "never"),
            ("plain", "another-preference-goes-first"),
        ]
        assert "Preferences were applied first" in " ".join(memqos(*arguments).out.split())

    def test_xattrs(self, tree: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        """What cgroups say of themselves counts on request, on a live tree."""

        def getxattr(path: str, name: str) -> bytes:
            if path.endswith("/pod2") and name == "trusted.oomd_prefer":
                return b"1"
            raise OSError(errno.ENODATA, "No data available")

        monkeypatch.setattr(os, "getxattr", getxattr)
        plain = memqos("select-victim", "--cgroup-root", tree, "-o", "json").json
        assert plain["victim"]["path"].endswith("/pod1")
        assert "preference" not in plain["candidates"][0]
        asked = memqos("select-victim", "--cgroup-root", tree, "--xattrs", "-o", "json").json
        assert asked["victim"]["path"].endswith("/pod2")
        archive = tmp_path / "node.tar"
        with tarfile.open(archive, "w") as tar:
            tar.add(tree, "sys/fs/cgroup")
        assert memqos("select-victim", "--root", archive).code == 0
        assert memqos("select-victim", "--root", archive, "--xattrs").code == 2

    def test_swap(self, tree: Path) -> None:
        """The file is read, ranked by and told on request only."""
        (tree / "kubepods/burstable/pod2/memory.swap.current").write_text("64\n")
        ranking = ("--ranking", "double(memory_swap_current.orValue(0u))")
        arguments = ("select-victim", "--cgroup-root", tree, "-o", "json")
        document = memqos(*arguments, *ranking, "--swap-variables").json
        assert document["victim"]["path"] == "/sys/fs/cgroup/kubepods/burstable/pod2"
        assert [c["memorySwapCurrent"] for c in document["candidates"]] == [None, 64] + [None] * 3
        assert memqos(*arguments, *ranking).code == 1
        assert "memorySwapCurrent" not in memqos(*arguments).json["candidates"][1]

    def test_layout_is_ambiguous(self, tree: Path) -> None:
        """Both trees stand: no answer, unless told."""
        (tree / "kubepods.slice").mkdir()
        answer = memqos("select-victim", "--cgroup-root", tree)
        assert answer.code == 3
        assert "--layout" in answer.err
        assert memqos("select-victim", "--cgroup-root", tree, "--layout", "talos").code == 0

    def test_another_layout(self, tree: Path) -> None:
        """Pods that are there are not denied."""
        answer = memqos("select-victim", "--cgroup-root", tree, "--layout", "systemd")
        assert "kubepods does not match the systemd layout" in answer.out

    def test_no_figures(self, tree: Path) -> None:
        """Without the memory controller nobody scores: that is not "nobody uses any"."""
        for file in tree.glob("**/memory.current"):
            file.unlink()
        answer = memqos("select-victim", "--cgroup-root", tree)
        assert "memory usage is unknown" in answer.out

    @pytest.mark.parametrize("output", ["text", "json", "yaml"])
    def test_names_that_are_no_text(self, tree: Path, output: str) -> None:
        """A cgroup's name is bytes; those that are not UTF-8 are shown in another way."""
        cgroup(tree / os.fsdecode(b"kubepods/besteffort/pod\xff"), memory_current="1000")
        answer = memqos("select-victim", "--cgroup-root", tree, "-o", output)
        shown = "pod?" if output == "yaml" else r"pod\udcff"
        assert (answer.code, shown in answer.out) == (0, True)

    def test_invalid_ranking(self, tree: Path) -> None:
        """The expression is no."""
        answer = memqos("select-victim", "--cgroup-root", tree, "--ranking", "1")
        assert answer.code == 1
        assert "expression output type is int, expected double" in answer.err

    def test_no_tree(self, tmp_path: Path) -> None:
        """No answer."""
        answer = memqos("select-victim", "--cgroup-root", tmp_path / "gone")
        assert answer.code == 3
        assert len(answer.err.splitlines()) == 1


POD = """\
apiVersion: v1
kind: Pod
metadata: {name: %s, namespace: %s}
spec:
  containers: [{name: main, resources: {%s}}]
"""


class TestListKillable:
    """Fit for CI."""

    @pytest.fixture
    def manifests(self, tmp_path: Path) -> Path:
        """Return two pods: one protected, one not."""
        path = tmp_path / "pods.yaml"
        safe = "limits: {memory: 1Gi, cpu: 1}"
        path.write_text(f"{POD % ('db', 'prod', safe)}---\n{POD % ('job', 'batch', '')}")
        return path

    def test_pods(self, manifests: Path) -> None:
        """In the order of the manifests."""
        answer = memqos("list-killable", "-f", manifests, "-o", "json")
        assert answer.code == 0
        found = [(pod["pod"], pod["class"], pod["eligible"]) for pod in answer.json["pods"]]
        assert found == [
            ("Pod/prod/db", "Guaranteed", False),
            ("Pod/batch/job", "Besteffort", True),
        ]
        assert answer.json["pods"][0]["memoryMax"] == 1024**3

    def test_text(self, manifests: Path) -> None:
        """Who goes first stands first."""
        lines = memqos("list-killable", "-f", manifests).out.splitlines()
        assert lines[3].split() == ["batch/job", "BestEffort", "-", "1"]
        assert lines[4].split() == ["prod/db", "Guaranteed", "1Gi", "never"]

    @pytest.mark.parametrize(
        ("pattern", "code"), [("prod/*", 0), ("batch/job", 1), ("*/*", 1), ("batch/jo", 0)]
    )
    def test_protect(self, manifests: Path, pattern: str, code: int) -> None:
        """Those that must survive."""
        answer = memqos("list-killable", "-f", manifests, "--protect", pattern)
        assert answer.code == code
        assert ("error[eligible] batch/job" in unwrap(answer.out)) is (code == 1)

    def test_a_trigger_alone(self, manifests: Path, tmp_path: Path) -> None:
        """That an earlier Talos ignores it is said wherever it decides."""
        config = config_file(tmp_path, triggerExpression="false")
        answer = memqos("list-killable", "-f", manifests, "--config", config)
        assert "ignores triggerExpression unless" in answer.err

    def test_failing_ranking(self, manifests: Path, tmp_path: Path) -> None:
        """Where the expression fails it cannot be told: neither never nor that it can be."""
        ranking = "double(memory_max.value())"  # of no limit there is no value
        config = config_file(tmp_path, cgroupRankingExpression=ranking)
        arguments = ("list-killable", "-f", manifests, "--config", config, "--protect", "batch/*")
        answer = memqos(*arguments)
        assert answer.code == 1
        (row,) = (line for line in answer.out.splitlines() if line.startswith("batch/job"))
        assert row.endswith(" unknown")
        assert "never" not in row
        assert "might be killed: the ranking expression fails" in answer.out
        assert "batch/job The pod can be killed" not in unwrap(answer.out)
        pod = memqos(*arguments, "-o", "json").json["pods"][1]
        assert (pod["eligible"], pod["order"]) == (None, None)

    def test_wrong_pattern(self, manifests: Path) -> None:
        """Wrong usage."""
        assert memqos("list-killable", "-f", manifests, "--protect", "prod").code == 2
        misspelt = memqos("list-killable", "-f", manifests, "--protect", "kube-sytem/*")
        assert "--protect kube-sytem/* matches no pod" in misspelt.err

    def test_swap(self, manifests: Path, tmp_path: Path) -> None:
        """A ranking by swap is judged at 1 GiB of it, as one by memory is."""
        ranking = "memory_max.hasValue() ? 0.0 : double(memory_swap_current.orValue(0u))"
        config = config_file(tmp_path, cgroupRankingExpression=ranking)
        arguments = ("list-killable", "-f", manifests, "--config", config)
        assert memqos(*arguments).code == 1
        pods = memqos(*arguments, "--swap-variables", "-o", "json").json["pods"]
        assert [pod["eligible"] for pod in pods] == [False, True]

    def test_invalid_config(self, manifests: Path, tmp_path: Path) -> None:
        """Nothing is judged with a broken expression."""
        config = config_file(tmp_path, cgroupRankingExpression="1")
        arguments = ("list-killable", "-f", manifests, "--config", config)
        answer = memqos(*arguments)
        assert (answer.code, answer.out) == (1, "")
        document = memqos(*arguments, "-o", "json").json
        assert (document["kind"], document["valid"]) == ("OOMConfigCheck", False)
        assert "expected double" in document["errors"][0]["message"]


class TestReplayOOM:
    """A recording of a real kernel."""

    def test_storm(self) -> None:
        """One fire, its clauses and its victim."""
        answer = memqos("replay-oom", STORM, "-o", "json")
        assert answer.code == 0
        fired = [step for step in answer.json["steps"] if step["outcome"] == "fire"]
        assert len(fired) == 1
        assert [clause["value"] for clause in fired[0]["clauses"]] == [True, True, True]
        assert answer.json["summary"]["victims"] == [fired[0]["victim"]]
        assert answer.json["layout"] == "talos"
        text = memqos("replay-oom", STORM)
        assert "60 samples: 1 fire, 59 no-fire" in text.out

    def test_circumstances(self) -> None:
        """What was available when it fired, and what the largest exempt pod held."""
        step = next(
            each
            for each in memqos("replay-oom", STORM, "-o", "json").json["steps"]
            if each["outcome"] == "fire"
        )
        with gzip.open(STORM, "rt") as file:
            sample = next(each for each in map(json.loads, file) if each["t"] == step["t"])
        (available,) = re.findall(r"MemAvailable: +([0-9]+) kB", sample["proc"]["proc/meminfo"])
        assert step["memoryAvailable"] == int(available) * 1024
        limited = {
            path: int(files["memory.current"])
            for path, files in sample["tree"].items()
            if "/pod" in path and files["memory.max"] != "max\n"
        }
        largest = max(limited, key=lambda path: limited[path])
        assert step["largestExempt"] == {
            "path": f"/sys/fs/cgroup/{largest}",
            "memoryCurrent": limited[largest],
        }
        assert "Largest exempt candidate" in memqos("replay-oom", STORM).out

    def test_guards(self, tmp_path: Path) -> None:
        """As watch-oom has them, and select-victim: the other pod goes."""
        uids = [f"1234abcd-0000-0000-0000-00000000000{number}" for number in (1, 2)]
        files = {"memory.current": "1000\n", "memory.max": "max\n"}
        recording, preferences = tmp_path / "r.jsonl", tmp_path / "pods"
        empty = {**files, "cgroup.events": "populated 0\n"}
        unknown = {"memory.current": "1000\n"}
        guards: list[tuple[dict[str, str], list[str | Path]]] = [
            (files, ["--preferences", preferences]),
            (files, ["--protect-uid", "UID"]),
            (empty, ["--skip-unpopulated"]),
            (unknown, ["--skip-unknown-limit"]),
        ]
        for (never, other), (held, arguments) in product((uids, uids[::-1]), guards):
            preferences.write_text(f"{never} never\n")
            pods = {f"kubepods/besteffort/pod{never}": held}
            pods[f"kubepods/besteffort/pod{other}"] = files
            recording.write_text(json.dumps({"t": 0, "tree": pods}) + "\n")
            root = tmp_path / f"{never}{arguments[0]}"
            for path, texts in pods.items():
                (root / path).mkdir(parents=True)
                for name, text in texts.items():
                    (root / path / name).write_text(text)
            here = [never if item == "UID" else item for item in arguments]
            victim = f"/sys/fs/cgroup/kubepods/besteffort/pod{other}"
            answer = memqos("replay-oom", recording, "--trigger", "true", *here, "-o", "json")
            assert answer.json["summary"]["victims"] == [victim]
            answer = memqos("select-victim", "--cgroup-root", root, *here, "-o", "json")
            assert answer.json["victim"]["path"] == victim

    def test_compare(self, tmp_path: Path) -> None:
        """Two configurations side by side."""
        config = config_file(tmp_path, triggerExpression="false")
        answer = memqos("replay-oom", STORM, "--diff", config, "-o", "json")
        assert answer.json["summary"]["outcomes"]["fire"] == 1
        assert answer.json["compared"]["summary"]["outcomes"] == {"no-fire": 60}
        text = memqos("replay-oom", STORM, "--diff", config)
        assert "60 samples: 60 no-fire" in text.out.partition("Proposed configuration")[2]
        assert memqos("replay-oom", "-", "--diff", config).code == 2

    def test_compare_for_a_release(self, tmp_path: Path) -> None:
        """Both are for the same Talos: 1.13.5 ignores a trigger without a ranking."""
        (tmp_path / "b.yaml").write_text(
            "{apiVersion: v1alpha1, kind: OOMConfig, triggerExpression: 'false'}"
        )
        arguments = ("replay-oom", STORM, "--diff", tmp_path / "b.yaml", "--talos-version")
        silent = ["60 no-fire" in memqos(*arguments, each).out for each in ("1.13.5", "1.14")]
        assert silent == [False, True]

    def test_standard_input(self) -> None:
        """Gzipped or not."""
        data = STORM.read_bytes()
        expected = memqos("replay-oom", STORM).out
        assert memqos("replay-oom", "-", stdin=data).out == expected
        assert memqos("replay-oom", "-", stdin=gzip.decompress(data)).out == expected

    def test_metrics(self) -> None:
        """With the classes by name, and time in nanoseconds."""
        answer = memqos("replay-oom", STORM, "--metrics", "-o", "json")
        metrics = answer.json["steps"][33]["metrics"]
        assert len(metrics) == 39
        assert metrics["qos_memory_full_avg10"]["System"] > 5
        assert metrics["time_since_trigger"] == 2**63 - 1

    @pytest.mark.parametrize("output", ["wide", "json", "yaml"])
    @pytest.mark.parametrize("character", [0xDCFF, 0xD800, 0x1B])
    def test_names_that_are_no_text(self, tmp_path: Path, character: int, output: str) -> None:
        """JSON can hold halves of characters, and a recording of a live tree does."""
        files = {"memory.current": "1000\n", "memory.max": "max\n"}
        sample = {"t": 0, "tree": {f"kubepods/besteffort/pod{chr(character)}": files}}
        path = tmp_path / "r.jsonl"
        path.write_text(json.dumps(sample) + "\n")
        plot = ("--plot", tmp_path / "r.svg")
        answer = memqos("replay-oom", path, "--trigger", "true", "-o", output, *plot)
        assert (answer.code, answer.err) == (0, "")
        assert "kubepods/besteffort/pod" in answer.out
        svg = ET.parse(tmp_path / "r.svg").getroot()  # noqa: S314  # our own
        shown = chr(character).encode("unicode_escape").decode()
        assert f"kills pod{shown} (" in "".join(svg.itertext())

    @pytest.mark.parametrize("ending", ["svg", "html"])
    def test_plot(self, tmp_path: Path, ending: str) -> None:
        """A picture that says what fired, and parses."""
        path = tmp_path / f"storm.{ending}"
        assert memqos("replay-oom", STORM, "--sum-children", "--plot", path).code == 0
        text = path.read_text(encoding="utf-8")
        svg = text[text.index("<svg") : text.index("</svg>") + 6]
        ET.fromstring(svg)  # noqa: S314  # our own
        assert "OOM replay over 29 s: 2 triggers in 60 samples" in svg
        assert "kills pod5f0c9a1e-0004" in svg
        assert "clauses" in svg
        assert memqos("replay-oom", STORM, "--plot", tmp_path / "x.pdf").code == 2

    def test_dates(self, tmp_path: Path) -> None:
        """Text, JSON and picture have them; a watcher that starts again begins at 0 seconds."""
        path = tmp_path / "r.jsonl"
        # date -u -d @1000000000 says 2001-09-09 01:46:40.
        times = ((0, 1e9), (5, 1e9 + 5), (0, 1e9 + 20))
        path.write_text(
            "".join(f'{{"t": {t}, "time": {time}, "tree": {{}}}}\n' for t, time in times)
        )
        options = ("--trigger", "true", "--layout", "talos")
        answer = memqos("replay-oom", path, *options, "--plot", tmp_path / "r.svg")
        assert "2001-09-09 01:47:00 UTC   no eligible pod" in answer.out
        steps = memqos("replay-oom", path, *options, "-o", "json").json["steps"]
        assert [step["time"] for step in steps] == [1e9, 1e9 + 5, 1e9 + 20]
        svg = (tmp_path / "r.svg").read_text("utf-8")
        assert "OOM replay over 20 s" in svg
        assert "3  at 20.0 s, 01:47:00, no pod is eligible" in svg
        assert "2001-09-09" in svg

    def test_plot_with_nothing_to_say(self, tmp_path: Path) -> None:
        """No fire, no memory, faults only."""
        recording = tmp_path / "r.jsonl"
        broken = {"system": {"memory.pressure": "some avg10=0.00\n"}}
        recording.write_text(
            "".join(f'{{"t": {t}, "tree": {json.dumps(broken)}}}\n' for t in (0, 1))
        )
        assert memqos("replay-oom", recording, "--plot", tmp_path / "x.svg").code == 0
        assert "2 collect-error" in memqos("replay-oom", recording).out

    @pytest.mark.parametrize(
        ("data", "place"),
        [
            (b"", "no samples"),
            (b"{}\n", "not a recording; expected a memqos watch-oom recording"),
            (b"some avg10=14.02 avg60=5.11\n", "not a recording; expected"),
            (b'{"t": null, "tree": {}}\n', "$.t"),
            (b"\xff\xfe\n", "line 1"),
            (b"[" * 100_000, "line 1"),
            (b"\x1f\x8bgarbage", "read"),
        ],
        ids=["empty", "no fields", "pressure", "no time", "binary", "deep", "no gzip"],
    )
    def test_broken_recordings(self, tmp_path: Path, data: bytes, place: str) -> None:
        """One line, and no answer."""
        path = tmp_path / "r"
        path.write_bytes(data)
        answer = memqos("replay-oom", path)
        assert (answer.code, answer.out) == (3, "")
        assert len(answer.err.splitlines()) == 1
        assert place in answer.err
