"""The patches for a folder that memqos cannot name leave the result open if they set a size."""

import pytest

from memqos.repository.files.errors import Cause
from memqos.repository.kustomizations.edits import Edits
from memqos.repository.review.unapplied_edits import (
    patched_namespaces,
    size_gaps,
    unapplied_edits,
    without_policies_of_other_folders,
)
from tests.support.repository.gitops import application_set, to_yaml
from tests.support.repository.states import Repository, limit_range, workload


LABEL = {"kind": "Deployment", "metadata": {"name": "web", "labels": {"team": "shop"}}}


def gaps_of(repository):
    edits = repository.decide(unapplied_edits, repository.state)
    gaps = size_gaps(edits, {"": repository.state.plain})
    return [(gap.evidence["reason"], gap.location.file) for gap in gaps]


@pytest.mark.parametrize(
    ("path", "patch", "is_open"),
    [
        ("apps/{{name}}", workload(), True),
        ("apps/{{name}}", LABEL, False),
        ("elsewhere", workload(), False),
        (".", workload(), True),
        (".", workload(name="addon"), False),
    ],
)
def test_patch_is_a_gap_if_it_sets_a_size_in_this_repository(path, patch, is_open):
    repository = Repository()
    repository.add_plain("apps/prod/web.yaml", workload())
    repository.deploy(path, "flux.yaml", edits=Edits.of(patches=[{"patch": to_yaml(patch)}]))

    assert gaps_of(repository) == [("unapplied-patch", "flux.yaml")] * is_open


def test_component_that_cannot_be_found_may_change_any_workload():
    repository = Repository()
    repository.add_plain("apps/prod/web.yaml", workload())
    repository.deploy("apps/{{name}}", "flux.yaml", edits=Edits.of(components=["../large"]))

    (edits,) = repository.decide(unapplied_edits, repository.state)

    assert edits.may_change("web")


@pytest.mark.parametrize("is_applied", [False, True])
def test_override_file_is_a_gap_unless_an_application_has_applied_it(is_applied):
    repository, file = Repository(), "apps/.argocd-source.yaml"
    apps = repository.add_kustomization("apps")
    repository.add_text(
        file, to_yaml({"kustomize": {"patches": [{"patch": to_yaml(workload())}]}})
    )
    if is_applied:
        repository.deploy(apps, override_files=(file,))

    assert gaps_of(repository) == ([] if is_applied else [("unapplied-patch", file)])


@pytest.mark.parametrize("policies", [[], [limit_range()]])
def test_template_patch_for_a_namespace_matters_only_with_a_policy(policies):
    repository = Repository()
    repository.add_plain("apps/all.yaml", workload(), *policies)
    body = application_set({}, templatePatch="spec:\n  destination:\n    namespace: {{ .team }}\n")
    repository.deploy("apps", body=body)

    causes = [problem.cause for problem in patched_namespaces(repository.state)]

    assert causes == [Cause.TEMPLATE_PATCH] * len(policies)


@pytest.mark.parametrize(("folder", "expected"), [("apps", 1), ("policies", 0)])
def test_policy_without_a_namespace_stays_in_its_deployed_folder(folder, expected):
    repository = Repository()
    repository.add_plain("apps/web.yaml", workload(namespace=""))
    repository.add_plain(f"{folder}/limits.yaml", limit_range(""))
    for name in ("apps", "policies"):
        repository.deploy(repository.listing(name))

    plain = without_policies_of_other_folders(repository.state.plain, repository.state)

    assert [len(item.pod.limit_ranges) for item in plain.definitions.values()] == [expected]
