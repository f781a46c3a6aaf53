"""Gate a repository as docs/ci.md describes, with real Helm and kustomize."""

import json
import os
import re
import shlex
import shutil
import sys
from pathlib import Path

import pytest
import yaml

from tests.support.commands.program import PROGRAM, memqos
from tests.support.docs.examples import EXAMPLES, documents
from tests.support.docs.snippets import run_shell, snippet, verdicts
from tests.support.repository.chart_servers import (
    ALLOW_LOOPBACK,
    ChartSite,
    application,
    helm_release,
)
from tests.support.repository.repositories import CHART, deployment, wrapper_chart, write_files
from tests.support.tools.programs import run_tool, tool


CI = EXAMPLES / "ci"
HOOKS = EXAMPLES.parent / ".pre-commit-hooks.yaml"
(ACTION,) = documents(EXAMPLES.parent / ".github/actions/plan-cgroups/action.yaml")
SCRIPTS = {step["id"]: step["run"] for step in ACTION["runs"]["steps"]}
(HOOK,) = yaml.safe_load(HOOKS.read_text(encoding="utf-8"))
#: What the action and the hook run without any setting.
UNCHANGED = (SCRIPTS["check"], shlex.join([*shlex.split(HOOK["entry"]), *HOOK["args"]]))
PLAIN = "apiVersion: kubelet.config.k8s.io/v1beta1\nkind: KubeletConfiguration\nmaxPods: 110\n"
THROTTLING = PLAIN + "memoryThrottlingFactor: 0.9\n"
MEMORY_QOS = THROTTLING + "memoryReservationPolicy: TieredReservation\n"
TYPO = PLAIN + "memoryThrotlingFactor: 0.9\n"
INVALID = PLAIN + "memoryThrottlingFactor: 90\n"


def with_loopback(script: str) -> str:
    return script.replace("download-charts .", f"download-charts . {ALLOW_LOOPBACK}")


@pytest.fixture
def repository(tmp_path: Path) -> Path:
    """Create the repository that the guide assumes, from the example manifests."""
    pods = (CI / "pods.yaml").read_text(encoding="utf-8")
    files = {
        "deploy/pods.yaml": pods,
        "charts/shop/templates/pods.yaml": pods,
        "charts/shop/Chart.yaml": "{apiVersion: v2, name: shop, version: 1.0.0}",
        "node/kubelet.yaml": (CI / "kubelet-next.yaml").read_text(encoding="utf-8"),
    }
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text, encoding="utf-8")
    return tmp_path


@pytest.mark.tools
@pytest.mark.usefixtures("renderers")
def test_first_step_checks_flux_and_argo_cd_without_configuration(
    work_tree: Path, site: ChartSite, monkeypatch: pytest.MonkeyPatch
) -> None:
    site.add("web", "1.0.0")
    site.add("db", "1.0.0")
    write_files(
        {
            "flux.yaml": helm_release("web", site.url),
            "argo.json": application("db", site.url),
            "plain.yaml": deployment(name="plain"),
        }
    )
    monkeypatch.setenv("HOME", str(work_tree.parent))
    script = snippet("docs/ci.md", "~/.cache/memqos-charts")

    output = run_shell(with_loopback(script), work_tree)

    assert verdicts(output) == ["OK", "OK"]
    assert "3 pods" in output


@pytest.mark.tools
@pytest.mark.usefixtures("renderers")
def test_findings_point_to_the_source_of_rendered_manifests(repository: Path) -> None:
    (repository / ".memqos.yaml").write_text(snippet("docs/ci.md", "capacity: 64Gi"))

    (repository / "deploy/kustomization.yaml").write_text(
        "resources: [pods.yaml]\nbuildMetadata: [originAnnotations]"
    )

    output = run_shell(snippet("docs/ci-reference.md", "kustomize build"), repository)

    assert verdicts(output) == ["WARNING", "WARNING"]
    sources = re.findall(r"(\S+):\d+: warning\[min-equals-max]", output)
    assert sources == ["charts/shop/templates/pods.yaml", "deploy/pods.yaml"]


