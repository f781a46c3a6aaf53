"""Write the objects of Flux and Argo CD, and a chart for them to install."""

import yaml

from memqos.repository.charts.markers import Afresh
from memqos.repository.files.facts import Facts, FileContent, RepositoryFiles, Subdirectories
from memqos.repository.releases.declarations import DEPLOYERS
from memqos.repository.releases.model import Declaration, Provenance
from memqos.repository.releases.references import References


SHOP = {
    "Chart.yaml": "{apiVersion: v2, name: shop, version: 1.0.0}",
    "values.yaml": "web:\n  resources:\n    limits: {memory: 100Mi}\n",
    "templates/web.yaml": """\
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ .Release.Name }}
spec:
  replicas: {{ .Values.replicas | default 1 }}
  template:
    spec:
      containers:
      - name: app
        resources: {{ toJson .Values.web.resources }}
        livenessProbe: {{ toJson .Values.probe }}
""",
}


def chart_at(directory, files=SHOP):
    return {f"{directory}/{name}": text for name, text in files.items()}


def limit(size):
    """Return values of the chart that set its memory limit."""
    return {"web": {"resources": {"limits": {"memory": size}}}}


def to_yaml(*documents):
    return yaml.safe_dump_all(documents, sort_keys=False)


def helm_release(name="web", path="./charts/shop", **spec):
    """Return a HelmRelease for a chart in a Git repository, unless `spec` names another."""
    if "chartRef" not in spec:
        source = {"kind": "GitRepository", "name": "self"}
        spec = {"chart": {"spec": {"chart": path, "sourceRef": source}}} | spec
    return _object("helm.toolkit.fluxcd.io/v2", "HelmRelease", name, spec=spec)


def flux_source(kind, name, **spec):
    return _object("source.toolkit.fluxcd.io/v1", kind, name, spec=spec)


def flux_folder(path, name="apps", **spec):
    """Return a Flux Kustomization for a path in this repository."""
    spec = {"path": path, "sourceRef": {"kind": "GitRepository", "name": "flux-system"}, **spec}
    return _object("kustomize.toolkit.fluxcd.io/v1", "Kustomization", name, spec=spec)


def config_map(name, **data):
    return _object("v1", "ConfigMap", name, data=data)


def application(name="web", *sources, **helm):
    """Return an Application with some sources, or else for the local chart and its settings."""
    spec = {"destination": {"namespace": "shop"}}
    if sources:
        spec["sources"] = list(sources)
    else:
        spec["source"] = {"repoURL": "https://git.example/a", "path": "charts/shop", "helm": helm}
    return _object("argoproj.io/v1alpha1", "Application", name, spec=spec)


def application_set(template, *generators, **fields):
    spec = {"generators": list(generators) or [{"clusters": {}}], "template": template, **fields}
    return _object("argoproj.io/v1alpha1", "ApplicationSet", "all", spec=spec)


def _object(version, kind, name, **fields):
    metadata = {"name": name, "namespace": "shop"}
    return {"apiVersion": version, "kind": kind, "metadata": metadata, **fields}


def repository_files(texts):
    """Return a repository that has the text of each file, without a file system."""

    class Answers(dict):
        def __contains__(self, _question):
            return True

        def __missing__(self, file):
            if isinstance(file, Subdirectories):
                return []
            text = texts.get(file.path.removeprefix("/repository/"))
            return None if text is None else FileContent(text.encode())

    return RepositoryFiles("/repository", ["/repository"], Facts(Answers()))


def releases_in(objects, files):
    """Read the releases among some objects."""
    declarations = [Declaration(body, "all.yaml", Provenance("all.yaml", "")) for body in objects]
    references = References(declarations)
    return [
        read([])
        for item in declarations
        if item.qualified_kind in DEPLOYERS and DEPLOYERS[item.qualified_kind].releases
        for read in DEPLOYERS[item.qualified_kind].releases(item, references, files)
    ]


def answered(probe, render):
    """Return the result of a probe, given a function that stands in for Helm."""
    output = None
    try:
        while True:
            request = probe.send(output)
            output = render(request.values if isinstance(request, Afresh) else request)
    except StopIteration as end:
        return end.value
