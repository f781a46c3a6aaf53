"""The ``kustomize build`` that memqos prints has --enable-helm if, and only if, it is needed."""

import pytest

from tests.support.commands.program import memqos
from tests.support.repository.repositories import deployment, plan, unchecked, write_files


pytestmark = pytest.mark.usefixtures("work_tree")

REMOTE = "patchesStrategicMerge: [https://example.invalid/crd.yaml]\n"
CHARTS = "helmCharts: [{name: db}]\n"
GENERATOR = "{apiVersion: builtin, kind: HelmChartInflationGenerator, metadata: {name: db}}"


def printed_command() -> str:
    """Return the command in the warning about ``app``, which its refusal must have too."""
    (finding,) = (item for item in plan().json["findings"] if item["pod"] == "app")
    command: str = finding["advice"]["command"]
    assert any(command in reason for reason in unchecked(plan("app")))
    return command


@pytest.mark.parametrize(
    ("text", "options"),
    [
        (CHARTS, "--enable-helm "),
        ("helmChartInflationGenerator: [{chartName: db}]", "--enable-helm "),
        ("generators: [generator.yaml]", "--enable-helm "),
        ("bases: [../middle]", "--enable-helm "),
        ("components: [../component]", "--enable-helm "),
        ("helmCharts: []", ""),
        ("helmCharts:", ""),
        ("commonAnnotations: {helmCharts: db}", ""),
    ],
)
def test_remote_file_does_not_hide_a_chart(text: str, options: str) -> None:
    write_files(
        {
            "app/kustomization.yaml": REMOTE + text,
            "app/generator.yaml": GENERATOR,
            "middle/kustomization.yaml": "resources: [../base]",
            "base/kustomization.yaml": REMOTE + CHARTS,
            "component/kustomization.yaml": f"kind: Component\n{CHARTS}",
        }
    )

    assert printed_command() == f"kustomize build {options}app"


@pytest.mark.tools
@pytest.mark.usefixtures("renderers")
@pytest.mark.parametrize(
    ("resource", "options"),
    [("missing.yaml", ""), ("../web.yaml", "--load-restrictor=LoadRestrictionsNone ")],
)
def test_other_error_of_kustomize_does_not_hide_a_chart(resource: str, options: str) -> None:
    text = f"resources: [{resource}]\n{CHARTS}"
    write_files({"app/kustomization.yaml": text, "web.yaml": deployment()})

    assert printed_command() == f"kustomize build --enable-helm {options}app"
    assert "If you trust the kustomization" in " ".join(memqos("plan-cgroups", ".").out.split())


@pytest.mark.tools
@pytest.mark.usefixtures("renderers")
@pytest.mark.parametrize(
    ("text", "options"),
    [
        ("helmChartInflationGenerator: [{chartName: db}]", "--enable-helm "),
        ("generators: [plugins]", "--enable-helm "),
        (f"generators: ['{GENERATOR}']", "--enable-helm "),
        ("resources: [must specify --enable-helm]", ""),
    ],
)
def test_kustomization_decides_the_option_and_not_the_error(text: str, options: str) -> None:
    write_files(
        {
            "app/kustomization.yaml": text,
            "app/plugins/kustomization.yaml": "resources: [generator.yaml]",
            "app/plugins/generator.yaml": GENERATOR,
        }
    )

    assert printed_command() == f"kustomize build {options}app"


def test_kustomizations_share_a_command_only_if_both_need_helm_or_neither_does() -> None:
    write_files({"a/kustomization.yaml": REMOTE, "b/kustomization.yaml": REMOTE + CHARTS})

    screen = memqos("plan-cgroups", ".").out

    assert "kustomize build a\n" in screen
    assert "kustomize build --enable-helm b\n" in screen


def test_general_hints_name_kustomize_build() -> None:
    write_files({"kustomization.yaml": "resources: [web.yaml]", "web.yaml": deployment()})

    refusal = memqos("plan-cgroups", "kustomization.yaml")
    note = memqos("plan-cgroups", "kustomization.yaml", "web.yaml")

    for result in (refusal, note):
        assert "the output of 'kustomize build'" in " ".join((result.out + result.err).split())
