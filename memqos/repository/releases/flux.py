"""Read a Flux HelmRelease, with the sources that it refers to.

Source: ``GetReleaseName`` and ``ShortenName`` in helm-controller, and the chart builders of
source-controller.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from hashlib import sha256

from memqos.errors import InputError
from memqos.formats.fields import list_at, lookup, text_at
from memqos.manifests.documents.kinds import DATA_KINDS
from memqos.manifests.gitops import HELM_RELEASE
from memqos.repository.downloads.remote_chart import RemoteChart
from memqos.repository.files.facts import Facts, RepositoryFiles
from memqos.repository.kustomizations.edits import Edits, inline_patches
from memqos.repository.releases.deployer import Deployer, ReadRelease, failing
from memqos.repository.releases.flux_values import (
    find_holder,
    gets_variables,
    referenced_text,
    value_layers,
)
from memqos.repository.releases.model import (
    Declaration,
    Mistakes,
    OutOfScopeError,
    Release,
    ValuesFile,
    local_chart,
    undefined_variable,
)
from memqos.repository.releases.placeholders import (
    namespace_without_variables,
    variables_in_sizes,
    without_variables,
)
from memqos.repository.releases.references import References
from memqos.repository.releases.value_fields import (
    FLUX_BETA_FIELDS,
    FLUX_FIELDS,
    misplaced_values,
)
from memqos.repository.releases.variables import disables_substitution


_MAX_NAME_LENGTH = 53
_HASH_LENGTH = 12


def _releases(
    item: Declaration, references: References, files: RepositoryFiles
) -> list[ReadRelease]:
    # The release is still rendered, because its other pods do not depend on such a variable.
    undefined = map(failing, _undefined_sizes(item, references, files.facts))
    return [*undefined, partial(_read_release, item, references, files)]


RELEASE = Deployer(
    HELM_RELEASE,
    _releases,
    referenced_kinds=(
        *DATA_KINDS,
        "HelmChart.source.toolkit.fluxcd.io",
        "HelmRepository.source.toolkit.fluxcd.io",
        "OCIRepository.source.toolkit.fluxcd.io",
    ),
)


def _read_release(
    item: Declaration, references: References, files: RepositoryFiles, mistakes: Mistakes
) -> Release:
    """Return what a HelmRelease declares. The values that Flux would not find are `mistakes`.

    Raises:
        OutOfScopeError: Its chart is neither in the repository nor in a chart repository.
    """
    spec = item.body.get("spec")
    is_beta = "beta" in text_at(item.body, "apiVersion")
    mistakes += misplaced_values(item.body, FLUX_BETA_FIELDS if is_beta else FLUX_FIELDS)
    referrer, template = _chart_template(item, references)
    # Such a template describes the source itself, instead of referring to one.
    is_source = text_at(spec, "chart", "kind") == "OCIRepository"
    chart = _oci_chart(template) if is_source else _chart(template, referrer, references, files)
    if isinstance(chart, RemoteChart) and any("${" in part for part in chart):
        raise OutOfScopeError("a variable selects the chart")
    values_files = [
        ValuesFile(
            str(path).lstrip("/"),
            is_in_remote_chart=isinstance(chart, RemoteChart),
            is_optional=lookup(template, "ignoreMissingValuesFiles") is True,
        )
        for path in (text_at(template, "valuesFile"), *list_at(template, "valuesFiles"))
        if path
    ]
    target_namespace = text_at(spec, "targetNamespace")
    name = text_at(spec, "releaseName") or "-".join(filter(None, (target_namespace, item.name)))
    holders = [
        find_holder(entry, item, references, files.facts, mistakes)
        for entry in list_at(spec, "valuesFrom")
    ]
    return Release(
        name=_shorten(without_variables(name)),
        namespace=namespace_without_variables(target_namespace or item.namespace) or "default",
        chart=chart,
        layers=(*values_files, *value_layers(item, holders)),
        replaces_defaults=bool(values_files),
        holders=tuple(filter(None, holders)),
        lacks_values=None in holders,
        follows_lock=True,
        edits=Edits.of(patches=without_variables(_post_renderer_patches(spec))),
    )


def _post_renderer_patches(spec: object) -> list[object]:
    settings = (lookup(entry, "kustomize") for entry in list_at(spec, "postRenderers"))
    return [patch for item in settings for patch in inline_patches(item)]


def _undefined_sizes(
    item: Declaration, references: References, facts: Facts
) -> Iterator[InputError]:
    """Yield an error for each variable that gets no value, and is in a size of its values."""
    spec = item.body.get("spec")
    owners = []
    if not disables_substitution(item.body):
        owners.append((item, [lookup(spec, "values"), _post_renderer_patches(spec)]))
    for entry in list_at(spec, "valuesFrom"):
        with suppress(OutOfScopeError):
            holder = find_holder(entry, item, references, facts, [])
            if holder and gets_variables(entry, holder):
                key = text_at(entry, "targetPath").rpartition(".")[2]
                owners.append((holder, [{key: referenced_text(entry, holder)}]))
    for owner, values in owners:
        if variables := owner.provenance.route.variables:
            for name in sorted(filter(variables.leaves_undefined, variables_in_sizes(values))):
                yield undefined_variable(name, variables)


def _chart_template(item: Declaration, references: References) -> tuple[Declaration, object]:
    """Return the chart's name, version and source, after the object that states them."""
    reference = lookup(item.body, "spec", "chartRef")
    if reference is None:
        return item, lookup(item.body, "spec", "chart", "spec")
    if text_at(reference, "kind") == "HelmChart":
        helm_chart = _require(reference, item, references)
        return helm_chart, helm_chart.body.get("spec")
    return item, {"sourceRef": reference}


def _chart(
    template: object, referrer: Declaration, references: References, files: RepositoryFiles
) -> str | RemoteChart:
    name, reference = text_at(template, "chart"), lookup(template, "sourceRef")
    kind = text_at(reference, "kind")
    if kind == "GitRepository":
        if path := local_chart(name, files):
            return path
        raise OutOfScopeError("the Git path has no chart in this repository")
    if kind not in ("HelmRepository", "OCIRepository"):
        raise OutOfScopeError("no Helm repository, OCI registry or Git repository is named")

    source = _require(reference, referrer, references).body.get("spec")
    if kind == "OCIRepository":
        return _oci_chart(source)
    return RemoteChart(_url(source), name, text_at(template, "version") or "*")


def _oci_chart(source: object) -> RemoteChart:
    versions = (text_at(source, "ref", key) for key in ("digest", "semver", "tag"))
    return RemoteChart.from_oci_url(_url(source), next(filter(None, versions), "latest"))


def _url(source: object) -> str:
    return text_at(source, "url").rstrip("/")


def _require(reference: object, referrer: Declaration, references: References) -> Declaration:
    if found := references.find(reference, referrer):
        return found
    raise OutOfScopeError("the chart's source is not among the manifests")


def _shorten(name: str) -> str:
    if len(name) <= _MAX_NAME_LENGTH:
        return name
    digest = sha256(name.encode("utf-8", "replace")).hexdigest()[:_HASH_LENGTH]
    return f"{name[: _MAX_NAME_LENGTH - _HASH_LENGTH - 1]}-{digest}"
