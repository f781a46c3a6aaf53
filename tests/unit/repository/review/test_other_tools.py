"""The releases of Helmfile and Fleet are counted, and matter if they size a local chart."""

import pytest

from memqos.repository.review.other_tools import find_release_files
from tests.support.repository.gitops import limit, to_yaml
from tests.support.repository.states import Repository


def release_files(**texts):
    repository = Repository()
    repository.render(repository.add_chart("charts/shop"))
    for name, text in texts.items():
        repository.add_text(f"{name}.yaml", text)
        repository.inventory.omissions.documents.append(f"{name}.yaml")
    files = repository.decide(find_release_files, repository.state)
    return [(file.tool.name, file.release_count, file.sizes_local_chart) for file in files]


@pytest.mark.parametrize(
    ("chart", "values", "expected"),
    [
        ("charts/shop", limit("1Gi"), True),
        ("charts/shop", {"image": "shop"}, False),
        ("bitnami/redis", limit("1Gi"), False),
    ],
)
def test_release_matters_if_it_gives_a_size_to_a_local_chart(chart, values, expected):
    releases = [{"chart": chart, "values": [values]}, {"chart": "bitnami/nginx"}]

    assert release_files(helmfile=to_yaml({"releases": releases})) == [("Helmfile", 2, expected)]


def test_helmfile_that_is_a_template_is_read_as_text():
    text = "releases:\n{{ if .On }}\n- chart: ./shop\n  set: [limits.memory: 1Gi]\n{{ end }}\n"

    assert release_files(helmfile=text) == [("Helmfile", 1, True)]


def test_helmfile_can_have_any_name_but_that_of_values():
    text = to_yaml({"releases": [{"chart": "./shop"}]})

    assert release_files(north=text) == [("Helmfile", 1, False)]
    assert release_files(values=text) == []


def test_bundle_of_fleet_is_a_release_only_with_a_chart_or_values():
    sized = {"targetCustomizations": [{"helm": {"chart": "./shop", "values": limit("1Gi")}}]}

    assert release_files(fleet=to_yaml(sized)) == [("Fleet", 1, True)]
    assert release_files(fleet="defaultNamespace: shop") == []
