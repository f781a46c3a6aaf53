"""A LimitRange is listed as not checked until it is applied, or is for another namespace."""

from pathlib import Path

import pytest

from tests.support.commands.program import CommandResult, memqos
from tests.support.docs.snippets import run_shell
from tests.support.repository.gitops import (
    application,
    application_set,
    flux_folder,
    helm_release,
    to_yaml,
)
from tests.support.repository.repositories import CHART, deployment, plan, write_files


pytestmark = pytest.mark.usefixtures("work_tree")

FROM_SECRET = {"substituteFrom": [{"kind": "Secret", "name": "settings"}]}


def web(namespace: str = "") -> str:
    return deployment("6Gi").replace("{name: web}", f"{{name: web, namespace: '{namespace}'}}")


def ceiling(namespace: str, kind: str = "Container") -> str:
    return f"""\
apiVersion: v1
kind: LimitRange
metadata: {{name: ceiling, namespace: '{namespace}'}}
spec: {{limits: [{{type: {kind}, max: {{memory: 4Gi}}}}]}}
"""


def is_listed(result: CommandResult) -> bool:
    return {"check": "limit-ranges", "needs": "namespaces"} in result.json["skippedChecks"]


@pytest.mark.parametrize(
    ("workload", "limit_range", "expected"),
    [
        (web(), ceiling("shop"), (0, True)),
        (web("shop"), ceiling(""), (0, True)),
        (web("shop"), ceiling("shop"), (1, False)),
        (web(), ceiling(""), (1, False)),
        (web(), ceiling("default"), (1, False)),
        (web("default"), ceiling("shop"), (0, False)),
        (web("shop"), ceiling("default"), (0, False)),
        (web(), ceiling("shop", "PersistentVolumeClaim"), (0, False)),
        (web("shop"), ceiling("", "PersistentVolumeClaim"), (0, False)),
    ],
)
def test_plain_manifests(workload: str, limit_range: str, expected: tuple[int, bool]) -> None:
    write_files({"web.yaml": workload, "ceiling.yaml": limit_range})

    result = plan()

    assert (result.code, is_listed(result)) == expected
    if result.code == 0:
        assert is_listed(memqos("list-killable", ".", "-o", "json")) == is_listed(result)


@pytest.mark.tools
@pytest.mark.usefixtures("renderers")
def test_following_the_hint_for_a_chart_applies_the_limit_range() -> None:
    template = "chart/templates/web.yaml"
    write_files({"chart/Chart.yaml": CHART, template: web(), "ceiling.yaml": ceiling("shop")})
    assert is_listed(plan())
    write_files({template: web("{{.Release.Namespace}}")})
    assert is_listed(plan())  # memqos still does not know the release's namespace.

    run_shell("helm template -n shop chart > ../rendered.yaml", Path.cwd())
    result = memqos("plan-cgroups", "-", "ceiling.yaml", stdin=Path("../rendered.yaml"))

    assert (result.code, "LimitRange's max" in " ".join(result.out.split())) == (1, True)


def test_hint_says_what_to_render_and_with_which_values_files() -> None:
    write_files({"web.yaml": web(), "ceiling.yaml": ceiling("shop")})

    screen = " ".join(memqos("plan-cgroups", ".").out.split())
    steps = " ".join(memqos("explain", "limit-ranges").out.split())

    assert "'memqos explain limit-ranges'" in screen
    assert "everything that you deploy to that cluster" in steps
    assert "the values files that each chart is deployed with" in steps
    assert "Secrets" in steps


