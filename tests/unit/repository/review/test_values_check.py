"""Each set of values is probed, and a size without effect is reported where it is written."""

from attrs import evolve

from memqos.repository.charts.markers import UnreadBlock
from memqos.repository.review.values_check import (
    GivenValues,
    chart_variants,
    locate_values,
    plan_probes,
)
from tests.support.repository.gitops import helm_release, limit, to_yaml
from tests.support.repository.states import Repository, workload


def test_chart_has_a_probe_for_each_set_of_values_and_one_for_its_defaults():
    repository = Repository()
    chart = repository.add_chart("charts/shop", values=to_yaml(limit("1Gi")))
    repository.add_plain("common.yaml", limit("2Gi") | {"replicas": 2})
    repository.add_plain("prod.yaml", limit("3Gi"))
    repository.render(evolve(chart, values=("common.yaml", "prod.yaml")))
    repository.render(repository.release(helm_release(values=limit("4Gi")), chart))

    (variants,) = chart_variants(repository.state)
    jobs = repository.decide(plan_probes, variants, repository.inventory)

    values = [job.values.values for job in jobs]
    assert values == [limit("3Gi") | {"replicas": 2}, limit("4Gi"), limit("1Gi")]


def test_block_without_effect_is_reported_at_its_line_in_the_release():
    repository, values = Repository(), limit("4Gi")
    release = helm_release(values=values)
    target = repository.release(release, repository.add_chart("charts/shop"))
    repository.render(target, workload())
    state = repository.state
    given = GivenValues(
        values, target.values_place, [UnreadBlock(("web", "resources"), ())], target
    )
    targets = {"": state.plain, target.name: state.manifests[target]}

    targets, (finding,) = repository.decide(
        locate_values, [given], targets, state.plain.amounts, state.inventory
    )

    line = to_yaml(release).splitlines().index("          memory: 4Gi") + 1
    assert (finding.code, finding.pod) == ("unread-value", target.name)
    assert (finding.location.file, finding.location.line) == ("apps/release.yaml", line)
    assert [block.line for block in targets[target.name].release.blocks] == [line]
