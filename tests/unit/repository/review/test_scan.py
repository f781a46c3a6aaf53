"""The review joins the plain manifests, the targets and the problems into one result."""

import pytest

from memqos.repository.files.errors import Cause, RenderError
from memqos.repository.kustomizations.edits import Edits
from memqos.repository.problems import file_problem
from memqos.repository.releases.model import Cluster
from memqos.repository.review.sources import SourceContents
from memqos.repository.search.inventory import SkipReason
from tests.support.repository.gitops import to_yaml
from tests.support.repository.states import Repository, limit_range, workload


def test_plain_manifests_come_first_and_have_the_sizes_of_all_source_files():
    repository = Repository()
    repository.add_plain("db.yaml", workload(name="db"))
    repository.render(repository.add_kustomization("apps", workload()), workload())

    scan = repository.scan(
        sources=SourceContents({}, repository.blocks_in("apps/objects.yaml"), ())
    )

    assert {name: list(item.definitions) for name, item in scan.targets.items()} == {
        "": ["Deployment/shop/db"],
        "apps": ["Deployment/shop/web"],
    }
    assert [block.source for block in scan.plain.amounts] == ["apps/objects.yaml"]


def test_equal_build_is_planned_once_but_its_policy_still_reaches_both_clusters():
    repository = Repository()
    folders = {name: repository.add_kustomization(name) for name in ("policies", "apps")}
    for name in ("prod", "test"):
        deployment = repository.deploy(
            folders["policies"], f"{name}.yaml", cluster=Cluster(name=name)
        )
        repository.render(deployment, limit_range(), suffix=f":{name}")
    repository.render(repository.deploy(folders["apps"], cluster=Cluster(name="test")), workload())

    scan = repository.scan()

    assert [target.name for target in scan.rendered] == ["policies:prod", "apps"]
    (policy,), (web,) = (
        scan.targets["policies:prod"].policies,
        scan.targets["apps"].definitions.values(),
    )
    assert policy.clusters is not None
    assert not policy.is_apart_from(web)


def test_unknown_kinds_of_all_targets_are_counted_with_the_plain_manifests():
    repository = Repository()
    unknown = {"apiVersion": "example.com/v1", "kind": "Shop", "metadata": {"name": "a"}}
    for name in "ab":
        repository.render(repository.add_kustomization(name), unknown)

    counts = [dict(item.unknown_kinds) for item in repository.scan().targets.values()]

    assert counts == [{"Shop.example.com": 2}, {}, {}]


def test_unapplied_patch_is_a_finding_of_the_plain_manifests():
    repository = Repository()
    repository.render(repository.add_kustomization("overlays/prod"), workload())
    edits = Edits.of(patches=[{"patch": to_yaml(workload("1Gi"))}])
    repository.deploy("overlays/{{name}}", edits=edits)

    findings = repository.scan().plain.findings

    assert [item.evidence["reason"] for item in findings] == ["unapplied-patch"]


@pytest.mark.parametrize(
    ("template", "must_render", "is_loaded"),
    [
        ('{{ tpl (.Files.Get "files/db.yaml") . }}', False, True),
        ('{{ tpl (.Files.Get "files/db.yaml") . }}', True, False),
        ("", False, False),
    ],
)
def test_template_that_its_chart_loads_is_only_named(template, must_render, is_loaded):
    repository, file = Repository(must_render=must_render), "charts/shop/files/db.yaml"
    repository.render(repository.add_chart("charts/shop", template))
    repository.add_text(file, "{{ .Values.db }}")
    repository.inventory.problems.append(file_problem(file, RenderError("", Cause.TEMPLATE)))

    record = repository.scan().record

    assert ((file, SkipReason.UNPLANNED) in record.skipped) is is_loaded
    assert [problem.subject.name for problem in record.problems] == ([] if is_loaded else [file])


def test_component_that_no_build_includes_can_hide_a_workload():
    repository = Repository()
    used, unused = (repository.add_kustomization(name) for name in ("used", "unused"))
    for component in (used, unused):
        repository.inventory.components.append(
            repository.inventory.kustomizations.pop(component.real)
        )
    repository.render(repository.add_kustomization("apps", base=used))

    assert repository.scan().record.skipped == [
        ("used", SkipReason.INCLUDED),
        ("unused", SkipReason.UNPLANNED),
        ("unused", SkipReason.UNUSED_COMPONENT),
    ]