@pytest.mark.tools
@pytest.mark.usefixtures("renderers")
def test_chart_that_refuses_the_default_version_of_helm_gets_the_stated_one(
    repository: Path,
) -> None:
    chart = repository / "charts/shop"
    (chart / "Chart.yaml").write_text(
        "{apiVersion: v2, name: shop, version: 1.0.0, kubeVersion: 1.37.x}"
    )

    stated = memqos("plan-cgroups", str(chart), "--kubelet-version=1.37")
    other = memqos("plan-cgroups", str(chart), "--kubelet-version=1.36", "-v")

    assert (stated.code, other.code) == (0, 3)
    assert "kubeVersion" in other.out


@pytest.mark.tools
@pytest.mark.usefixtures("renderers")
def test_documented_settings_list_values_and_exclude_a_directory(repository: Path) -> None:
    settings = snippet("docs/ci.md", "capacity: 64Gi") + snippet("docs/ci.md", "charts:")
    (repository / ".memqos.yaml").write_text(settings)
    (repository / "examples").mkdir()
    (repository / "examples/broken.yaml").write_text("kind: [")
    (repository / "charts/shop/values-production.yaml").write_text("{}")

    output = run_shell("memqos plan-cgroups .", repository)

    assert verdicts(output) == ["WARNING"]
    assert "values-production.yaml" in output


@pytest.mark.tools
@pytest.mark.usefixtures("renderers")
@pytest.mark.parametrize(
    ("base", "proposed", "is_previewed", "error"),
    [
        pytest.param(Path("pool.yaml"), MEMORY_QOS, True, None, id="linked"),
        pytest.param(PLAIN, PLAIN, False, None, id="unchanged"),
        pytest.param(PLAIN, MEMORY_QOS, True, None, id="turned-on"),
        pytest.param(MEMORY_QOS, PLAIN, True, None, id="turned-off"),
        pytest.param(PLAIN, TYPO, True, "unknown-kubelet-field", id="typo"),
        pytest.param(PLAIN, INVALID, True, "factor-range", id="invalid"),
        pytest.param(TYPO, THROTTLING, True, None, id="misspelled-base"),
        pytest.param(INVALID, THROTTLING, False, None, id="invalid-base"),
        pytest.param("kind: [", THROTTLING, False, None, id="unparsable-base"),
        pytest.param(None, THROTTLING, False, None, id="missing-base"),
    ],
)
def test_action_previews_a_change_and_judges_only_the_proposal(
    base: str | Path | None,
    proposed: str,
    is_previewed: bool,
    error: str | None,
    repository: Path,
    tmp_path_factory: pytest.TempPathFactory,
) -> None:
    (workflow,) = documents(CI / "github-workflow.yaml")
    job = workflow["jobs"]["plan-cgroups"]
    checkout, _ = job["steps"]
    runner = tmp_path_factory.mktemp("runner")
    environment = {
        "CONFIG": "node/kubelet.yaml",
        "MEMQOS_KUBELET_VERSION": "1.37",
        "MEMQOS_CAPACITY": "64Gi",
        "PATH": f"{PROGRAM.parent}:{os.environ['PATH']}",
        "HOME": str(runner),
        "RUNNER_TEMP": str(runner),
    }
    config = repository / environment["CONFIG"]
    config.unlink()
    if isinstance(base, Path):
        config.symlink_to(base)
        config.write_text(PLAIN)
    elif base is not None:
        config.write_text(base)
    (repository / ".memqos.yaml").write_text("output: github")  # It must not annotate again.
    # GitHub checks out the merge of the branch, whose last commit need not be the change.
    pull_request = f"""
        git init -b main
        git config user.name test
        git config user.email test@example.com
        git add .
        git commit -m base
        git switch -c change
        printf %s {shlex.quote(proposed)} > "$CONFIG"
        git add .
        git commit --allow-empty -m first
        git commit --allow-empty -m second
        git switch main
        git merge --no-ff -m merge change
        git clone --no-local --depth {checkout["with"]["fetch-depth"]} . "$HOME/checkout"
    """
    run_shell(pull_request, repository, environment)

    log = run_shell(f"exec 2>&1; set -x\n{SCRIPTS['preview']}", runner / "checkout", environment)
    output = run_shell(SCRIPTS["check"], runner / "checkout", environment, 1 if error else 0)

    assert bool(re.search(r"(?m)^\+ memqos .* --diff ", log)) is is_previewed
    assert re.findall(r"(?m)^::error .*?title=memqos ([\w-]+)", log) == ([error] if error else [])
    assert bool(re.search(r"(?m)^::warning .*min-equals-max", log)) is (proposed == MEMORY_QOS)
    passing = "WARNING" if proposed == MEMORY_QOS else "OK"
    assert verdicts(output) == ["FAIL" if error else passing]


