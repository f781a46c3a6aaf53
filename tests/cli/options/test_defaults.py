"""Tests for option defaults and finding suppressions."""

import json
import os
from pathlib import Path

import pytest
import yaml

from tests.support.commands.program import CommandResult, memqos
from tests.support.docs.examples import EXAMPLES
from tests.support.kubelet.header import KUBELET_HEADER
from tests.support.repository.repositories import deployment, write_files


POD = """\
apiVersion: v1
kind: Pod
metadata:
  name: {name}
  annotations: {{memqos/ignore: "{ignore}"}}
spec:
  containers: [{{name: c, resources: {{requests: {{memory: 1}}}}}}]
"""
KUBELET = KUBELET_HEADER + "memoryReservationPolicy: TieredReservation\n"


@pytest.fixture
def directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Create a project whose pod triggers the request-below-page error."""
    (tmp_path / "pod.yaml").write_text(POD.format(name="web", ignore=""))
    (tmp_path / "kubelet.yaml").write_text(KUBELET)
    (tmp_path / ".memqos.yaml").write_text("kubelet-config: kubelet.yaml\ncapacity: memory=4Gi\n")
    monkeypatch.chdir(tmp_path)
    return tmp_path


def plan(*options: str, file: str = "pod.yaml") -> CommandResult:
    """Run plan-cgroups with --fail-on request-below-page."""
    return memqos("plan-cgroups", "-f", file, "--fail-on", "request-below-page", *options)


@pytest.mark.usefixtures("directory")
def test_settings_file_is_applied_and_reported() -> None:
    result = plan()

    assert result.code == 1
    assert "memqos: .memqos.yaml sets kubelet-config, capacity\n" in result.err
    assert "--capacity" not in result.out


@pytest.mark.usefixtures("directory")
def test_command_line_overrides_environment_which_overrides_file(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    assert plan("-o", "json").json["nodeAllocatableBytes"] == 4 << 30
    result = plan("--capacity=memory=2Gi")
    assert "memqos: .memqos.yaml sets kubelet-config\n" in result.err
    monkeypatch.setenv("MEMQOS_CAPACITY", "memory=8Gi")
    result = plan("-o", "json")
    assert result.json["nodeAllocatableBytes"] == 8 << 30
    assert "memqos: .memqos.yaml sets kubelet-config\n" in result.err
    document = plan("-o", "json", "--capacity", "memory=2Gi").json
    assert document["nodeAllocatableBytes"] == 2 << 30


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
            "'oomm' is not a finding code; did you mean oom?",
        ),
        (
            "ignore: [{cod: oom, reason: x}]",
            "'cod' is not a valid key; expected code, object or reason",
        ),
    ],
)
def test_invalid_settings_file_exits_3(directory: Path, text: str, message: str) -> None:
    (directory / ".memqos.yaml").write_text(text)

    result = plan()

    assert (result.code, result.out) == (3, "")
    assert result.err.startswith("memqos: .memqos.yaml: ")
    assert message in result.err


def test_invalid_settings_file_still_gives_the_requested_report(directory: Path) -> None:
    (directory / ".memqos.yaml").write_text("[]")

    assert plan("-o", "json").json["status"] == "UNKNOWN"
    assert plan("-o", "json", "--isolated").json["status"] == "FAIL"
    assert (plan("--help").code, memqos("help", "plan-cgroups").code) == (0, 0)


def test_invalid_value_in_the_settings_file_names_its_source(directory: Path) -> None:
    (directory / ".memqos.yaml").write_text("capacity: bad")

    result = plan()

    assert result.code == 2
    assert ".memqos.yaml sets capacity" in result.err


def test_dangling_settings_symlink_exits_3(directory: Path) -> None:
    (directory / ".memqos.yaml").unlink()
    (directory / ".memqos.yaml").symlink_to("gone")

    result = plan()

    assert (result.code, result.out) == (3, "")
    assert result.err == "memqos: .memqos.yaml is missing or leads outside the repository\n"


@pytest.mark.root
def test_other_users_file_in_world_writable_directory_is_rejected(directory: Path) -> None:
    os.chown(directory / ".memqos.yaml", 12345, 12345)
    assert plan().code == 1
    directory.chmod(0o1777)
    assert "owned by another user" in plan().err


@pytest.mark.parametrize("command", ["rebaseline-checkpoint", "validate-checkpoint"])
def test_checkpoint_commands_ignore_settings(
    directory: Path, monkeypatch: pytest.MonkeyPatch, command: str
) -> None:
    (directory / ".memqos.yaml").write_text("output: json\nkubelet-version: '1.30'\n")
    for name, value in {"WRITE": "1", "KILL": "1", "OUTPUT": "json"}.items():
        monkeypatch.setenv(f"MEMQOS_{name}", value)
    node = Path(__file__).parents[3] / "examples" / "kep-6232"

    result = memqos(command, "--root", node)

    assert result.code == 0  # a kubelet 1.30 does not know the gate, and refuses to start
    assert ".memqos.yaml" not in result.err
    assert not result.out.startswith("{")


@pytest.mark.parametrize("name", ["Pod/default/web", "*", "Pod/*"])
def test_ignore_rule_suppresses_and_reports_the_finding(directory: Path, name: str) -> None:
    with (directory / ".memqos.yaml").open("a") as file:
        file.write(f"ignore: [{{code: request-below-page, object: '{name}', reason: a test}}]\n")

    result = plan()

    assert (result.code, "request-below-page" in result.out) == (0, False)
    assert (
        "ignored 1 request-below-page finding in Pod/default/web "
        "(reason from .memqos.yaml: a test)\n" in result.err
    )
    assert plan("--no-ignores").code == 1


def test_annotation_covers_only_its_pod_and_requires_a_reason(directory: Path) -> None:
    ignored = POD.format(name="api", ignore="request-below-page: a test")
    (directory / "pod.yaml").write_text(ignored)
    assert plan().code == 0
    (directory / "pod.yaml").write_text(f"{ignored}---\n{POD.format(name='web', ignore='')}")
    assert plan().code == 1
    (directory / "pod.yaml").write_text(POD.format(name="api", ignore="request-below-page"))
    result = plan()
    assert (result.code, "warning[invalid-ignore]" in result.out) == (1, True)


def test_pod_template_annotation_suppresses_the_finding(directory: Path) -> None:
    pod = yaml.safe_load(POD.format(name="api", ignore="request-below-page: a test"))
    workload = {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "api"}}
    (directory / "pod.yaml").write_text(json.dumps({**workload, "spec": {"template": pod}}))

    result = plan()

    assert (result.code, "ignored 1 request-below-page" in result.err) == (0, True)


@pytest.mark.parametrize("source", ["file", "annotation"])
def test_audit_matches_ignore_rules_by_pod_name(directory: Path, source: str) -> None:
    uid = "5f0c9a1e-0001-4b6d-9c3a-0d2e6f7a0001"
    meta: dict[str, object] = {"name": "db-0", "namespace": "shop", "uid": uid}
    if source == "annotation":
        meta["annotations"] = {"memqos/ignore": "min-equals-max: writes no files"}
    pod = {"kind": "Pod", "metadata": meta}
    (directory / "pods.json").write_text(
        json.dumps({**pod, "spec": {"containers": [{"name": "c"}]}})
    )
    tree = Path(__file__).parents[3] / "examples" / "memory-qos.tar.gz"
    audit = ("audit-cgroups", "--root", tree, "-f", "pods.json", "-o", "json")
    if source == "file":
        (directory / ".memqos.yaml").write_text(
            "ignore: [{code: min-equals-max, object: shop/db-0, reason: writes no files}]"
        )

    paths = [
        {
            item["path"]
            for item in memqos(*audit, *extra).json["findings"]
            if "min-" in item["code"]
        }
        for extra in ([], ["--no-ignores"])
    ]

    assert paths[0] == set()
    assert all(uid.replace("-", "_") in path for path in paths[1])
    assert len(paths[1]) == 1


def test_audit_continues_after_an_invalid_annotation(directory: Path) -> None:
    """One tenant's pod must not block the audit of a node."""
    metadata = {"name": "a", "uid": "u", "annotations": {"memqos/ignore": "min-equals-max"}}
    pod = {"kind": "Pod", "metadata": metadata, "spec": {"containers": [{"name": "c"}]}}
    (directory / "pods.json").write_text(json.dumps(pod))
    tree = Path(__file__).parents[3] / "examples" / "memory-qos.tar.gz"

    result = memqos("audit-cgroups", "--root", tree, "-f", "pods.json")

    assert result.code in (0, 1)
    assert (
        "annotation memqos/ignore of Pod/default/a, min-equals-max is ignored without"
        in result.err
    )


