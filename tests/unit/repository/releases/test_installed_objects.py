"""The output of Helm loses its CustomResourceDefinitions, and nothing else."""

import pytest

from memqos.repository.releases.installed_objects import HelmObjects, without_crds


CRD = b"apiVersion: apiextensions.k8s.io/v1\nkind: CustomResourceDefinition\nspec: {}\n"
CONFIG = b"apiVersion: v1\nkind: ConfigMap\ndata:\n  size: |\n    1Gi\n"


def printed(name, text):
    return b"---\n# Source: shop/%b\n%b" % (name, text)


@pytest.mark.parametrize("text", [CRD, b"# A license\n---\n" + CRD, CRD + b"---\n" + CRD])
def test_file_with_only_crds_is_dropped_wherever_it_is(text):
    crds, config = printed(b"crds/all.yaml", text), printed(b"templates/config.yaml", CONFIG)

    assert without_crds(crds + config + crds + config + crds) == config + config


def test_file_with_a_crd_and_another_object_is_kept():
    output = printed(b"crds/all.yaml", CRD + b"--- # a comment\n" + CONFIG)

    assert without_crds(output) == output


def test_kustomize_gets_each_other_object_with_the_name_of_its_template():
    output = printed(b"crds/all.yaml", b"---\n" + CRD) + printed(b"templates/config.yaml", CONFIG)

    objects = HelmObjects.of(output)

    assert objects.templates == [b"shop/templates/config.yaml"]
    assert [text.strip() for text in objects.texts] == [CONFIG.strip()]
