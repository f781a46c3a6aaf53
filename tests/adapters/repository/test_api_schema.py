"""An empty API schema changes no output of Kustomize."""

from pathlib import Path

import pytest

from memqos.adapters.repository import kustomize
from tests.support.repository.gitops import flux_folder, helm_release, to_yaml
from tests.support.repository.repositories import deployment, plan, write_files


pytestmark = [pytest.mark.tools, pytest.mark.usefixtures("work_tree", "renderers")]

ROLE = {
    "apiVersion": "rbac.authorization.k8s.io/v1",
    "kind": "ClusterRole",
    "metadata": {"name": "a"},
}
POD = {"apiVersion": "v1", "kind": "Pod", "spec": {"containers": [{"name": "a", "image": "a"}]}}
RELEASE = helm_release(values={"pod": POD})
FOR_RELEASE = {"patch": to_yaml(helm_release(values={"pod": {"spec": {"hostname": "b"}}}))}
FOR_LIST = {
    "patch": to_yaml(helm_release(values={"pod": {"spec": {"containers": [{"name": "a"}]}}}))
}
FOR_DEPLOYMENT = {"patch": deployment(None).replace("name: app", "name: sidecar")}


@pytest.mark.sweep(keep=2)
@pytest.mark.parametrize(
    ("base_patches", "deployer_patches", "is_empty"),
    [
        ([FOR_RELEASE], [], True),
        ([], [FOR_RELEASE | {"target": {"kind": "HelmRelease"}}], True),
        ([FOR_RELEASE], [FOR_DEPLOYMENT | {"target": {"kind": "Deployment"}}], False),
        ([FOR_DEPLOYMENT], [FOR_RELEASE], False),
        ([FOR_LIST], [], False),
    ],
)
def test_schema_is_empty_only_if_that_changes_nothing(
    base_patches, deployer_patches, is_empty, monkeypatch
):
    write_files(
        {
            "base/all.yaml": to_yaml(ROLE, RELEASE) + "---\n" + deployment(),
            "base/kustomization.yaml": to_yaml(
                {"resources": ["all.yaml"], "patches": base_patches}
            ),
            "app/kustomization.yaml": "resources: [../base]",
            "cluster.yaml": to_yaml(
                flux_folder("app", targetNamespace="a", patches=deployer_patches)
            ),
        }
    )
    builds = []
    run_tool = kustomize.run_tool

    def record(argv, scratch, *arguments, **options):
        output = run_tool(argv, scratch, *arguments, **options)
        builds.append((Path(scratch, "schema.json").exists(), output))
        return output

    monkeypatch.setattr(kustomize, "run_tool", record)
    plan()
    has_empty_schema, output = builds[-1]
    monkeypatch.setattr(kustomize, "patches_only_flux", lambda *_: False)
    plan()

    assert has_empty_schema is is_empty
    assert builds[-1] == (False, output)
    assert b"namespace: a\n" in output