def test_kubelet_startup_error_cannot_be_ignored(directory: Path) -> None:
    (directory / "kubelet.yaml").write_text(KUBELET_HEADER + "memoryThrottlingFactor: 7\n")
    with (directory / ".memqos.yaml").open("a") as file:
        file.write("ignore: [{code: factor-range, reason: a test}]\n")

    assert plan().code == 1


def test_baseline_suppresses_only_existing_findings(directory: Path) -> None:
    (directory / "baseline.json").write_text(plan("-o", "json").out)
    assert plan("--baseline", "baseline.json").code == 0
    (directory / "new.yaml").write_text(POD.format(name="new", ignore=""))

    result = plan("--baseline", "baseline.json", "-f", "new.yaml", "-o", "json")

    assert result.code == 1
    assert [item["pod"] for item in json.loads(result.out)["findings"]] == ["Pod/default/new"]


def test_baseline_accepts_concatenated_documents(directory: Path) -> None:
    empty = '{"status": "OK", "findings": []}'
    (directory / "baseline.json").write_text(f"{empty}\n{plan('-o', 'json').out}")

    assert plan("--baseline", "baseline.json").code == 0


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("", "expected a baseline"),
        ("{}", "expected a baseline"),
        ("[]", "expected a baseline"),
        ('{"status": "OK", "findings": ["x"]}', "$.findings[0]: expected an object"),
        ('{"status": "OK", "findings": {"x": 1}}', "$.findings: expected an array"),
        (
            '{"status": "OK", "findings": [{"code": []}]}',
            "$.findings[0].code: expected a string",
        ),
    ],
)
def test_invalid_baseline_exits_3_with_the_location(
    directory: Path, text: str, message: str
) -> None:
    (directory / "baseline.json").write_text(text)

    result = plan("--baseline", "baseline.json")

    assert (result.code, result.out) == (3, "")
    assert f"memqos: baseline.json: {message}" in result.err


