"""Read the ``helmCharts`` of a kustomization as releases.

Source: ``HelmChartInflationGenerator`` in sigs.k8s.io/kustomize/api.
"""

from __future__ import annotations

import posixpath
from collections.abc import Iterator
from functools import partial

from memqos.formats.fields import list_at, lookup, text_at
from memqos.repository.charts.cluster_needs import stated_apis
from memqos.repository.downloads.remote_chart import RemoteChart
from memqos.repository.files.facts import RepositoryFiles
from memqos.repository.kustomizations.fields import key_in
from memqos.repository.kustomizations.model import Kustomization
from memqos.repository.releases.deployer import Deployer, ReadRelease
from memqos.repository.releases.model import (
    Declaration,
    Layer,
    Mistakes,
    Provenance,
    Release,
    ReleaseFieldError,
    ValuesFile,
    ValuesInline,
    local_chart,
)
from memqos.repository.releases.references import References


# Helm's name for a release that has none.
_DEFAULT_NAME = "release-name"


def chart_entries(
    source: Kustomization, provenance: Provenance, default_namespace: str
) -> Iterator[Declaration]:
    """Yield an object that stands for each entry in a kustomization and in its bases."""
    outermost = text_at(source.data, "namespace")
    for opened, original in source.inputs.originals.items():
        data = original.document.data
        namespace = outermost or text_at(data, "namespace") or default_namespace
        for index, entry in enumerate(original.charts):
            body = {
                "apiVersion": "kustomize.config.k8s.io/v1beta1",
                "kind": "HelmChart",
                "metadata": {
                    "name": text_at(entry, "releaseName") or text_at(entry, "name"),
                    "namespace": text_at(entry, "namespace") or namespace,
                },
                "spec": entry,
                "directory": posixpath.relpath(posixpath.dirname(opened), source.root),
                "chartHome": text_at(data, "helmGlobals", "chartHome") or "charts",
            }
            line = original.document.locate(f"$.{key_in(data, 'helmCharts')}[{index}]")
            yield Declaration(body, original.file, provenance, line)


def _releases(
    item: Declaration, _references: References, files: RepositoryFiles
) -> list[ReadRelease]:
    return [partial(_read_release, item, files)]


HELM_CHART = Deployer("HelmChart.kustomize.config.k8s.io", _releases)


def _read_release(item: Declaration, files: RepositoryFiles, _mistakes: Mistakes) -> Release:
    entry, directory = item.body.get("spec"), text_at(item.body, "directory")

    def values_file(path: object) -> ValuesFile:
        return ValuesFile(posixpath.normpath(posixpath.join(directory, str(path))))

    written = [values_file(path) for path in [text_at(entry, "valuesFile")] if path]
    inline = lookup(entry, "valuesInline")
    layers: list[Layer] = [*written]
    if inline and isinstance(inline, dict):
        strategy = text_at(entry, "valuesMerge")
        if strategy == "replace":
            layers = [inline]
        else:
            layers.append(ValuesInline(inline, has_file=bool(written), wins=strategy != "merge"))
    return Release(
        name=text_at(entry, "releaseName") or _DEFAULT_NAME,
        namespace=item.namespace or "default",
        chart=_chart(entry, posixpath.join(directory, text_at(item.body, "chartHome")), files),
        layers=(*layers, *map(values_file, list_at(entry, "additionalValuesFiles"))),
        kube_version=text_at(entry, "kubeVersion"),
        api_versions=stated_apis(list_at(entry, "apiVersions")),
    )


def _chart(entry: object, home: str, files: RepositoryFiles) -> str | RemoteChart:
    """Kustomize downloads a chart only if it is not yet where the download would put it."""
    name, version, url = (text_at(entry, key) for key in ("name", "version", "repo"))
    parent = f"{name}-{version}" if url and version else ""
    if path := local_chart(posixpath.join(home, parent, name), files):
        return path
    if not url:
        message = f"it has no repo, and {posixpath.normpath(home)} has no chart called {name}"
        raise ReleaseFieldError("repo", message)
    return RemoteChart(url.rstrip("/"), name, version or "*")
