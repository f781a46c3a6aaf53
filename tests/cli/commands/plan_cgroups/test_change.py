"""Tests for the screen and the annotations of ``plan-cgroups --diff`` on a repository."""

import json
import re
from pathlib import Path

import pytest

from tests.support.commands.program import CommandResult, memqos
from tests.support.kubelet.header import KUBELET_TYPE
from tests.support.memory_qos.workloads import FACTOR, TIERED, findings
from tests.support.repository.repositories import CHART, deployment, write_files


VALUES = "resources: {limits: {memory: 300Mi}}\n"
RELEASE = f"""\
apiVersion: helm.toolkit.fluxcd.io/v2
kind: HelmRelease
metadata: {{name: wiki}}
spec:
  values:
    {VALUES}"""


@pytest.fixture(autouse=True)
def repository(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Create 12 each of Burstable pods, Guaranteed pods and templates, and one release."""
    monkeypatch.chdir(tmp_path)
    write_files(
        {
            "next.json": json.dumps(KUBELET_TYPE | FACTOR | TIERED),
            "deploy/wiki.yaml": RELEASE,
        }
    )
    for n in range(12):
        web = deployment(name=f"web{n}").replace("limits:", "requests: {memory: 50Mi}, limits:")
        write_files(
            {
                f"deploy/web{n}.yaml": web,
                f"deploy/db{n}.yaml": deployment("1Gi, cpu: 1", f"db{n}"),
                f"deploy/job{n}.yaml": "{{ if .enabled }}\n" + deployment() + "{{ end }}\n",
            }
        )


def preview(*options: str) -> CommandResult:
    return memqos("plan-cgroups", "deploy", "--diff=next.json", "--capacity=64Gi", *options)


def test_screen_has_each_warning_once() -> None:
    result = preview()

    assert "24 of 24 containers" in result.out
    assert re.findall(r"warning\[(.+?)\]", result.out) == [
        "not-rendered",
        "min-equals-max",
        "protection-delayed",
        "throttled-without-swap",
    ]
    assert "1 'resources' block outside pod specs" in result.out


def test_risk_of_an_oom_kill_is_the_headline() -> None:
    assert "OOM-killed" in preview("--exclude=job*").out.splitlines()[0]


@pytest.mark.parametrize("option", ["--diff=next.json", "--memory-throttling-factor=0.9"])
def test_preview_without_pods_leads_with_that_and_has_one_next_step(option: str) -> None:
    result = memqos("plan-cgroups", "deploy/wiki.yaml", option)

    assert result.code == 3
    assert re.match("UNKNOWN: .*no pods", result.out)
    assert (result.out + result.err).count("kubectl") == 1


def test_preview_without_pods_or_quantities_warns_and_stays_unknown() -> None:
    write_files({"deploy/wiki.yaml": RELEASE.replace(VALUES, "replicas: 2")})

    result = memqos("plan-cgroups", "deploy/wiki.yaml", "--diff=next.json")

    assert re.match("UNKNOWN: .*no pods", result.out)
    assert "warning[nothing-previewed]" in result.out
    assert "kustomize" not in result.out


def test_error_leads_a_preview_without_pods() -> None:
    write_files({"deploy/wiki.yaml": RELEASE.replace("300Mi", "300m")})

    result = preview("--exclude=web*", "--exclude=db*")

    assert re.match("FAIL: .*limit", result.out)
    assert "warning[nothing-previewed]" in result.out


@pytest.mark.parametrize(
    "arguments", [["deploy/wiki.yaml"], ["--kubelet-config=next.json", "--diff=next.json"]]
)
def test_only_a_preview_of_manifests_needs_pods(arguments: list[str]) -> None:
    assert memqos("plan-cgroups", *arguments, "--fail-on=nothing-previewed").code == 0


def test_screen_stops_growing_at_25_workloads_per_code() -> None:
    write_files({f"deploy/db8{n}.yaml": deployment("1Gi, cpu: 1", f"db8{n}") for n in range(26)})
    lines = preview().out.count("\n")
    write_files({f"deploy/db9{n}.yaml": deployment("1Gi, cpu: 1", f"db9{n}") for n in range(20)})

    assert preview().out.count("\n") == lines


def test_warning_has_its_whole_procedure() -> None:
    assert re.search(r"(?s)emptyDir.*kubectl drain.*Uncordon", preview().out)


def test_file_of_a_workload_with_a_namesake_is_named_once() -> None:
    write_files({"deploy/copy.yaml": deployment("2Gi, cpu: 1", "db0")})

    assert "db0@deploy/copy.yaml" in preview("-o", "json").out
    (heading,) = (line for line in preview().out.splitlines() if "warning[min-equals-max]" in line)
    assert heading.count("deploy/copy.yaml") == 1


def test_annotations_start_with_the_summary_and_end_with_unrendered_targets() -> None:
    lines = preview("-o", "github").out.splitlines()

    assert re.match("::notice title=memqos summary::.*24 of 24 .*kubectl get pods", lines[0])
    warnings = [line for line in lines if line.startswith("::warning")]
    assert [line for line in warnings if "not-rendered" in line] == warnings[-1:]


def test_stall_warning_asks_once_for_real_usage() -> None:
    (finding,) = findings(preview("-o", "json"), "throttled-without-swap")

    assert finding["evidence"]["containers"] == 12
    assert preview().out.count("--root") == 1


@pytest.mark.tools
@pytest.mark.usefixtures("renderers")
def test_values_count_as_previewed_only_if_the_chart_puts_them_into_a_pod() -> None:
    write_files(
        {
            "deploy/shop/Chart.yaml": CHART,
            "deploy/shop/values.yaml": VALUES + "unused: {limits: {memory: 7Gi}}\n",
            "deploy/shop/templates/a.yaml": deployment("{{ .Values.resources.limits.memory }} "),
        }
    )

    assert preview("-o", "json").json["summary"]["amountsNotPreviewed"] == 2
    assert set(re.findall(r"^(kubepods.*?)  +memory", preview("-v").out, re.MULTILINE)) == {
        "kubepods@(plain manifests)",
        "kubepods@deploy/shop",
    }


@pytest.mark.parametrize("options", [[], ["--diff=next.json"]])
def test_baseline_leaves_no_new_problems_and_counts_what_it_hides(options: list[str]) -> None:
    command = ["plan-cgroups", "deploy", *options]
    write_files({"known.json": memqos(*command, "-o", "json").out})

    result = memqos(*command, "--baseline=known.json")

    heading = " ".join(result.out.partition("\n\n")[0].split())
    assert "no new problems" in heading
    assert "0 of 12 templates" in heading
    assert len(re.findall(r"\d+ findings", result.out + result.err)) == 1
    assert "were suppressed" in memqos(*command, "--baseline=known.json", "-o", "github").out


@pytest.mark.parametrize(
    ("limit", "names"),
    [("1Gi", ["default/db"]), ("2Gi", ["default/db@c.yaml", "default/db@a.yaml, b.yaml"])],
)
def test_row_names_its_definitions_only_if_they_differ(limit: str, names: list[str]) -> None:
    limits = {"a.yaml": "1Gi", "b.yaml": "1Gi", "c.yaml": limit}
    write_files({file: deployment(f"{size}, cpu: 1", "db") for file, size in limits.items()})

    result = memqos("plan-cgroups", *limits, "--diff=next.json")

    assert re.findall(r"(?m)^(\S.*?) +app +\dGi$", result.out) == names