@pytest.mark.parametrize("prefix", ["w", "web"])
def test_annotation_with_generate_name_does_not_cover_other_pods(
    directory: Path, prefix: str
) -> None:
    annotated = POD.format(name="NAME", ignore="request-below-page: a test")
    annotated = annotated.replace("name: NAME", f"generateName: {prefix}")
    (directory / "pod.yaml").write_text(f"{annotated}---\n{POD.format(name='web', ignore='')}")
    result = memqos("plan-cgroups", "-f", "pod.yaml", "--fail-on", "request-below-page")
    assert result.code == 1
    assert "1 finding was suppressed" in " ".join(result.out.split())


def test_quiet_still_names_settings_and_counts_suppressions(
    directory: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with (directory / ".memqos.yaml").open("a") as settings:
        settings.write("ignore: [{code: request-below-page, reason: a test}]\n")
    monkeypatch.setenv("MEMQOS_KUBELET_VERSION", "1.37")
    monkeypatch.setenv("MEMQOS_CAPACITY", "")
    result = memqos("plan-cgroups", "-f", "pod.yaml", "--quiet")
    assert "1 finding was suppressed" in " ".join(result.out.split())
    assert result.err.splitlines() == [
        "memqos: environment variable MEMQOS_KUBELET_VERSION sets kubelet-version",
        "memqos: .memqos.yaml sets kubelet-config, capacity",
        "memqos: .memqos.yaml sets 1 ignore rule",
    ]


@pytest.mark.parametrize(("target", "exit_code"), [("../secret.yaml", 3), ("shared.yaml", 1)])
def test_settings_link_must_stay_in_the_repository(
    directory: Path, monkeypatch: pytest.MonkeyPatch, target: str, exit_code: int
) -> None:
    (directory / "secret.yaml").write_text("hunter2: x")
    (directory / "repository/.git").mkdir(parents=True)
    monkeypatch.chdir(directory / "repository")
    Path("shared.yaml").write_text("capacity: memory=4Gi")
    Path(".memqos.yaml").symlink_to(target)

    result = memqos("plan-cgroups", "../pod.yaml")

    assert result.code == exit_code
    assert "hunter2" not in result.out + result.err


@pytest.mark.usefixtures("work_tree")
@pytest.mark.parametrize(
    ("setting", "path"),
    [
        ("baseline", "../secret"),
        ("config", "../secret"),
        ("node-file", "../secret"),
        ("source-dir", ".."),
        ("kubelet-config", "[kubelet.yaml, ../secret]"),
        ("kubelet-config", "../missing"),
        ("kubelet-config", ".git/secret"),
        ("kubelet-config", "pool/more/link.conf"),
        ("kubelet-config", "pool"),
    ],
)
def test_path_in_the_settings_cannot_leave_the_work_tree(setting: str, path: str) -> None:
    write_files(dict.fromkeys(["../secret", ".git/secret"], "hunter2: 1"))
    write_files(dict.fromkeys(["kubelet.yaml", "pool/more/a.conf"], KUBELET))
    write_files({".memqos.yaml": f"{setting}: {path}", "pod.yaml": deployment()})
    Path("pool/more/link.conf").symlink_to("../../../secret")
    command = "list-killable" if setting == "config" else "plan-cgroups"

    result = memqos(command, "pod.yaml", "-o", "json")

    assert (result.code, result.json["status"]) == (3, "UNKNOWN")
    assert f"--{setting} instead" in result.err
    assert "hunter2" not in result.out + result.err


@pytest.mark.usefixtures("work_tree")
def test_only_a_setting_that_is_used_in_git_is_confined(monkeypatch: pytest.MonkeyPatch) -> None:
    settings = "{kubelet-config: ../kubelet.yaml, config: ../oom.yaml, source-dir: missing}"
    write_files({".memqos.yaml": settings, "../kubelet.yaml": KUBELET, "pod.yaml": deployment()})

    assert plan().code == 3
    assert plan("--kubelet-config=../kubelet.yaml").code == 0
    with monkeypatch.context() as patch:
        patch.setenv("MEMQOS_KUBELET_CONFIG", "../kubelet.yaml")
        assert plan().code == 0
    Path(".git").rmdir()
    assert plan().code == 0
    Path("../.git").mkdir()
    assert plan().code == 0


@pytest.mark.parametrize(
    ("in_file", "variable", "options", "code"),
    [
        ("min-equals-max", "", ["--fail-on", "error"], 1),
        ("min-equals-max", "not-rendered", [], 1),
        ("not-rendered", "min-equals-max", ["--fail-on", "init-peak"], 1),
        ("warning", "", ["--fail-on", "not-rendered"], 1),
        ("warning", "", ["--fail-on", "error"], 0),
        ("warning", "error", [], 0),
    ],
)
def test_fail_on_adds_codes_and_replaces_a_severity(
    in_file, variable, options, code, tmp_path, monkeypatch
):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("MEMQOS_FAIL_ON", variable)
    Path(".memqos.yaml").write_text(f"fail-on: {in_file}")
    node = ["--kubelet-config", EXAMPLES / "ci/kubelet-next.yaml"]

    assert memqos("plan-cgroups", EXAMPLES / "ci/pods.yaml", *node, *options).code == code
