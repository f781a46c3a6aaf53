"""Choose what to render next, on plain data and without Helm or Kustomize."""

import posixpath

import pytest
from attrs import Factory, define

from memqos.formats.documents import wrap_mapping
from memqos.manifests.reader import read_manifests
from memqos.repository.charts.chart import Chart
from memqos.repository.charts.contents import ChartContents, Contents
from memqos.repository.choose import folders
from memqos.repository.choose.history import History
from memqos.repository.choose.installs import ready_to_build
from memqos.repository.choose.replacement import without_replaced
from memqos.repository.choose.rounds import first_history, next_round
from memqos.repository.files.errors import Cause
from memqos.repository.files.facts import Facts, File, FileContent
from memqos.repository.files.paths import Paths
from memqos.repository.kustomizations.edits import Edited
from memqos.repository.kustomizations.model import Inputs, Kustomization, Original
from memqos.repository.outcomes.outcome import Ending, Outcome
from memqos.repository.releases.model import Declaration, Provenance, Route
from memqos.repository.search.inventory import Inventory, ScanOptions
from memqos.repository.state import Rendering
from tests.support.repository.gitops import application, flux_folder, helm_release, to_yaml
from tests.support.repository.states import ROOT, decide


SHOP = "HelmRelease.helm.toolkit.fluxcd.io/shop/web"


@define
class _Repository:
    """Stands in for the search, the files and the tools."""

    inventory: Inventory = Factory(
        lambda: Inventory(ScanOptions(), ["."], Paths(ROOT), directories=[ROOT])
    )
    plain: list = Factory(list)
    texts: dict = Factory(dict)
    outputs: dict = Factory(dict)  # by directory, the objects that a tool prints, or None

    def add_plain(self, file, body):
        provenance = Provenance(file, ROOT, route=Route(f"{ROOT}/{file}"))
        self.plain.append(Declaration(body, file, provenance))

    def add_overlay(self, directory, *objects, base=None, fails=False):
        real = f"{ROOT}/{directory}"
        file = f"{real}/objects.yaml"
        item = Kustomization(directory, real, ROOT, f"{directory}/kustomization.yaml")
        item.inputs = Inputs(paths={file}, files={file: file})
        if base:
            item.inputs.paths.add(f"{ROOT}/{base}")
        self.inventory.kustomizations[real] = item
        self.texts[file] = to_yaml(*objects)
        self.outputs[directory] = None if fails else objects
        return item

    def add_chart(self, directory, *objects, fails=False):
        chart = Chart(directory, ROOT)
        is_subchart = directory.count("charts/") > 1
        (self.inventory.subcharts if is_subchart else self.inventory.charts).append(chart)
        self.texts[f"{ROOT}/{directory}/Chart.yaml"] = "name: a"
        self.outputs[directory] = None if fails else objects

    def found(self):
        return Rendering(self.inventory, read_manifests([]), tuple(self.plain))

    def decide(self, rule, *arguments):
        return decide(rule, *arguments, answer=self._answer)

    def run(self):
        """Return the directories of each round that renders something, and the last state."""
        state, rounds = self.found(), []
        history = self.decide(first_history, state)
        while chosen := self.decide(next_round, state, history):
            outcomes = map(self._render, chosen.targets)
            state = without_replaced(state.with_steps([*chosen.steps, *outcomes]))
            history = chosen.history
            if chosen.targets:
                rounds.append([_describe(target) for target in chosen.targets])
        return rounds, state

    def _answer(self, question):
        if isinstance(question, Edited):
            return self.inventory.kustomizations.get(posixpath.join(ROOT, question.directory))
        if isinstance(question, Contents):
            text = to_yaml(*self.outputs[question.chart.directory] or ())
            return ChartContents({"templates/all.yaml": text.encode()})
        assert isinstance(question, File)
        text = self.texts.get(posixpath.join(ROOT, question.path))
        return None if text is None else FileContent(text.encode())

    def _render(self, target):
        objects = self.outputs[target.tool_input.directory]
        if objects is None:
            return Outcome(target, Ending.FAILED)
        declarations = (Declaration(body, target.file, target.provenance) for body in objects)
        return Outcome(
            target, Ending.RENDERED, read_manifests([]), declarations=tuple(declarations)
        )


def _describe(target):
    deployer = target.deployment.deployer if target.deployment else target.identity.release
    directory = target.tool_input.directory
    return f"{directory} for {deployer.name}" if deployer else directory


@pytest.fixture
def repository():
    return _Repository()


