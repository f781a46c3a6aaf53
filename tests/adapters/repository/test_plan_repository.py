"""Tests that `plan_repository` gives the result of the command."""

import json
import pickle
from pathlib import Path

import pytest

from memqos import NodeFacts, Report, Status, plan_cgroups
from memqos.adapters import PlanOptions, plan_repository
from memqos.errors import InputError
from tests.support.commands.program import memqos
from tests.support.docs.examples import EXAMPLES


POD = """
apiVersion: v1
kind: Pod
metadata: {name: db}
spec:
  containers:
  - {name: db, image: db, resources: {requests: {memory: 4Gi}, limits: {memory: 8Gi}}}
"""
THROTTLING = """
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
memoryThrottlingFactor: 0.9
"""
TOO_SMALL = "capacity: 3Gi\nfail-on: request-above-allocatable\n"


@pytest.fixture(autouse=True)
def _repository(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path(".git").mkdir()
    Path("db.yaml").write_text(POD)


@pytest.mark.parametrize(
    ("settings", "status"),
    [
        ("", Status.OK),
        (TOO_SMALL, Status.FAIL),
        (TOO_SMALL + "ignore: [{code: request-above-allocatable, reason: a}]", Status.OK),
        ("exclude: db.yaml", Status.UNKNOWN),
        ("{kubelet-version: '1.36', cgroup-driver: cgroupfs, page-size: 64Ki}", Status.OK),
    ],
)
def test_settings_give_the_result_of_the_command(settings, status):
    Path(".memqos.yaml").write_text(settings)

    result = plan_repository(Path.cwd())

    assert result.status is status
    printed = json.loads(memqos("plan-cgroups", ".", "-o", "json").out)
    assert json.loads(json.dumps(result.to_dict())).items() <= printed.items()


@pytest.mark.parametrize(
    "options", [PlanOptions(isolated=True), PlanOptions(node=NodeFacts(capacity_bytes=64 << 30))]
)
def test_options_override_the_settings(options):
    Path(".memqos.yaml").write_text(TOO_SMALL)

    assert plan_repository(".", options).status is Status.OK


def test_baseline_of_the_command_matches_an_absolute_path():
    Path(".memqos.yaml").write_text(TOO_SMALL + "baseline: accepted.json")
    assert memqos("plan-cgroups", ".", "--write-baseline", "accepted.json").code == 0

    assert plan_repository([Path.cwd()]).status is Status.OK
    assert plan_repository(".", PlanOptions(baseline="")).status is Status.FAIL


def test_saved_configz_leaves_the_result_open_until_the_plan_has_a_configuration():
    Path("other-pool.yaml").write_text('{"kubeletconfig": {"featureGates": {"VendorGate": true}}}')
    Path("pool.yaml").write_text('{"kubeletconfig": {"memoryThrottlingFactor": 0.8}}')

    unused = plan_repository(".", PlanOptions(isolated=True)).report.open_findings
    used = plan_repository(".", PlanOptions(isolated=True, kubelet_config="pool.yaml"))

    assert {"other-pool.yaml", "pool.yaml"} <= {finding.pod for finding in unused}
    assert used.status is Status.OK


@pytest.mark.parametrize(
    ("text", "is_open"),
    [
        ("machine: {kubelet: {extraConfig: {memoryThrottlingFactor: 0.9}}}", True),
        ("kubelet-arg: [feature-gates=MemoryQoS=true]", True),
        ("machine: {kubelet: {extraConfig: {systemReserved: {memory: 1Gi}}}}", True),
        ("machine: {kubelet: {extraArgs: {memory-manager-policy: Static}}}", True),
        ("kubelet-arg+: [kube-reserved=memory=1Gi]", True),
        ("kubelet-arg: [kube-reserved=cpu=1]", False),
        ("kubelet-arg: [node-labels=pool=high-memory]", False),
        ("machine: {kubelet: {extraConfig: {maxPods: 200}}}", False),
        ("notes: MemoryQoS", False),
    ],
)
def test_unused_file_of_a_distribution_is_open_only_if_it_has_a_memory_setting(text, is_open):
    Path("patch.yaml").write_text(text)

    findings = plan_repository(".", PlanOptions(isolated=True)).report.open_findings

    assert ("patch.yaml" in {finding.pod for finding in findings}) == is_open


@pytest.mark.parametrize(
    ("text", "status"),
    [
        ("machine: {kubelet: {extraConfig: {memoryThrottlingFactor: 0.9}}}", Status.OK),
        ("machine: {kubelet: {extraConfig: {memoryThrottlingFactor: 90}}}", Status.FAIL),
        ("machine: {kubelet: {extraConfig: {memoryThrottlingFactor: '${A}'}}}", Status.UNKNOWN),
        ("kubelet-arg: [system-reserved=memory=1GB]", Status.UNKNOWN),
        ("kubelet-arg: [memory-manager-policy=static]", Status.FAIL),
        ("kubelet-arg: [memory-manager-policy=Static]", Status.UNKNOWN),
    ],
)
def test_file_of_a_distribution_for_another_pool_is_checked_by_itself(text, status):
    Path("pool").mkdir()
    Path("pool/patch.yaml").write_text(text)
    options = PlanOptions(
        kubelet_config=[EXAMPLES / "ci/kubelet.yaml"], allow_empty=True, isolated=True
    )

    assert plan_repository("pool", options).status is status


def test_setting_cannot_name_a_file_outside_the_repository():
    Path(".memqos.yaml").write_text("kubelet-config: ../secret.yaml")

    with pytest.raises(InputError, match="must stay in the repository"):
        plan_repository(".")


def test_refused_baseline_names_what_it_cannot_accept():
    Path("twice.yaml").write_text(POD + "kind: Pod\n")

    result = memqos("plan-cgroups", ".", "--write-baseline", "accepted.json")

    assert result.code == 3
    assert "twice.yaml" in result.err
    assert not Path("accepted.json").exists()


@pytest.mark.parametrize("start", ["", "# Generated.\n", "Pulled: a/b:1\nDigest: sha256:0\n"])
def test_every_route_lets_helm_repeat_a_label_but_not_a_limit(start):
    output = f"{start}---\n# Source: db/templates/pod.yaml{POD}"
    label = output.replace("{name: db}", "{name: db, labels: {a: b, a: b}}")
    limit = output.replace("memory: 8Gi", "memory: 512m, memory: 8Gi")

    Path("db.yaml").write_text(label)
    plans = [plan_cgroups(None, pods=label), *(plan_repository(p).plan for p in (".", "db.yaml"))]
    assert [(len(plan.pods), plan.report.status()) for plan in plans] == [(1, Status.OK)] * 3

    Path("db.yaml").write_text(limit)
    assert plan_repository(".").status is Status.UNKNOWN
    with pytest.raises(InputError, match="duplicate key"):
        plan_cgroups(None, pods=limit)


@pytest.mark.parametrize(
    ("settings", "node", "options"),
    [
        ("page-size: 64Ki", NodeFacts(page_size=4096), ["--page-size=4096"]),
        ("page-size: 64Ki", NodeFacts(swap_bytes=0), ["--page-size=64Ki"]),
        ("{page-size: 4096, kernel: 6.1.0-arm64-64k}", NodeFacts(), ["--page-size=4096"]),
    ],
)
def test_stated_page_size_counts_even_if_it_is_the_default(settings, node, options):
    Path("db.yaml").write_text(POD.replace("4Gi", "1000M"))
    Path("kubelet.conf").write_text(THROTTLING)
    command = ("plan-cgroups", "db.yaml", "--kubelet-config=kubelet.conf", "-o", "json")
    expected = memqos(*command, *options).json["cgroups"][-1]["files"]["memory.high"]
    Path(".memqos.yaml").write_text(settings)

    result = plan_repository("db.yaml", PlanOptions(node=node, kubelet_config="kubelet.conf"))

    assert result.plan.cgroups[-1].files["memory.high"] == expected


def test_nothing_checked_is_not_ok():
    Path("kubelet.yaml").write_text(THROTTLING)

    for empty in ([], (), iter([])):
        assert plan_cgroups({}, pods=empty).report.status() is Status.UNKNOWN
    with pytest.raises(InputError):
        plan_repository([])
    assert plan_cgroups({}).report.status() is Status.OK
    assert plan_cgroups({}, pods=[], allow_empty=True).report.status() is Status.OK
    assert plan_repository([], PlanOptions(allow_empty=True)).status is Status.OK
    assert plan_repository([], PlanOptions(kubelet_config="kubelet.yaml")).status is Status.OK


@pytest.mark.parametrize(
    ("settings", "options", "error"),
    [
        ("fail-on: warnings", {}, InputError),
        ("", {"fail_on": ["min-equal-max"]}, InputError),
        ("", {"allow_empty": "false"}, TypeError),
        ("", {"isolated": "false"}, TypeError),
        ("", {"node": {"kind": "Node"}}, TypeError),
    ],
)
def test_bad_option_raises_in_the_call(settings, options, error):
    Path(".memqos.yaml").write_text(settings)

    with pytest.raises(error):
        plan_repository("db.yaml", PlanOptions(**options))


@pytest.mark.parametrize(
    ("settings", "fail_on"),
    [(TOO_SMALL, []), ("capacity: 3Gi\nfail-on: [warning]", []), ("capacity: 3Gi", ["warning"])],
)
def test_report_applies_fail_on_unless_it_gets_an_argument(settings, fail_on):
    Path(".memqos.yaml").write_text(settings)

    result = plan_repository("db.yaml", PlanOptions(fail_on=fail_on))

    report = result.report
    assert report.status() is result.plan.report.status() is result.status is Status.FAIL
    assert (Report() + report).status() is (report + Report()).status() is Status.FAIL
    assert [finding.code for finding in report.failures()] == ["request-above-allocatable"]
    assert result.plan.to_dict()["status"] == result.to_dict()["status"] == "FAIL"
    for explicit in ([], ["min-equals-max"]):
        assert (report.status(explicit), report.failures(explicit)) == (Status.OK, ())
        assert result.plan.to_dict(explicit)["status"] == "OK"


def test_findings_and_skipped_checks_tell_what_the_command_does():
    Path("db.yaml").write_text(POD.replace("8Gi", "512m"))
    Path("worker.yaml.j2").write_text(POD)

    result = plan_repository(".")

    findings, printed = result.report.findings, result.to_dict()["findings"]
    assert sorted(code for item in findings for code in item.codes) == sorted(
        item["code"] for item in printed
    )
    assert len(findings) < len(printed)
    assert [item.code for item in findings if item.is_open] == ["not-checked"]
    assert [item.to_dict()["leavesOpen"] for item in findings] == [i.is_open for i in findings]
    screen = " ".join(memqos("plan-cgroups", ".", "-v").out.split())
    skipped = {item.check: item.description for item in result.report.skipped}
    assert f"Not checked: {skipped['node-allocatable']} (" in screen


def test_result_can_be_pickled():
    Path("kubelet.yaml").write_text(THROTTLING)
    Path(".memqos.yaml").write_text(f"{TOO_SMALL}kubelet-config: kubelet.yaml")
    result = plan_repository(".")

    copy = pickle.loads(pickle.dumps(result))  # noqa: S301 - it was just written

    assert (copy.status, copy.to_dict()) == (Status.FAIL, result.to_dict())
