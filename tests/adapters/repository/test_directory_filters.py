"""Argo CD's `directory.include` and `exclude` select files, which get the folder's namespace."""

import pytest

from tests.support.repository.gitops import application, application_set, chart_at, to_yaml
from tests.support.repository.repositories import deployment, plan, write_files


pytestmark = [pytest.mark.tools, pytest.mark.usefixtures("work_tree", "renderers")]


def selecting(name, **directory):
    return application(name, {"repoURL": "a", "path": "apps", "directory": directory})


def pods():
    result = plan()
    assert result.code == 0
    names = {item["pod"] for item in result.json["cgroups"] if item["container"]}
    return {name.removeprefix("Deployment/") for name in names}


@pytest.fixture(autouse=True)
def workloads(work_tree):  # noqa: ARG001 - it changes the directory
    files = {"web": "apps/web.yaml", "db": "apps/db.yaml", "job": "apps/more/job.yaml"}
    write_files({file: deployment(name=name) for name, file in files.items()})


@pytest.mark.parametrize(
    ("directory", "selected"),
    [
        ({"include": "web.yaml"}, {"web"}),
        ({"include": "*.yaml"}, {"web", "db"}),
        ({"include": "*.yaml", "exclude": "db.*", "recurse": True}, {"web", "job"}),
        ({"exclude": "{web,more/*}.yaml", "recurse": True}, {"db"}),
    ],
)
def test_only_selected_files_get_the_namespace(directory, selected):
    write_files({"app.yaml": to_yaml(selecting("a", **directory))})

    assert pods() == {
        f"{'shop' if name in selected else 'default'}/{name}" for name in ("web", "db", "job")
    }


def test_selected_deployer_can_select_other_files_of_its_folder():
    root = selecting("root", include="app.yaml")
    child = selecting("child", include="web.yaml")
    del child["metadata"]["namespace"]  # The root must then be built.
    write_files({"root.yaml": to_yaml(root), "apps/app.yaml": to_yaml(child)})

    assert pods() == {"shop/web", "default/db", "default/job"}


def test_kustomization_beside_the_selected_files_is_still_checked():
    write_files({"app.yaml": to_yaml(selecting("a", exclude="db.yaml"))})
    write_files({"apps/kustomization.yaml": "{namespace: data, resources: [db.yaml]}"})

    assert pods() == {"shop/web", "data/db", "default/job"}


def test_file_beside_a_chart_can_be_selected():
    write_files(chart_at("apps") | {"app.yaml": to_yaml(selecting("a", include="web.yaml"))})

    assert pods() == {"shop/web", "default/db", "default/job", "default/release-name"}


def test_glob_that_only_the_cluster_knows_selects_nothing():
    template = selecting("a", exclude="{{ name }}.yaml")
    write_files({"app.yaml": to_yaml(application_set(template))})

    assert pods() == {"default/web", "default/db", "default/job"}
