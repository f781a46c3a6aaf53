"""A folder that cannot be built leaves the result open only if a variable can reach a size."""

import shutil

import pytest

from tests.support.repository.gitops import (
    chart_at,
    config_map,
    flux_folder,
    helm_release,
    limit,
    to_yaml,
)
from tests.support.repository.repositories import (
    deployment,
    errors,
    limit_range,
    plan,
    unchecked,
    unrendered,
    write_files,
)


pytestmark = [pytest.mark.tools, pytest.mark.usefixtures("work_tree", "renderers")]

VARIABLES = {"SIZE": "512m", "NUMBER": "900", "DOMAIN": "web-5g.test", "WORD": "shop"}
NAMESPACE = "{apiVersion: v1, kind: Namespace, metadata: {name: shop}}"


def with_variable(name, value):
    return deployment() + f"        env:\n        - name: {name}\n          value: {value}\n"


def custom_resource(**spec):
    return to_yaml({"apiVersion": "a.test/v1", "kind": "Db", "metadata": {"name": "a"}} | spec)


def write_folder(text, **post_build):
    deployer = flux_folder("apps", postBuild=post_build or {"substitute": VARIABLES})
    write_files(chart_at("charts/shop") | {"apps/web.yaml": text, "flux.yaml": to_yaml(deployer)})


def break_build():
    write_files({"apps/first.yaml": NAMESPACE, "apps/second.yaml": NAMESPACE})


@pytest.fixture
def only_helm(tmp_path, monkeypatch, renderers):  # noqa: ARG001 - it puts Helm on PATH
    (tmp_path / "helm").symlink_to(shutil.which("helm"))
    monkeypatch.setenv("PATH", str(tmp_path))


AT_PATH = {
    "kind": "ConfigMap",
    "name": "values",
    "valuesKey": "size",
    "targetPath": "web.resources.limits.memory",
}
WITH_SIZES = {
    "workload": deployment("'${SIZE}'"),
    "values": to_yaml(helm_release(values=limit("${SIZE}"))),
    "default": to_yaml(helm_release(values=limit("${OTHER:=512m}"))),
    "undefined": to_yaml(helm_release(values=limit("${OTHER}"))),
    "number": to_yaml(helm_release(values={"heapSize": "${NUMBER}"})),
    "config-map": to_yaml(
        config_map("values", size="${SIZE}"), helm_release(valuesFrom=[AT_PATH])
    ),
    "name-of-values": to_yaml(helm_release(valuesFrom=[{"kind": "Secret", "name": "${WORD}"}])),
    "custom-resource": custom_resource(spec=limit("${NUMBER}")),
    "go": with_variable("GOMEMLIMIT", "${NUMBER}Mi"),
    "java": with_variable("JAVA_TOOL_OPTIONS", "-Xmx${NUMBER}Gi"),
    "child": to_yaml(flux_folder("more", "more", postBuild={"substitute": {"A": "${SIZE}"}})),
    "preset": to_yaml(helm_release(values={"size": "${WORD}"})),
    "chart": to_yaml(helm_release(path="./charts/${WORD}")),
    "replicas-of-workload": deployment().replace("spec:\n", "spec:\n  replicas: ${NUMBER}\n", 1),
    "path-of-child": to_yaml(flux_folder("more/${WORD}", "more")),
}
WITHOUT_SIZES = {
    "host": with_variable("SITE", "memory.${DOMAIN}"),
    "host-in-values": to_yaml(helm_release(values={"host": "requests.${DOMAIN}"})),
    "replicas": to_yaml(helm_release(values={"replicas": "${NUMBER}"})),
    "volume": custom_resource(spec={"storage": "${NUMBER}Gi", "interval": "${SIZE}"}),
    "size-of-volume": to_yaml(helm_release(values={"persistence": {"size": "${NUMBER}Gi"}})),
    "one-line": custom_resource() + 'ingress: {enabled: true, host: "web.${DOMAIN}"}',
    "comment": deployment() + "# memory: ${SIZE}\n",
    "namespace": to_yaml(helm_release(targetNamespace="${WORD}")),
}


@pytest.mark.parametrize("name", WITH_SIZES)
@pytest.mark.usefixtures("only_helm")
def test_variable_that_can_reach_a_size_asks_only_for_kustomize(name):
    write_folder(WITH_SIZES[name])

    result = plan("--allow-empty")

    (reason,) = unchecked(result)
    assert (result.code, unrendered(result)) == (3, {})
    assert "kustomize or kubectl" in reason


def test_variable_that_can_reach_a_size_reports_the_failed_build():
    write_folder(WITH_SIZES["values"])
    break_build()

    result = plan("--allow-empty")

    assert (result.code, list(unrendered(result).values())) == (3, ["deployed-folder"])


@pytest.mark.parametrize("name", WITHOUT_SIZES)
@pytest.mark.usefixtures("only_helm")
def test_other_variable_needs_no_build(name):
    write_folder(WITHOUT_SIZES[name])

    assert plan("--allow-empty").code == 0


@pytest.mark.usefixtures("only_helm")
def test_size_that_only_the_cluster_has_needs_no_build():
    write_folder(WITH_SIZES["values"], substituteFrom=[{"kind": "Secret", "name": "sizes"}])

    assert plan("--allow-empty").code == 0


def test_variable_that_puts_a_pod_beside_a_policy_reports_the_failed_build():
    policy = limit_range("1Gi").replace('"name":', '"namespace": "shop", "name":')
    write_folder(WITHOUT_SIZES["namespace"])
    write_files({"policy.yaml": policy})
    break_build()

    assert list(unrendered(plan()).values()) == ["deployed-folder"]


def test_excluding_the_file_that_breaks_the_build_finds_the_mistake():
    write_folder(WITH_SIZES["values"])
    break_build()
    write_files({".memqos.yaml": "exclude: [apps/second.yaml]"})

    assert [code for code, _, _ in errors(plan())] == ["limit-below-page"]


@pytest.mark.usefixtures("only_helm")
def test_variable_that_a_chart_takes_for_a_size_asks_for_kustomize():
    write_folder(to_yaml(helm_release(values={"ram": "${NUMBER}"})))
    write_files({"charts/shop/templates/web.yaml": deployment("{{ .Values.ram }} ")})

    assert len(unchecked(plan("--allow-empty"))) == 1
