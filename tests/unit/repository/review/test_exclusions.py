"""A hint names all the files that the user must exclude to end a problem."""

from memqos.errors import InputError
from memqos.repository.files.errors import Cause, RenderError
from memqos.repository.problems import InvalidValue, Problem, file_problem
from memqos.repository.review.exclusions import problems_with_exclusions
from tests.support.repository.states import ROOT, Repository


FAILURE = RenderError("kustomize failed", Cause.KUSTOMIZE)


def exclusions(repository):
    problems = repository.decide(problems_with_exclusions, repository.state)
    return [problem.exclusions for problem in problems]


def test_failed_overlay_also_names_its_base_if_that_fails_by_itself():
    repository = Repository()
    for name, error in (("broken", FAILURE), ("sound", None)):
        base = repository.add_kustomization(name)
        repository.render(repository.add_kustomization(f"over-{name}", base=base), error=FAILURE)
        repository.render(base, error=error)

    assert exclusions(repository) == [
        ("over-broken/kustomization.yaml", "broken/kustomization.yaml"),
        ("broken/kustomization.yaml",),
        ("over-sound/kustomization.yaml",),
    ]


def test_file_is_named_together_with_each_link_to_it():
    repository = Repository()
    repository.inventory.paths.links[f"{ROOT}/link.yaml"] = f"{ROOT}/web.yaml"
    for file in ("web.yaml", "link.yaml", "other.yaml"):
        repository.add_text(file, "a: [")
    repository.inventory.problems.append(file_problem("web.yaml", InputError("not YAML")))

    assert exclusions(repository) == [("web.yaml", "link.yaml")]


def test_invalid_object_is_blamed_on_its_file_until_that_is_excluded():
    repository = Repository(exclude=["old.yaml"])
    problems = [
        Problem.of(Cause.UNUSABLE, "invalid")._replace(invalid_value=InvalidValue(file, ()))
        for file in ("apps/web.yaml", "apps/old.yaml")
    ]
    repository.render(repository.add_kustomization("apps"), problems=problems)

    assert exclusions(repository) == [("apps/web.yaml",)]