@pytest.mark.tools
@pytest.mark.parametrize(("target", "code"), [("pools", 0), ("../other", 1), (".git", 1)])
def test_action_refuses_a_link_out_of_the_repository(
    target: str, code: int, work_tree: Path
) -> None:
    Path(target).mkdir(exist_ok=True)
    Path(target, "kubelet.yaml").write_text(PLAIN)
    Path("node").symlink_to(target)

    output = run_shell(SCRIPTS["refuse-link"], work_tree, {"CONFIG": "node/kubelet.yaml"}, code)

    assert output.count("::error::") == code


@pytest.mark.tools
def test_action_refuses_a_link_that_is_too_long_to_resolve(work_tree: Path) -> None:
    deep = Path(*["d" * 200] * 12)  # Twice this exceeds PATH_MAX.
    for link in (Path("a"), Path("a/b")):
        (link.parent / deep).mkdir(parents=True)
        link.symlink_to(deep)
    Path("a/b/kubelet.yaml").symlink_to(__file__)

    output = run_shell(SCRIPTS["refuse-link"], work_tree, {"CONFIG": "a/b/kubelet.yaml"}, 1)

    assert "::error::" in output


@pytest.mark.tools
@pytest.mark.parametrize("config", ["kubelet.yaml", "link.yaml", "missing.yaml"])
def test_action_refuses_a_configuration_that_is_not_a_file(config: str, work_tree: Path) -> None:
    for directory in ("kubelet.yaml", "decoy\n"):
        Path(directory).mkdir()
        Path(directory, "leak.conf").symlink_to("../../secret")
    Path("link.yaml").symlink_to("decoy\n")
    Path("decoy").touch()  # The shell removes the newline from the output of realpath.

    assert "::error::" in run_shell(SCRIPTS["refuse-link"], work_tree, {"CONFIG": config}, 1)


@pytest.mark.tools
@pytest.mark.usefixtures("renderers")
def test_action_leaves_a_failed_download_to_the_check_and_its_baseline(
    work_tree: Path, site: ChartSite, monkeypatch: pytest.MonkeyPatch
) -> None:
    site.add("web", "1.0.0")
    write_files({f"{name}.json": application(name, site.url) for name in ("web", "private")})
    monkeypatch.setenv("OPTIONS", f"--allow-host *.corp\n--exclude $(exit)\n{ALLOW_LOOPBACK}\n")
    monkeypatch.setenv("RUNNER_TEMP", str(work_tree.parent))
    monkeypatch.setenv("GITHUB_ENV", "../environment")

    assert verdicts(run_shell(SCRIPTS["download"], work_tree)) == ["UNKNOWN"]
    monkeypatch.setenv(*Path("../environment").read_text().strip().split("=", 1))
    assert "warning[not-rendered]" in run_shell(SCRIPTS["check"], work_tree, exit_code=3)

    memqos("plan-cgroups", ".", "--write-baseline", "memqos-baseline.json")
    write_files({".memqos.yaml": "baseline: memqos-baseline.json"})
    assert "in 1 pod" in run_shell(SCRIPTS["check"], work_tree)


@pytest.mark.tools
@pytest.mark.parametrize("step", SCRIPTS)
def test_action_script_passes_shellcheck(step: str) -> None:
    process = run_tool("shellcheck", "--shell=bash", "-", input=SCRIPTS[step])

    assert (process.returncode, process.stdout) == (0, "")
    assert "${{" not in SCRIPTS[step]


def test_action_input_replaces_the_list_in_the_settings(work_tree: Path) -> None:
    settings = "{kubelet-config: [kubelet.yaml, invalid.conf], exclude: [invalid.conf]}"
    write_files({".memqos.yaml": settings, "kubelet.yaml": PLAIN, "invalid.conf": INVALID})
    shutil.copy(CI / "pods.yaml", work_tree)

    assert "error[factor-range]" in run_shell(SCRIPTS["check"], work_tree, exit_code=1)
    assert verdicts(run_shell(f"CONFIG=kubelet.yaml\n{SCRIPTS['check']}", work_tree)) == ["OK"]


