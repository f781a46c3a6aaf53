"""Build the state of a scan from plain data, without a file system, Helm or Kustomize."""

import posixpath

from attrs import evolve

from memqos.formats.documents import parse_documents
from memqos.manifests.documents.objects import is_manifest
from memqos.manifests.reader import Entry, ReadOptions, Role, read_manifests
from memqos.repository.charts.chart import Chart, Installation
from memqos.repository.charts.contents import ChartContents, Contents
from memqos.repository.files.facts import Facts, File, FileContent, MissingFactsError
from memqos.repository.files.paths import Paths
from memqos.repository.kustomizations.model import Inputs, Kustomization
from memqos.repository.outcomes.reading import read_output
from memqos.repository.outcomes.tool_output import ToolOutput
from memqos.repository.problems import Identity
from memqos.repository.releases.model import Declaration, Folder, Provenance, Release, Route
from memqos.repository.review.scan import Checks, review
from memqos.repository.review.sources import SourceContents
from memqos.repository.search.inventory import Inventory, ScanOptions
from memqos.repository.state import Followed, Rendering
from memqos.repository.targets import Deployment, deployed_target, found_target, release_target
from tests.support.repository.gitops import flux_folder, helm_release, to_yaml


ROOT = "/repository"
CHART = Identity("charts/shop", "charts/shop/Chart.yaml", "Helm chart")
OVERLAY = Identity("apps", "apps/kustomization.yaml", "kustomization")
RELEASE = Identity.of_release(
    Declaration(helm_release(), "web.yaml", Provenance("web.yaml", ROOT))
)


