"""A LimitRange is listed as not checked if a missing namespace keeps it from a workload."""

from pathlib import Path

import pytest

from tests.support.program import CommandResult, memqos
from tests.support.repositories import CHART, deployment, plan, write_files
from tests.support.snippets import run_shell


pytestmark = pytest.mark.usefixtures("work_tree")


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