@pytest.mark.tools
@pytest.mark.usefixtures("renderers")
@pytest.mark.parametrize(
    ("workload", "limit_range", "code", "expected"),
    [
        (web("shop"), ceiling("shop"), 3, True),
        (web("shop"), ceiling(""), 0, True),
        (web("shop"), ceiling("{{.Release.Namespace}}"), 0, True),
        (web(), ceiling(""), 0, True),
        (web("shop"), ceiling("billing"), 0, False),
    ],
)
def test_limit_range_of_a_separate_chart_is_listed_unless_it_is_for_another_namespace(
    workload: str, limit_range: str, code: int, expected: bool
) -> None:
    write_files(
        {"web.yaml": workload, "chart/Chart.yaml": CHART, "chart/templates/max.yaml": limit_range}
    )

    result = plan()

    assert (result.code, is_listed(result)) == (code, expected)
    assert is_listed(memqos("list-killable", ".", "-o", "json")) == expected


@pytest.mark.tools
@pytest.mark.usefixtures("renderers")
def test_one_line_remains_until_the_last_step_of_the_hint() -> None:
    write_files(
        {
            "shop/kustomization.yaml": "resources: [web.yaml]",
            "platform/kustomization.yaml": "resources: [ceiling.yaml]",
        }
    )
    for workload, limit_range, code in [("", "", 0), ("shop", "", 0), ("shop", "shop", 3)]:
        write_files(
            {"shop/web.yaml": web(workload), "platform/ceiling.yaml": ceiling(limit_range)}
        )
        result = memqos("plan-cgroups", ".")
        assert (result.code, result.out.count("must satisfy")) == (code, 1)
        assert "LimitRange" not in result.err

    run_shell("(kustomize build shop; echo ---; kustomize build platform) > ../all", Path.cwd())
    result = memqos("plan-cgroups", "-", "-o", "json", stdin=Path("../all"))

    assert (result.code, is_listed(result)) == (1, False)


@pytest.mark.tools
@pytest.mark.usefixtures("renderers")
@pytest.mark.parametrize("is_same", [True, False])
@pytest.mark.parametrize("pattern", ["${NAME}", "${NAME:=team}-apps"])
@pytest.mark.parametrize(
    ("route", "code_if_same"), [("folder", 1), ("kustomization", 1), ("two", 3), ("release", 3)]
)
def test_unknown_namespaces_are_the_same_only_for_one_variable(
    route, code_if_same, pattern, is_same
):
    namespace = pattern.replace("NAME", "TEAM_A")
    deployers = [flux_folder("app", postBuild=FROM_SECRET)]
    files = {"app/ceiling.yaml": ceiling(namespace if is_same else pattern)}
    if route == "release":
        files["app/web.yaml"] = to_yaml(helm_release(targetNamespace=namespace))
        files |= {"charts/shop/Chart.yaml": CHART, "charts/shop/templates/web.yaml": web()}
    elif route == "two":
        deployers.append(flux_folder("web", "web", postBuild=FROM_SECRET))
        files |= {
            "web/web.yaml": web(namespace),
            "web/kustomization.yaml": "resources: [web.yaml]",
        }
    else:
        files["app/web.yaml"] = web(namespace)
    if route == "kustomization":
        files["app/kustomization.yaml"] = "resources: [web.yaml, ceiling.yaml]"
    write_files(files | {"cluster.yaml": to_yaml(*deployers)})

    assert plan().code == (code_if_same if is_same else 0)


@pytest.mark.tools
@pytest.mark.usefixtures("renderers")
@pytest.mark.parametrize(("chart", "expected"), [("web", (1, False)), ("other", (0, True))])
def test_unknown_namespaces_are_the_same_only_in_one_release(chart, expected):
    template = application("{{ .path.basename }}", {"path": "{{ .path.path }}"})
    template["spec"]["destination"]["namespace"] = "{{ index .path.segments 1 }}"
    generator = {"git": {"directories": [{"path": "teams/*"}]}}
    write_files(
        {
            "set.yaml": to_yaml(application_set(template, generator, goTemplate=True)),
            "teams/web/Chart.yaml": CHART,
            "teams/web/templates/web.yaml": web(),
            f"teams/{chart}/Chart.yaml": CHART,
            f"teams/{chart}/templates/ceiling.yaml": ceiling(""),
        }
    )

    result = plan()

    assert (result.code, is_listed(result)) == expected
