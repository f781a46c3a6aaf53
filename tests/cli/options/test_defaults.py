"""Settings of .memqos.yaml and of variables, and findings that somebody has judged."""

import json
import os
from pathlib import Path

import pytest
import yaml

from tests.support.program import Answer, memqos


POD = """\
apiVersion: v1
kind: Pod
metadata:
  name: {name}
  annotations: {{memqos/ignore: "{ignore}"}}
spec:
  containers: [{{name: c, resources: {{requests: {{memory: 1}}}}}}]
"""
KUBELET = "kind: KubeletConfiguration\nmemoryReservationPolicy: TieredReservation\n"


@pytest.fixture
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Make a project whose pod requests one byte, which is a warning."""
    (tmp_path / "pod.yaml").write_text(POD.format(name="web", ignore=""))
    (tmp_path / "kubelet.yaml").write_text(KUBELET)
    (tmp_path / ".memqos.yaml").write_text("kubelet-config: kubelet.yaml\ncapacity: memory=4Gi\n")
    monkeypatch.chdir(tmp_path)
    return tmp_path


def plan(*options: str, file: str = "pod.yaml") -> Answer:
    """Plan, and fail on a request of less than a page."""
    return memqos("plan-cgroups", "-f", file, "--fail-on", "request-below-page", *options)


@pytest.mark.usefixtures("folder")
def test_file_sets_options() -> None:
    """What the file sets holds, and is said."""
    answer = plan()

    assert answer.code == 1
    assert "memqos: .memqos.yaml sets kubelet-config, capacity\n" in answer.err
    assert "node-allocatable" not in answer.out


@pytest.mark.usefixtures("folder")
def test_precedence(monkeypatch: pytest.MonkeyPatch) -> None:
    """The command line goes before a variable, and that before the file."""
    assert plan("-o", "json").json["nodeAllocatableBytes"] == 4 << 30
    answer = plan("--capacity=memory=2Gi")
    assert "memqos: .memqos.yaml sets kubelet-config\n" in answer.err
    monkeypatch.setenv("MEMQOS_CAPACITY", "memory=8Gi")
    answer = plan("-o", "json")
    assert answer.json["nodeAllocatableBytes"] == 8 << 30
    assert "memqos: .memqos.yaml sets kubelet-config\n" in answer.err
    found = plan("-o", "json", "--capacity", "memory=2Gi").json
    assert found["nodeAllocatableBytes"] == 2 << 30


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("capazity: memory=1Gi", "'capazity' is not a setting; did you mean capacity?"),
        ("kubelet-version: 1.30", "line 1: $['kubelet-version']: expected a string, got a number"),
        ("kill: 'true'", "'kill' is not a setting"),
        ("write: 'true'", "'write' is not a setting"),
        ("[]", "expected an object, got an array"),
        ('kernel: "6.12\\0"', "values must not contain NUL"),
        ("capacity: memory=1Gi\n---\nkernel: 6.12.0", "has several documents; expected one"),
        ("ignore: oom", "$.ignore: expected an array, got a string"),
        ("ignore: [{code: oom}]", "oom is ignored without a reason"),
        (
            "ignore: [{code: oomm, reason: x}]",
            "'oomm' is not the code of a finding; did you mean oom?",
        ),
        ("ignore: [{cod: oom, reason: x}]", "'cod' is not one of code, object and reason"),
    ],
)
def test_wrong_file(folder: Path, text: str, message: str) -> None:
    """A file that cannot be understood is refused, with what was expected."""
    (folder / ".memqos.yaml").write_text(text)

    answer = plan()

    assert (answer.code, answer.out) == (3, "")
    assert answer.err.startswith("memqos: .memqos.yaml: ")
    assert message in answer.err


def test_a_link_that_leads_nowhere(folder: Path) -> None:
    """Settings that somebody meant to have are not left out in silence."""
    (folder / ".memqos.yaml").unlink()
    (folder / ".memqos.yaml").symlink_to("gone")

    answer = plan()

    assert (answer.code, answer.out) == (3, "")
    assert answer.err == "memqos: .memqos.yaml: No such file or directory\n"


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give a file away")
def test_file_of_somebody_else(folder: Path) -> None:
    """In a directory like /tmp, a file that another user left there is refused."""
    os.chown(folder / ".memqos.yaml", 12345, 12345)
    assert plan().code == 1
    folder.chmod(0o1777)
    assert "owned by another user" in plan().err


@pytest.mark.parametrize(
    "command", ["rebaseline-checkpoint", "validate-checkpoint", "forecast-reboot", "report-drift"]
)
def test_commands_that_decide_about_a_node_take_no_settings(
    folder: Path, monkeypatch: pytest.MonkeyPatch, command: str
) -> None:
    """Neither the file nor a variable reaches --write, --kill or what holds back a reboot."""
    (folder / ".memqos.yaml").write_text("output: json\nkubelet-version: '1.30'\n")
    for name, value in {"WRITE": "1", "KILL": "1", "OUTPUT": "json"}.items():
        monkeypatch.setenv(f"MEMQOS_{name}", value)
    node = Path(__file__).parents[3] / "examples" / "kep-6232"

    answer = memqos(command, *([] if command == "report-drift" else ["--root"]), node)

    assert answer.code == 0  # a kubelet 1.30 does not know the gate, and refuses to start
    assert ".memqos.yaml" not in answer.err
    assert not answer.out.startswith("{")


@pytest.mark.parametrize("name", ["Pod/default/web", "*", "Pod/*"])
def test_ignored_by_file(folder: Path, name: str) -> None:
    """A finding with a reason to ignore it is left out, which is said; --no-ignores shows it."""
    with (folder / ".memqos.yaml").open("a") as file:
        file.write(f"ignore: [{{code: request-below-page, object: '{name}', reason: a test}}]\n")

    answer = plan()

    assert (answer.code, "request-below-page" in answer.out) == (0, False)
    assert "memqos: ignored 1 request-below-page: a test (.memqos.yaml)\n" in answer.err
    assert plan("--no-ignores").code == 1


def test_ignored_by_annotation(folder: Path) -> None:
    """An annotation speaks for its own object only, and needs a reason."""
    ignored = POD.format(name="api", ignore="request-below-page: a test")
    (folder / "pod.yaml").write_text(ignored)
    assert plan().code == 0
    (folder / "pod.yaml").write_text(f"{ignored}---\n{POD.format(name='web', ignore='')}")
    assert plan().code == 1
    (folder / "pod.yaml").write_text(POD.format(name="api", ignore="request-below-page"))
    assert plan().code == 3


def test_ignored_by_the_annotation_of_a_template(folder: Path) -> None:
    """It is that of the pods which the workload makes."""
    pod = yaml.safe_load(POD.format(name="api", ignore="request-below-page: a test"))
    workload = {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "api"}}
    (folder / "pod.yaml").write_text(json.dumps({**workload, "spec": {"template": pod}}))

    answer = plan()

    assert (answer.code, "ignored 1 request-below-page" in answer.err) == (0, True)


@pytest.mark.parametrize("place", ["file", "annotation"])
def test_audit_ignores_by_the_name_of_the_pod(folder: Path, place: str) -> None:
    """In an audit, a pod is called as the PodList calls it, not by its cgroup."""
    uid = "5f0c9a1e-0001-4b6d-9c3a-0d2e6f7a0001"
    meta: dict[str, object] = {"name": "db-0", "namespace": "shop", "uid": uid}
    if place == "annotation":
        meta["annotations"] = {"memqos/ignore": "min-equals-max: writes no files"}
    pod = {"kind": "Pod", "metadata": meta}
    (folder / "pods.json").write_text(json.dumps({**pod, "spec": {"containers": [{"name": "c"}]}}))
    tree = Path(__file__).parents[3] / "examples" / "memory-qos.tar.gz"
    audit = ("audit-cgroups", "--root", tree, "-f", "pods.json", "-o", "json")
    if place == "file":
        (folder / ".memqos.yaml").write_text(
            "ignore: [{code: min-equals-max, object: shop/db-0, reason: writes no files}]"
        )

    found = [
        {item["path"] for item in memqos(*audit, *more).json["findings"] if "min-" in item["code"]}
        for more in ([], ["--no-ignores"])
    ]

    assert found[0] == set()
    assert all(uid.replace("-", "_") in path for path in found[1])
    assert len(found[1]) == 1


def test_an_audit_goes_on_with_a_bad_annotation(folder: Path) -> None:
    """The pod of one tenant must not keep the answer from the others."""
    metadata = {"name": "a", "uid": "u", "annotations": {"memqos/ignore": "min-equals-max"}}
    pod = {"kind": "Pod", "metadata": metadata, "spec": {"containers": [{"name": "c"}]}}
    (folder / "pods.json").write_text(json.dumps(pod))
    tree = Path(__file__).parents[3] / "examples" / "memory-qos.tar.gz"

    answer = memqos("audit-cgroups", "--root", tree, "-f", "pods.json")

    assert answer.code in (0, 1)
    assert (
        "annotation memqos/ignore of Pod/default/a: min-equals-max is ignored without"
        in answer.err
    )


def test_refusals_cannot_be_ignored(folder: Path) -> None:
    """That kubelet does not start is shown whatever the file says."""
    (folder / "kubelet.yaml").write_text("kind: KubeletConfiguration\nmemoryThrottlingFactor: 7\n")
    with (folder / ".memqos.yaml").open("a") as file:
        file.write("ignore: [{code: factor-range, reason: a test}]\n")

    assert plan().code == 1


def test_baseline(folder: Path) -> None:
    """Only what the baseline does not have counts."""
    (folder / "baseline.json").write_text(plan("-o", "json").out)
    assert plan("--baseline", "baseline.json").code == 0
    (folder / "new.yaml").write_text(POD.format(name="new", ignore=""))

    answer = plan("--baseline", "baseline.json", "-f", "new.yaml", "-o", "json")

    assert answer.code == 1
    assert [item["pod"] for item in json.loads(answer.out)["warnings"]] == ["Pod/default/new"]


def test_baseline_of_several_runs(folder: Path) -> None:
    """Documents one after the other count, all of them."""
    empty = '{"kind": "CgroupAudit", "findings": []}'
    (folder / "baseline.json").write_text(f"{empty}\n{plan('-o', 'json').out}")

    assert plan("--baseline", "baseline.json").code == 0


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("", "expected the JSON output of plan-cgroups"),
        ("{}", "expected the JSON output of plan-cgroups"),
        ("[]", "expected the JSON output of plan-cgroups"),
        ('{"kind": "CgroupPlan", "warnings": ["x"]}', "$.warnings[0]: expected an object"),
        ('{"kind": "CgroupPlan", "warnings": {"x": 1}}', "$.warnings: expected an array"),
        (
            '{"kind": "CgroupAudit", "findings": [{"code": []}]}',
            "$.findings[0].code: expected a string",
        ),
    ],
)
def test_baseline_of_something_else(folder: Path, text: str, message: str) -> None:
    """A baseline that is none is refused, with the place where it is none."""
    (folder / "baseline.json").write_text(text)

    answer = plan("--baseline", "baseline.json")

    assert (answer.code, answer.out) == (3, "")
    assert f"memqos: baseline.json: {message}" in answer.err


@pytest.mark.parametrize("prefix", ["w", "web"])
def test_annotation_with_generate_name_does_not_cover_other_pods(
    folder: Path, prefix: str
) -> None:
    annotated = POD.format(name="NAME", ignore="request-below-page: a test")
    annotated = annotated.replace("name: NAME", f"generateName: {prefix}")
    (folder / "pod.yaml").write_text(f"{annotated}---\n{POD.format(name='web', ignore='')}")
    answer = memqos("plan-cgroups", "-f", "pod.yaml", "--fail-on", "request-below-page")
    assert answer.code == 1
    assert "1 finding suppressed" in answer.err


def test_quiet_still_names_settings_and_counts_suppressions(
    folder: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with (folder / ".memqos.yaml").open("a") as settings:
        settings.write("ignore: [{code: request-below-page, reason: a test}]\n")
    monkeypatch.setenv("MEMQOS_KUBELET_VERSION", "1.37")
    monkeypatch.setenv("MEMQOS_CAPACITY", "")
    assert memqos("plan-cgroups", "-f", "pod.yaml", "--quiet").err.splitlines() == [
        "memqos: environment variable MEMQOS_KUBELET_VERSION sets kubelet-version",
        "memqos: .memqos.yaml sets kubelet-config, capacity",
        "memqos: .memqos.yaml sets ignore (1 rule)",
        "memqos: 1 finding suppressed",
    ]
