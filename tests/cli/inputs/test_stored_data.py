"""Files that earlier versions of memqos wrote still open whole. See tests/data/README.md."""

import json
import shutil
from pathlib import Path

import pytest

from tests.support.commands.program import memqos
from tests.support.docs.examples import EXAMPLES


STORED = Path(__file__).parents[2] / "data/stored"
NODE = EXAMPLES / "worker-1"
NODE_COMMITS = ["04d5db4af", "1b063d9af", "a8fc8ae17", "c70cb19c5"]
ALWAYS = 'apiVersion: v1alpha1\nkind: OOMConfig\ntriggerExpression: "true"\n'


@pytest.mark.parametrize("commit", NODE_COMMITS)
def test_snapshot_has_the_checkpoint_and_the_kernel_of_its_node(commit):
    snapshot = STORED / commit / "snapshot.tar.gz"

    result = memqos("validate-checkpoint", "--root", snapshot, "-o", "json")

    report = result.json
    assert (result.code, report["verdict"], report["kubeletStarts"]) == (0, "exact", True)
    assert report["checkpoint"]["assignments"] == 1
    assert report["kernelImageBytes"] == 44 << 20


@pytest.mark.parametrize("commit", NODE_COMMITS)
def test_snapshot_has_the_cgroups_and_the_settings_of_its_node(commit):
    audit = ("audit-cgroups", "-f", NODE / "pods.json", "--kubelet-version=1.34", "-o", "json")

    stored = memqos(*audit, "--root", STORED / commit / "snapshot.tar.gz")
    node = memqos(*audit, "--root", NODE / "before.tar.gz").json

    assert stored.code == 0
    assert len(stored.json["containers"]) == 4
    assert stored.json["effective"] == node["effective"]
    assert stored.json["findings"] == node["findings"]


@pytest.mark.parametrize("commit", NODE_COMMITS)
def test_recording_replays_every_sample_with_the_pods_of_its_node(commit, tmp_path):
    (tmp_path / "always.yaml").write_text(ALWAYS)
    options = ("--config", tmp_path / "always.yaml", "-o", "json")

    steps = memqos("replay-oom", STORED / commit / "recording.jsonl", *options).json["steps"]
    victim = memqos("select-victim", "--root", NODE / "before.tar.gz", *options).json["victim"]

    assert len(steps) == 2
    assert (steps[0]["victim"], steps[0]["score"]) == (victim["path"], victim["score"])


@pytest.mark.parametrize(
    ("commit", "accepted"), [("1b0cc8c92", 4), ("6c0e1839e", 1), ("c70cb19c5", 1)]
)
def test_baseline_accepts_each_of_its_findings(commit, accepted, monkeypatch):
    monkeypatch.chdir(STORED)
    plan = ("plan-cgroups", "pods.yaml", "--kubelet-config=kubelet-next.yaml", "--capacity=64Gi")
    plan += ("--fail-on=warning", "-o", "json")
    baseline = Path(commit, "baseline.json")

    result = memqos(*plan, "--baseline", baseline)

    assert memqos(*plan).code == 1
    assert len(json.loads(baseline.read_text())["findings"]) == accepted
    assert (result.code, result.json["suppressed"]) == (0, accepted)


def test_baseline_without_causes_accepts_what_was_not_checked(monkeypatch):
    monkeypatch.chdir(STORED / "unchecked")
    plan = ("plan-cgroups", ".", "-o", "json")

    result = memqos(*plan, "--baseline", "../e620f510c/baseline.json")

    assert memqos(*plan).code == 3
    assert (result.code, result.json["suppressed"]) == (0, 2)


@pytest.mark.tools
@pytest.mark.usefixtures("renderers")
@pytest.mark.parametrize(
    "commit", ["1b0cc8c92", "6c0e1839e", "e620f510c", "3cbe34f5d", "724fd3052"]
)
def test_baseline_of_a_repository_serves_a_folder_a_file_and_a_pipe(commit, work_tree):
    shutil.copytree(STORED / "deployed", work_tree, dirs_exist_ok=True)
    baseline = STORED / commit / "deployed-baseline.json"

    def check(*arguments):
        options = ("--baseline", baseline, "-o", "json")
        result = memqos("plan-cgroups", *arguments, *options, stdin=Path("mailer/mailer.yaml"))
        return result.code, result.json["suppressed"]

    assert check(".") == (0, 2)
    assert check("apps") == check("apps/ledger.yaml") == (0, 1)
    assert (check("-", "--source-dir=mailer"), check("-")) == ((0, 1), (1, 0))


@pytest.mark.parametrize("commit", ["c8fa485ee", "c70cb19c5"])
def test_measurement_compares_like_one_of_this_version(commit, tmp_path):
    earlier = (NODE / "baseline-before.tar.gz", NODE / "baseline-after.tar.gz")
    (tmp_path / "new.json").write_text(memqos("measure-events", *earlier, "-o", "json").out)
    measure = ("measure-events", NODE / "before.tar.gz", NODE / "after.tar.gz", "-o", "json")

    stored = memqos(*measure, "--diff", STORED / commit / "measurement.json").json["comparison"]
    new = memqos(*measure, "--diff", tmp_path / "new.json").json["comparison"]

    assert len(stored["containers"]) == 4
    assert stored["containers"] == new["containers"]
