"""An unreadable file is skipped only if it has nothing about memory, and nothing uses it."""

import pytest

from memqos.errors import InputError
from memqos.repository.files.errors import Cause
from memqos.repository.problems import file_problem
from memqos.repository.review.harmless_files import without_harmless_files
from memqos.repository.search.inventory import SkipReason
from tests.support.repository.states import Repository, workload


FILE = "apps/route.yaml"


@pytest.mark.parametrize(
    ("is_harmless", "is_deployed", "is_skipped"),
    [(True, False, True), (True, True, False), (False, False, False)],
)
def test_problem_stays_if_its_file_matters_or_is_deployed(is_harmless, is_deployed, is_skipped):
    repository = Repository()
    repository.add_text(FILE, "kind: Ingress\nspec: [")
    if is_deployed:
        repository.deploy(repository.listing("apps"))
    problem = file_problem(FILE, InputError("not YAML"))._replace(is_harmless=is_harmless)

    result = repository.decide(without_harmless_files, [problem], repository.state)

    assert result == (([], [(FILE, SkipReason.UNREADABLE)]) if is_skipped else ([problem], []))


@pytest.mark.parametrize(
    ("resource", "content", "is_skipped"),
    [
        ("objects.yaml", {"apiVersion": "v1", "kind": "Service"}, True),
        ("objects.yaml", workload(), False),
        ("missing.yaml", {"apiVersion": "v1", "kind": "Service"}, False),
    ],
)
def test_template_of_a_kustomization_is_judged_by_its_resources(resource, content, is_skipped):
    repository = Repository()
    scaffold = repository.add_kustomization("new", content)
    repository.add_text(scaffold.file, f"namespace: {{{{ .name }}}}\nresources: [{resource}]\n")
    scaffold.add_problem("it is a template", Cause.TEMPLATE)
    problem = file_problem(scaffold.file, scaffold.error)

    kept, _ = repository.decide(without_harmless_files, [problem], repository.state)

    assert kept == ([] if is_skipped else [problem])