def test_example_workflow_keeps_its_precautions() -> None:
    (workflow,) = documents(CI / "github-workflow.yaml")
    job = workflow["jobs"]["plan-cgroups"]
    checkout, _ = job["steps"]

    assert workflow["permissions"] == {"contents": "read"}
    assert job["timeout-minutes"] == 10
    assert checkout["with"] == {"fetch-depth": 2, "persist-credentials": False}


@pytest.mark.tools
@pytest.mark.usefixtures("renderers")
def test_sarif_variant_passes_with_a_warning_and_uploads_it(repository: Path) -> None:
    workflow = yaml.safe_load(snippet("docs/ci-reference.md", "upload-sarif"))
    *_, plan, upload = workflow["jobs"]["plan-cgroups"]["steps"]

    (repository / ".memqos.yaml").write_text(snippet("docs/ci.md", "capacity: 64Gi"))
    (repository / upload["with"]["sarif_file"]).symlink_to("victim")
    run_shell(plan["run"], repository)

    assert not (repository / "victim").exists()
    (run,) = json.loads((repository / upload["with"]["sarif_file"]).read_text())["runs"]
    assert "min-equals-max" in {result["ruleId"] for result in run["results"]}
    assert upload["uses"].startswith("github/codeql-action/upload-sarif@")
    assert upload["if"].startswith("always()")
    assert workflow["permissions"] == {
        "actions": "read",
        "contents": "read",
        "security-events": "write",
    }


