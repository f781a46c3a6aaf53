"""A mistake gets one answer, by whichever route it arrives. These tests use the real tools."""

import json

import pytest
import yaml

from memqos.formats.helm_values import walk, with_value
from tests.support.repository.gitops import (
    application,
    chart_at,
    flux_folder,
    helm_release,
    to_yaml,
)
from tests.support.repository.repositories import deployment, limits, plan, write_files


pytestmark = [pytest.mark.tools, pytest.mark.usefixtures("work_tree", "renderers")]

POLICY = {
    "apiVersion": "v1",
    "kind": "LimitRange",
    "metadata": {"name": "most"},
    "spec": {"limits": [{"type": "Container", "max": {"memory": "2Gi"}}]},
}
OWN_KEY = deployment("{{ .Values.cache.resources.limit.memory }} ", "cache")
OWN_UNIT = deployment("{{ .Values.queue.resources.limits.memory }}Mi", "queue")
CHART = {
    "Chart.yaml": "{apiVersion: v2, name: shop, version: 1.0.0}",
    "values.yaml": to_yaml(
        {
            "web": {"resources": {"limits": {"memory": "256Mi"}}},
            "worker": {"enabled": False},
            "cache": {"resources": {"limit": {"memory": "64Mi"}}},
            "queue": {"resources": {"limits": {"memory": 64}}},
        }
    ),
    "templates/web.yaml": deployment(None).replace("{}", "{{ toJson .Values.web.resources }}"),
    "templates/worker.yaml": "{{ if .Values.worker.enabled }}\n"
    + deployment("3Gi", "worker")
    + "{{ end }}",
    "templates/cache.yaml": OWN_KEY,
    "templates/queue.yaml": OWN_UNIT,
    "templates/policy.yaml": to_yaml(POLICY),
}
CLUSTER = "clusters/prod.yaml"
APP = "apps/web/web.yaml"
KUSTOMIZATION = "apps/web/kustomization.yaml"
COMPONENT = "components/size/kustomization.yaml"


def patch_for(base, changed):
    """Return an item of ``patches`` that turns one object into another."""
    patch = {key: changed[key] for key in ("apiVersion", "kind", "spec")}
    patch["metadata"] = {"name": base["metadata"]["name"]}
    return {
        "target": {"kind": base["kind"], "name": base["metadata"]["name"]},
        "patch": Block(to_yaml(patch)),
    }


class Block(str):
    """Text that YAML writes as a literal block."""

    __slots__ = ()


yaml.SafeDumper.add_representer(
    Block, lambda dumper, text: dumper.represent_scalar("tag:yaml.org,2002:str", str(text), "|")
)


# Each route writes a repository that deploys `changed` beside `others`, given the object without
# the change. It returns the file that has the change.


def in_file(_base, changed, others):
    write_files({APP: to_yaml(changed, *others)})
    return APP


def in_kustomization(base, changed, others):
    content = {"resources": ["web.yaml"], "patches": [patch_for(base, changed)]}
    write_files({APP: to_yaml(base, *others), KUSTOMIZATION: to_yaml(content)})
    return KUSTOMIZATION


def in_flux_patch(base, changed, others):
    deployer = flux_folder("apps/web", patches=[patch_for(base, changed)])
    write_files({APP: to_yaml(base, *others), CLUSTER: to_yaml(deployer)})
    return CLUSTER


def in_flux_component(base, changed, others):
    component = {"kind": "Component", "patches": [patch_for(base, changed)]}
    deployer = flux_folder("apps/web", components=["../../components/size"])
    write_files(
        {APP: to_yaml(base, *others), COMPONENT: to_yaml(component), CLUSTER: to_yaml(deployer)}
    )
    return COMPONENT


def in_patch_of_flux_parent(base, changed, others):
    child = flux_folder("apps/web", name="child")
    patches = [patch_for(child, flux_folder("apps/web", patches=[patch_for(base, changed)]))]
    write_files(
        {
            APP: to_yaml(base, *others),
            "deployers/child.yaml": to_yaml(child),
            CLUSTER: to_yaml(flux_folder("deployers", patches=patches)),
        }
    )
    return CLUSTER


def in_flux_variable(_base, changed, others):
    variables = {}
    for path, value in list(walk(changed)):
        if path[-1:] in (("memory",), ("enabled",)):
            name = f"VALUE_{len(variables)}"
            variables[name] = json.dumps(value).strip('"')
            changed = with_value(changed, path, f"${{{name}}}")
    deployer = flux_folder("apps/web", postBuild={"substitute": variables})
    write_files({APP: to_yaml(changed, *others), CLUSTER: to_yaml(deployer)})
    return APP