def workload(limit="200Mi", name="web", request=None, namespace="shop", **spec):
    """Return a Deployment with one container."""
    resources = {"limits": {"memory": limit}}
    if request:
        resources["requests"] = {"memory": request}
    pod = {"spec": {"containers": [{"name": "app", "resources": resources}]}}
    metadata = {"name": name, "namespace": namespace} if namespace else {"name": name}
    spec = {"template": pod, **spec}
    return {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": metadata, "spec": spec}


def limit_range(namespace="shop"):
    metadata = {"name": "defaults", "namespace": namespace} if namespace else {"name": "defaults"}
    spec = {"limits": [{"type": "Container", "max": {"memory": "1Gi"}}]}
    return {"apiVersion": "v1", "kind": "LimitRange", "metadata": metadata, "spec": spec}


def decide(rule, *arguments, answer):
    """Call a rule again and again, until `answer` has supplied all the facts that it needs."""
    answers = {}
    while True:
        try:
            return rule(*arguments, Facts(answers))
        except MissingFactsError as missing:
            answers |= {question: answer(question) for question in missing.questions}


class Repository:
    """Records what the search and the tools would have found. Its paths start at `ROOT`."""

    def __init__(self, *named, **options):
        options = ScanOptions(read=ReadOptions(lines=True), **options)
        paths, named = Paths(ROOT), named or (".",)
        self.inventory = Inventory(options, named, paths, directories=list(map(paths.real, named)))
        self.steps = []
        self._texts = {}
        self._entries = []

    @property
    def state(self):
        """What has been added so far."""
        plain = read_manifests(self._entries, self.inventory.options.read)
        return Rendering(self.inventory, plain, (), tuple(self.steps))

    def decide(self, rule, *arguments):
        """Call a rule with the facts about these files as its last argument."""
        return decide(rule, *arguments, answer=self._answer)

    def scan(self, **checks):
        """Return the result of the whole review, given some fields of `Checks`."""
        nothing = Checks((), (), (), SourceContents({}, (), ()), ())
        return self.decide(review, self.state, nothing._replace(**checks))

    def add_text(self, file, text, root=ROOT):
        """Add a file that the search finds, but does not read."""
        self.inventory.files[file] = root
        self.inventory.names[self._real(file)] = file
        self._texts[self._real(file)] = text

    def add_plain(self, file, *objects):
        """Add plain manifests, or values."""
        self.add_text(file, to_yaml(*objects))
        for document in self._documents(file):
            if is_manifest(document.data):
                self._entries.append(Entry(document, file, Role.DESIRED_STATE))
            else:
                self.inventory.omissions.documents.append(file)
                self._entries.append(Entry(document, file, Role.AMOUNTS))

    def blocks_in(self, file):
        """Return the requests and limits of a source file, as they are written."""
        entries = (Entry(document, file, Role.AMOUNTS) for document in self._documents(file))
        return read_manifests(entries, self.inventory.options.read).amounts

    def add_kustomization(self, directory, *objects, base=None):
        """Add a kustomization, with its own objects in objects.yaml."""
        file = f"{directory}/objects.yaml"
        self.add_text(file, to_yaml(*objects))
        real = self._real(directory)
        item = Kustomization(directory, real, ROOT, f"{directory}/kustomization.yaml")
        item.inputs = self._inputs([file])
        if base:
            item.include(base)
            item.inputs.paths.add(base.real)
        self.inventory.kustomizations[real] = item
        self.inventory.claimed.update({real, *item.inputs.paths})
        return item

    def listing(self, directory):
        """Return a deployed folder that has no kustomization, with its files so far."""
        files = [file for file in self.inventory.files if file.startswith(f"{directory}/")]
        data = {"resources": [posixpath.relpath(file, directory) for file in files]}
        file, inputs = f"{directory}/kustomization.yaml", self._inputs(files)
        real = self._real(directory)
        return Kustomization(directory, real, ROOT, file, data, inputs=inputs, is_listing=True)

    def add_chart(self, directory, template="", values="{}"):
        """Add a chart with the template templates/web.yaml."""
        texts = {"Chart.yaml": "name: shop", "values.yaml": values, "templates/web.yaml": template}
        for name, text in texts.items():
            self.inventory.chart_parts[f"{directory}/{name}"] = ROOT
            self._texts[self._real(f"{directory}/{name}")] = text
        self.inventory.charts.append(Chart(directory, ROOT))
        return self.inventory.charts[-1]

    def declare(self, body, file="clusters/prod/apps.yaml"):
        """Add a file with a deployer, which nothing follows yet."""
        self.add_text(file, to_yaml(body))
        return Declaration(body, file, Provenance(file, ROOT, route=Route(self._real(file))), 1)

    def deploy(self, source, file="clusters/prod/apps.yaml", body=None, **fields):
        """Add a deployer for a folder, or only for a path if memqos could not find its folder."""
        path, source = (source, None) if isinstance(source, str) else (source.directory, source)
        deployer = self.declare(body or flux_folder(path), file)
        deployment = Deployment(deployer, Folder(path=path, **fields), source, bool(source))
        self.steps.append(Followed(deployer, [deployment], is_resolved=bool(source)))
        return deployment

    def release(self, body, chart, file="apps/release.yaml"):
        """Return the target for a HelmRelease, which is among the plain manifests."""
        item, values = self.declare(body, file), body["spec"].get("values", {})
        self.add_plain(file, body)
        release = Release(name=item.name, namespace="shop", chart=chart.directory, layers=())
        chart = evolve(chart, merged_values=values, installation=Installation(item.name, "shop"))
        return release_target(item, release, chart, (), self.inventory)

    def render(self, subject, *objects, error=None, suffix="", **fields):
        """Let a tool print some objects or fail. `fields` replace those of the outcome."""
        if isinstance(subject, Deployment):
            target = self.decide(deployed_target, subject, suffix, self.inventory)
        elif isinstance(subject, (Chart, Kustomization)):
            target = found_target(subject, self.inventory)
        else:
            target = subject
        output = error or ToolOutput(to_yaml(*objects).encode())
        self.steps.append(evolve(read_output(target, output, self.inventory, None), **fields))
        return target

    def _inputs(self, files):
        paths = set(map(self._real, files))
        return Inputs(set(paths), set(paths), {path: path for path in paths})

    def _real(self, path):
        return self.inventory.paths.real(path)

    def _documents(self, file):
        return parse_documents(self._texts[self._real(file)].encode(), file)

    def _answer(self, question):
        if isinstance(question, Contents):
            start = self._real(question.chart.directory) + "/"
            files = (path for path in self._texts if path.startswith(start))
            return ChartContents(
                {path.removeprefix(start): self._texts[path].encode() for path in files}
            )
        assert isinstance(question, File)
        text = self._texts.get(self._real(question.path))
        return None if text is None else FileContent(text.encode())