@pytest.mark.tools
def test_gitlab_job_reports_a_mistake_and_adds_nothing_to_the_package(
    work_tree: Path, chart_repository: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    (job,) = yaml.safe_load(snippet("docs/ci.md", "artifacts:")).values()
    Path("Chart.yaml").write_text(wrapper_chart("shop", cache=chart_repository))
    Path(".helmignore").write_text(".memqos/")
    Path(".memqos").mkdir()
    Path(".memqos/victim").touch()
    Path(".memqos/report.xml").symlink_to("victim")
    monkeypatch.setenv("DOWNLOAD_DEPENDENCIES", "true")
    script = "\n".join(job["script"])

    refused = run_shell(script, work_tree, exit_code=3)
    run_shell(with_loopback(script), work_tree)
    Path("values.yaml").write_text("cache: {limit: 512m}")
    log = run_shell(with_loopback(script), work_tree, exit_code=1)

    assert verdicts(refused) == ["UNKNOWN", "UNKNOWN"]
    assert job["variables"] == {"DOWNLOAD_DEPENDENCIES": "false"}
    assert "error[limit-below-page]" in log
    assert not Path(".memqos/victim").read_text()
    report = Path(job["artifacts"]["reports"]["junit"]).read_text()
    assert re.search(r"<failure [^>]*limit-below-page", report)
    write_files({"charts/cache/Chart.yaml": CHART.replace("shop", "cache")})
    packed = run_shell("helm package . >&2; tar tf shop-1.0.0.tgz | cut -d/ -f2", work_tree)
    assert {*packed.split()} == {".helmignore", "Chart.yaml", "charts", "values.yaml"}


@pytest.mark.tools
def test_gitlab_job_brings_its_programs_and_imports_nothing_from_the_checkout(
    work_tree: Path, tmp_path_factory: pytest.TempPathFactory
) -> None:
    (job,) = yaml.safe_load(snippet("docs/ci.md", "artifacts:")).values()
    wheel = [
        sys.executable,
        "-m",
        "hatchling",
        "build",
        "-t",
        "wheel",
        "-d",
        work_tree / ".memqos",
    ]
    run_shell(shlex.join(map(str, wheel)), EXAMPLES.parent)
    write_files(
        {
            "shop/Chart.yaml": CHART,
            "shop/templates/web.yaml": deployment(),
            "base/kustomization.yaml": "resources: [db.yaml]",
            "base/db.yaml": deployment(name="db"),
            **{f"{name}.py": "raise SystemExit(9)" for name in ("pip", "yaml", "memqos")},
        }
    )
    mamba = f'mamba() {{ {tool("micromamba")} "$@"; }}'
    script = "\n".join([mamba, *job["before_script"], *job["script"]])
    variables = {"PATH": os.defpath, "TMPDIR": str(tmp_path_factory.mktemp("job"))}

    log = run_shell(script, work_tree, os.environ | variables)

    assert verdicts(log) == ["OK"]
    assert "Checked 2 pods" in log


def test_documented_annotation_ignores_the_finding(repository: Path) -> None:
    command = "memqos plan-cgroups deploy --kubelet-config node/kubelet.yaml"
    command += " --fail-on min-equals-max"
    run_shell(command, repository, exit_code=1)
    manifests = repository / "deploy/pods.yaml"
    annotated = snippet("docs/ci.md", "annotations:") + "  name: db"

    manifests.write_text(manifests.read_text().replace("metadata:\n  name: db", annotated))

    assert verdicts(run_shell(command, repository)) == ["OK"]


def test_documented_settings_supply_options_and_ignore_a_finding(repository: Path) -> None:
    (repository / ".memqos.yaml").write_text(snippet("docs/ci-reference.md", "ignore:"))

    output = run_shell("memqos plan-cgroups deploy", repository)

    assert "TieredReservation" in output
    assert "55.8Gi" in output  # 0.9 * (64Gi - 2Gi)
    assert "min-equals-max" not in output


@pytest.mark.tools
@pytest.mark.usefixtures("renderers")
@pytest.mark.parametrize("step", ["baseline: ", "- {"])
def test_action_and_hook_pass_after_either_step_of_the_first_run(step: str, work_tree: Path):
    write_files(
        {
            "shop/Chart.yaml": CHART,
            "shop/templates/web.yaml": deployment(),
            "shop/values-prod.yaml": "resources: {limits: {memory: 1Gi}}",
            "shop/templates/worker.yaml": deployment(
                "{{ $.Values.resources.limits.memory }}", "a"
            ),
            "shop/values.yaml": "resources: {limits: {memory: 512Mi}}",
        }
    )
    screen = run_shell(SCRIPTS["check"], work_tree, {}, 3)
    lines = [line.strip() for line in screen.splitlines()]

    if step == "baseline: ":
        (setting,) = re.findall("'(baseline: .*)'", screen)
        run_shell(next(line for line in lines if "--write-baseline" in line), work_tree)
        write_files({".memqos.yaml": setting})
    else:
        entries = [line for line in lines if line.startswith(step)]
        write_files({".memqos.yaml": "\n".join(("charts:", *entries))})

    assert [verdicts(run_shell(command, work_tree)) for command in UNCHANGED] == [["OK"], ["OK"]]


@pytest.mark.tools
def test_action_and_hook_pass_on_a_clone_after_a_dependency_is_committed_as_advised(
    chart_repository: str, work_tree: Path, tmp_path_factory: pytest.TempPathFactory
):
    write_files({"shop/Chart.yaml": wrapper_chart("shop", cache=chart_repository)})
    write_files({".gitignore": "*.tgz"})
    run_shell("git init -q; helm dependency update shop; rm -r shop/charts", work_tree)
    (finding,) = memqos("plan-cgroups", ".", "-o", "json").json["findings"]
    steps = re.findall(r"'((?:helm|git) .*?)'", finding["advice"]["alternative"]["description"])

    script = "\n".join(steps).replace("NAME URL", f"cache {chart_repository}")
    run_shell(script, work_tree / "shop")
    clone = tmp_path_factory.mktemp("clone")
    run_shell(f"git add .; git checkout-index --all --prefix='{clone}/'", work_tree)

    assert [verdicts(run_shell(command, clone)) for command in UNCHANGED] == [["OK"], ["OK"]]


@pytest.mark.parametrize(
    ("args", "code"),
    [(["--kubelet-config", "kubelet.yaml"], 1), (["good"], 0), (["-f", "good"], 0)],
)
@pytest.mark.usefixtures("work_tree")
def test_pre_commit_hook_checks_the_repository_unless_its_args_name_a_path(args, code):
    write_files(
        {"kubelet.yaml": PLAIN, "good/web.yaml": deployment(), "bad/web.yaml": deployment("512m")}
    )

    assert memqos(*shlex.split(HOOK["entry"])[1:], *args).code == code


def test_pre_commit_hook_plans_the_working_directory(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    entry = shlex.split(HOOK["entry"])

    assert (HOOK["id"], HOOK["language"], entry[0]) == ("memqos-plan-cgroups", "python", "memqos")
    assert HOOK["pass_filenames"] is False
    assert HOOK["always_run"] is True
    shutil.copy(CI / "pods.yaml", tmp_path)
    monkeypatch.chdir(tmp_path)
    result = memqos(*entry[1:], *HOOK["args"])
    assert result.code == 0
    assert "shop/db" in result.out