def in_argo_patch(base, changed, others):
    source = {"path": "apps/web", "kustomize": {"patches": [patch_for(base, changed)]}}
    write_files(
        {
            APP: to_yaml(base, *others),
            KUSTOMIZATION: "resources: [web.yaml]",
            CLUSTER: to_yaml(application("apps", source)),
        }
    )
    return CLUSTER


def in_post_renderer(base, changed, others):
    write_files(chart_at("charts/plain", plain_chart(base, others)))
    renderers = [{"kustomize": {"patches": [patch_for(base, changed)]}}]
    write_files({APP: to_yaml(helm_release(path="charts/plain", postRenderers=renderers))})
    return APP


def in_patch_for_helm_charts(base, changed, others):
    write_files(chart_at("apps/web/charts/plain", plain_chart(base, others)))
    content = {"helmCharts": [{"name": "plain"}], "patches": [patch_for(base, changed)]}
    write_files({KUSTOMIZATION: to_yaml(content)})
    return KUSTOMIZATION


def in_values_of_helm_charts(_base, changed, _others):
    entry = {"name": "shop", "valuesInline": changed["spec"]["values"]}
    content = {"helmGlobals": {"chartHome": "../../charts"}, "helmCharts": [entry]}
    write_files({KUSTOMIZATION: to_yaml(content)})
    return KUSTOMIZATION


def in_values_file_of_helm_charts(_base, changed, _others):
    entry = {"name": "shop", "valuesFile": "web.yaml"}
    content = {"helmGlobals": {"chartHome": "../../charts"}, "helmCharts": [entry]}
    write_files({KUSTOMIZATION: to_yaml(content), APP: to_yaml(changed["spec"]["values"])})
    return APP


def plain_chart(base, others):
    metadata = "{apiVersion: v2, name: plain, version: 1.0.0}"
    return {"Chart.yaml": metadata, "templates/all.yaml": to_yaml(base, *others)}


ROUTES = [
    *(in_file, in_kustomization, in_flux_patch, in_flux_component),
    *(in_patch_of_flux_parent, in_flux_variable, in_argo_patch),
]


def answer(file):
    """Return the exit code, each finding with whether it is in a file, and the limit of web."""
    result = plan()
    findings = [
        (item["code"], item["location"]["file"] == file) for item in result.json["findings"]
    ]
    return result.code, findings, limits(result).get("web")


def sizes(request=None, limit=None):
    sides = {"requests": request, "limits": limit}
    return {side: {"memory": size} for side, size in sides.items() if size}


def workload(resources):
    data = yaml.safe_load(deployment())
    data["spec"]["template"]["spec"]["containers"][0]["resources"] = resources
    return data


INVALID = (1, [("invalid-workload", True)], None)
# The resources of a container, and the answer
SIZES = {
    "request above its limit": (sizes("1Gi", "512Mi"), INVALID),
    "request below its limit": (sizes("300Mi", "512Mi"), (0, [], 512)),
    "limit above a LimitRange": (sizes("300Mi", "3Gi"), INVALID),
    "limit at a LimitRange": (sizes("300Mi", "2Gi"), (0, [], 2048)),
}


@pytest.mark.sweep(keep=9)
@pytest.mark.parametrize("route", [*ROUTES, in_post_renderer, in_patch_for_helm_charts])
@pytest.mark.parametrize("case", SIZES)
def test_size_of_a_workload_gets_one_answer(case, route):
    resources, expected = SIZES[case]

    file = route(workload(sizes(limit="256Mi")), workload(resources), [POLICY])

    assert answer(file) == expected


# The values of a release, and the answer
VALUES = {
    **{name: ({"web": {"resources": block}}, result) for name, (block, result) in SIZES.items()},
    "broken pod on": ({"worker": {"enabled": True}}, (1, [("invalid-workload", False)], 256)),
    "broken pod off": ({"worker": {"enabled": False}}, (0, [], 256)),
    "unread block": ({"resources": sizes(limit="512Mi")}, (3, [("unread-value", True)], 256)),
    "own key": ({"cache": {"resources": {"limit": {"memory": "128Mi"}}}}, (0, [], 256)),
    "own unit": ({"queue": {"resources": {"limits": {"memory": 128}}}}, (0, [], 256)),
}


@pytest.mark.sweep(keep=18)
@pytest.mark.parametrize(
    "route", [*ROUTES, in_values_of_helm_charts, in_values_file_of_helm_charts]
)
@pytest.mark.parametrize("case", VALUES)
def test_values_of_a_release_get_one_answer(case, route):
    values, expected = VALUES[case]
    write_files(chart_at("charts/shop", CHART))

    file = route(helm_release(), helm_release(values=values), [])

    assert answer(file) == expected
