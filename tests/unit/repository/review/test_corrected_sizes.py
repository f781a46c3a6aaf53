"""A wrong size in a base counts, unless every build of that base replaces it."""

import pytest

from memqos.repository.files.errors import Cause, RenderError
from memqos.repository.kustomizations.edits import Edits
from memqos.repository.review.corrected_sizes import without_corrected_sizes
from tests.support.repository.states import Repository, workload


WRONG = workload("100Mi", request="200Mi")
CORRECTED = workload("400Mi", request="200Mi")


def with_corrected_base(*named):
    repository = Repository(*named)
    base = repository.add_kustomization("base", WRONG)
    repository.render(repository.add_kustomization("prod", base=base), CORRECTED)
    return repository, base


def block_of_base(repository):
    (block,) = without_corrected_sizes(repository.blocks_in("base/objects.yaml"), repository.state)
    return block


@pytest.mark.parametrize(("in_test", "expected"), [(CORRECTED, ("memory",)), (WRONG, ())])
def test_size_is_replaced_only_if_no_overlay_keeps_it(in_test, expected):
    repository, base = with_corrected_base()
    repository.render(repository.add_kustomization("test", base=base), in_test)

    assert block_of_base(repository).replaced_resources == expected


def test_overlay_that_does_not_build_may_keep_the_size():
    repository, base = with_corrected_base()
    error = RenderError("kustomize failed", Cause.KUSTOMIZE)
    repository.render(repository.add_kustomization("test", base=base), error=error)

    assert block_of_base(repository).replaced_resources == ()


def test_base_that_the_user_names_counts_as_it_is_written():
    repository, _ = with_corrected_base("base", "prod")

    assert block_of_base(repository).replaced_resources == ()


def test_base_that_a_path_with_a_parameter_can_deploy_counts_as_it_is_written():
    repository, _ = with_corrected_base()
    repository.deploy("{{name}}")

    assert block_of_base(repository).replaced_resources == ()


@pytest.mark.parametrize(("patches", "expected"), [([], ["512m"]), ([{"patch": "{}"}], [])])
def test_wrong_unit_is_dropped_only_if_a_deployer_replaces_it(patches, expected):
    repository = Repository()
    base = repository.add_kustomization("base", workload("512m"))
    repository.render(repository.deploy(base, edits=Edits.of(patches=patches)), workload("512Mi"))

    assert [text for _, text in block_of_base(repository).sizes] == expected