def test_folders_overlays_releases_charts_and_subcharts_go_in_that_order(repository):
    for directory in ("charts/shop", "charts/other", "charts/other/charts/db"):
        repository.add_chart(directory)
    repository.add_overlay("apps")
    repository.add_overlay("tools")
    repository.add_plain("release.yaml", helm_release())
    repository.add_plain("flux.yaml", flux_folder("apps"))

    rounds, _ = repository.run()

    assert rounds == [
        ["apps for apps"],
        ["tools"],
        ["charts/shop for web"],
        ["charts/other"],
        ["charts/other/charts/db"],
    ]


@pytest.mark.parametrize(
    ("fails", "expected"), [(False, [["prod"]]), (True, [["prod"], ["base"]])]
)
def test_base_takes_the_place_of_an_overlay_that_fails(fails, expected):
    repository = _Repository(Inventory(ScanOptions(), ["."], Paths(ROOT), directories=[ROOT]))
    repository.add_overlay("base")
    repository.add_overlay("prod", base="base", fails=fails)

    assert repository.run()[0] == expected


def test_root_that_deploys_itself_takes_back_its_bare_build(repository):
    repository.add_overlay("cluster", flux_folder("cluster", "root"), flux_folder("apps"))
    repository.add_overlay("apps")

    rounds, state = repository.run()

    assert rounds == [["cluster"], ["cluster for root"], ["apps for apps"]]
    assert [_describe(item.target) for item in state.outcomes] == [
        "cluster for root",
        "apps for apps",
    ]


def test_folders_that_deploy_each_other_end(repository):
    repository.add_overlay("a", flux_folder("b", "to-b"))
    repository.add_overlay("b", flux_folder("a", "to-a"))

    _, state = repository.run()

    assert sorted(_describe(item.target) for item in state.outcomes) == [
        "a for to-a",
        "b for to-b",
    ]


def test_folder_of_two_clusters_gets_two_names(repository):
    repository.add_overlay("apps")
    for cluster in ("prod.yaml", "test.yaml"):
        repository.add_plain(cluster, flux_folder("apps"))

    _, state = repository.run()

    assert [target.name for target in state.manifests] == ["apps", "apps:test.yaml"]


def test_too_many_folders_are_a_problem_of_the_repository(repository, monkeypatch):
    monkeypatch.setattr(folders, "_MAX_FOLDERS", 1)
    for name in "ab":
        repository.add_overlay(name)
        repository.add_plain(f"{name}.yaml", flux_folder(name, name))

    rounds, state = repository.run()

    assert ([item.cause for item in state.problems], rounds) == ([Cause.UNUSABLE], [["a", "b"]])


def test_equal_release_of_two_overlays_is_rendered_once(repository):
    repository.add_chart("charts/shop")
    repository.add_overlay("a", helm_release())
    repository.add_overlay("b", helm_release())
    repository.add_overlay("c", helm_release(values={"replicas": 2}))

    _, state = repository.run()

    assert [target.name for target in state.charts] == [f"{SHOP}@a", f"{SHOP}@c"]


def test_chart_that_generates_releases_goes_before_the_chart_that_they_replace(repository):
    repository.add_chart("charts/shop")
    repository.add_chart("charts/apps", application())

    assert repository.run()[0] == [["charts/apps"], ["charts/shop for web"]]


def test_root_of_another_repository_is_not_listed(repository):
    addon = flux_folder("./", "addon", sourceRef={"kind": "OCIRepository", "name": "addon"})
    repository.add_plain("addon.yaml", addon)

    chosen = folders.next_folders(repository.found(), History(), Facts({}))

    (step,) = chosen.steps
    assert (step.is_resolved, list(chosen.targets)) == (False, [])


def test_named_file_has_no_folders(repository):
    repository.inventory.directories.clear()
    repository.add_overlay("apps")
    repository.add_plain("flux.yaml", flux_folder("apps"))

    assert repository.run()[0] == [["apps"]]


def test_chooser_changes_nothing_that_it_gets(repository):
    repository.add_overlay("apps")
    repository.add_plain("flux.yaml", flux_folder("apps"))
    state, history = repository.found(), History()

    first, second = (repository.decide(next_round, state, history) for _ in range(2))

    assert (history, state.steps) == (History(), ())
    assert first.history == second.history != history


def test_helm_charts_are_built_with_their_kustomization(repository):
    repository.add_chart("app/charts/shop")
    overlay = repository.add_overlay("app")
    document = wrap_mapping({"helmCharts": [{"name": "shop"}, {"name": "missing"}]}, "-")
    overlay.inputs.originals[f"{ROOT}/{overlay.file}"] = Original(overlay.file, document, {})
    chosen = repository.decide(next_round, repository.found(), History(loads_any_file=True))

    ready = repository.decide(ready_to_build, chosen, repository.inventory)

    (target,) = ready.targets
    assert [item and item.tool_input.directory for item in target.charts] == [
        "app/charts/shop",
        None,
    ]
    assert target.loads_any_file
    assert ready.steps[1].problems[0].cause is Cause.INVALID_RELEASE
