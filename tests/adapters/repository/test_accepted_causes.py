"""A baseline that accepts why a release was not rendered does not accept another cause."""

import pytest

from tests.support.repository.gitops import (
    application,
    chart_at,
    config_map,
    flux_folder,
    helm_release,
    limit,
    to_yaml,
)
from tests.support.repository.repositories import (
    CHART,
    plan,
    unrendered,
    wrapper_chart,
    write_files,
)


pytestmark = pytest.mark.usefixtures("work_tree")

OPTIONS = ("--chart-dir", "../downloads")
BASELINE = "../baseline.json"


def source(version="1.0.0", **helm):
    url = "https://charts.example"
    return {"repoURL": url, "chart": "web", "targetRevision": version, "helm": helm}


def deploy(*sources):
    write_files({"app.yaml": to_yaml(application("web", *sources))})


@pytest.fixture(params=["baseline", "report"])
def accept(request):
    """Return a function that accepts the findings with a baseline, or with a saved report."""

    def accept_findings():
        if request.param == "baseline":
            assert plan(*OPTIONS, "--write-baseline", BASELINE).code == 0
        else:
            write_files({BASELINE: plan(*OPTIONS).out})

    return accept_findings


@pytest.mark.parametrize(
    "sources",
    [
        [source(valueObject=limit("1Gi"))],
        [source(values="resources: [")],
        [source(), source("2.0.0", valueObject=limit("1Gi"))],
    ],
)
def test_accepted_missing_chart_does_not_hide_lost_values(sources, accept):
    deploy(source(valuesObject=limit("1Gi")))
    accept()
    deploy(*sources)

    result = plan(*OPTIONS, "--baseline", BASELINE)

    assert (result.code, list(unrendered(result).values())) == (3, ["invalid-release"])


def test_accepted_missing_chart_can_get_another_version(accept):
    deploy(source())
    accept()
    deploy(source("1.1.0"))

    assert plan(*OPTIONS, "--baseline", BASELINE).code == 0


def test_accepted_missing_chart_does_not_hide_another_of_the_application(accept):
    deploy(source())
    accept()
    deploy(source(), source() | {"chart": "db"})

    assert plan(*OPTIONS, "--baseline", BASELINE).code == 3


def test_accepted_mistake_does_not_hide_one_in_another_field(accept):
    deploy(source(valueFile=["prod.yaml"]))
    accept()
    assert plan(*OPTIONS, "--baseline", BASELINE).code == 0

    deploy(source(valueObject=limit("1Gi")))

    assert plan(*OPTIONS, "--baseline", BASELINE).code == 3


def app(**helm):
    return {"app.yaml": to_yaml(application(**helm)), **chart_at("charts/shop")}


def flux(*others, **spec):
    return {"app.yaml": to_yaml(helm_release(**spec), *others), **chart_at("charts/shop")}


def with_config_maps(*texts):
    maps = [config_map(f"values-{n}", **data) for n, data in enumerate(texts)]
    entries = [{"kind": "ConfigMap", "name": item["metadata"]["name"]} for item in maps]
    return flux(*maps, valuesFrom=entries)


def with_sizes(request, limit):
    resources = {"requests": {"memory": request}, "limits": {"memory": limit}}
    spec = {"containers": [{"name": "app", "resources": resources}]}
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "web"}, "spec": spec}
    deployer = flux_folder("./apps", postBuild={"substitute": {"REGION": "eu"}})
    return {"apps/pod.yaml": to_yaml(pod), "cluster.yaml": to_yaml(deployer)}


def depending_on(*names):
    repositories = dict.fromkeys(names, "https://charts.example")
    return {"shop/Chart.yaml": wrapper_chart("shop", **repositories)}


def failing_in(*names):
    templates = {f"shop/templates/{name}.yaml": '{{ fail "set a token" }}' for name in names}
    return {"shop/Chart.yaml": CHART, **templates}


LOST = limit("1Gi")
MORE_CAUSES = {
    "field": (app(valueObject=LOST), app(valueObject=LOST, parameter=[{"name": "a"}])),
    "values file": (app(valueFiles=["a.yaml"]), app(valueFiles=["a.yaml", "b.yaml"])),
    "file after field": (app(valueObject=LOST), app(valueObject=LOST, valueFiles=["a.yaml"])),
    "reference after field": (flux(value=LOST), flux(value=LOST, valuesFrom=[{"name": "a"}])),
    "key": (with_config_maps({"a": ""}), with_config_maps({"a": ""}, {"b": ""})),
    "syntax": (
        with_config_maps({"values.yaml": "["}),
        with_config_maps({"values.yaml": "["}, {"values.yaml": "["}),
    ),
    "variable": (with_sizes("${A}", "1Gi"), with_sizes("${A}", "${B}")),
    "dependency": (depending_on("db"), depending_on("db", "cache")),
    "template": (failing_in("a"), failing_in("a", "b")),  # Helm starts with the last one.
}


@pytest.mark.tools
@pytest.mark.usefixtures("renderers")
@pytest.mark.parametrize(("before", "after"), MORE_CAUSES.values(), ids=MORE_CAUSES)
def test_accepted_cause_does_not_hide_a_second_one(before, after, accept):
    write_files(before)
    accept()
    assert plan(*OPTIONS, "--baseline", BASELINE).code == 0

    write_files(after)
    result = plan(*OPTIONS, "--baseline", BASELINE)

    assert (result.code, len(unrendered(result))) == (3, 1)


@pytest.mark.tools
@pytest.mark.usefixtures("renderers")
@pytest.mark.parametrize("cause", sorted(MORE_CAUSES.keys() - {"template"}))
def test_correcting_one_of_two_accepted_causes_stays_ok(cause, accept):
    corrected, accepted = MORE_CAUSES[cause]
    write_files(accepted)
    accept()

    write_files(corrected)

    assert plan(*OPTIONS, "--baseline", BASELINE).code == 0
