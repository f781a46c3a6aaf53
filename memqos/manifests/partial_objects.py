"""Read the sizes in an object of which only some fields are known.

Such a *partial object* is what the patches of a repository state about an object of a remote base.
Its sizes can be wrong whatever else it has. Nothing else can be judged, so it is never admitted
or planned: a container without a limit can have one in the base.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import Any

from attrs import evolve, frozen

from memqos.errors import InputError
from memqos.formats.api_fields import POD_SPECS, FieldValidation
from memqos.formats.documents import Document
from memqos.formats.fields import list_at, lookup, text_at
from memqos.manifests.config_maps import ConfigMaps, ConfigMapUser
from memqos.manifests.definitions import Environments
from memqos.manifests.documents.kinds import is_supported
from memqos.manifests.documents.names import is_object_name
from memqos.manifests.documents.objects import APIObject, iterate_containers
from memqos.manifests.object_amounts import find_blocks
from memqos.manifests.pods.pod import NO_RESOURCES, Container, ContainerRole, Pod, Resources
from memqos.manifests.pods.spec import parse_amounts, resource_errors
from memqos.manifests.pods.volumes import SmallVolume, VolumeSizeError, small_volumes
from memqos.manifests.pods.workload import Workload, ignore_annotations, option_path
from memqos.manifests.runtimes.sizes import read_runtime_settings
from memqos.manifests.unknown_input import UnknownFields
from memqos.reporting.findings import Location


@frozen(eq=False)
class PartialObject:
    """The known sizes of an object.

    Attributes:
        workload: Those sizes, even if the object has no pod. Its name is empty if its patches
            select several objects. A container without a name is called such as ``containers[0]``.
        locations: Where a patch states each field, by its JSON path. ``$`` is among them.
        size_paths: The JSON path of each size of a runtime or a volume, by its container and text.
        checks_spelling: Whether unknown fields are reported.
    """

    workload: Workload
    locations: Mapping[str, Location]
    size_paths: Mapping[tuple[str | None, str], str]
    checks_spelling: bool

    @property
    def comparable(self) -> object:
        """What its findings can rest on besides its blocks, without the name of its target."""
        errors = (*self.workload.other_errors, *self.workload.unknown_fields)
        return evolve(self.workload.pod, definition=None), list(map(str, errors))


def read_partial_object(
    document: Document,
    source: str,
    locations: Mapping[str, Location],
    config_maps: ConfigMaps,
    *,
    checks_spelling: bool,
) -> PartialObject:
    """Read a document that has only the known fields. `source` is the name of its target."""
    body = document.data
    group = text_at(body, "apiVersion").rpartition("/")[0] or None
    item = APIObject(text_at(body, "kind"), group, body, "$")
    spec_keys = _pod_spec_keys(item)
    spec, spec_path = lookup(body, *spec_keys), ".".join(("$", *spec_keys))

    namespace = text_at(body, "metadata", "namespace") or "default"
    user = ConfigMapUser(namespace, source, Environments())

    containers = []
    size_paths: dict[tuple[str | None, str], str] = {}
    errors: list[InputError] = []
    for path, written in iterate_containers(body):
        container = config_maps.with_sizes(_container(written, path), written, user)
        containers.append(container)
        errors += resource_errors(written.get("resources"), f"{path}.resources")
        for size in container.runtime_sizes:
            size_paths[container.name, size.text] = f"{path}.{option_path(written, size.text)}"
    volumes = []
    try:
        for volume in _small_volumes(spec, spec_path):
            volumes.append(volume)
            path = f"{spec_path}.volumes[{volume.index_in_pod}].emptyDir.sizeLimit"
            size_paths[None, volume.text] = path
    except VolumeSizeError as error:
        errors.append(error)

    pod = Pod(
        kind=item.kind if is_supported(item.kind, group) else item.qualified_kind,
        namespace=namespace,
        name=text_at(body, "metadata", "name") if item.kind else "",
        definition=source,
        containers=tuple(containers),
        limits=_limits(spec, spec_path),
        small_volumes=tuple(volumes),
        ignore=ignore_annotations(body, lookup(body, *spec_keys[:-1])),
    )
    workload = Workload(
        pod=pod,
        replicas=0,
        source=source,
        document=document.number,
        line=document.line,
        other_errors=tuple(errors),
        unknown_fields=_unknown_fields(item, document) if checks_spelling else (),
        container_names={path: text_at(each, "name") for path, each in iterate_containers(body)},
        amounts=find_blocks(item, source, document, is_rendered=True),
    )
    return PartialObject(workload, locations, size_paths, checks_spelling)


def _pod_spec_keys(item: APIObject) -> tuple[str, ...]:
    return POD_SPECS.get(item.kind, POD_SPECS["Deployment"])


def _container(written: Mapping[str, Any], path: str) -> Container:
    name = text_at(written, "name")
    return Container(
        name=name if is_object_name(name) else path.rpartition(".")[2],
        role=ContainerRole.INIT if ".initContainers[" in path else ContainerRole.APP,
        limits=_limits(written, path),
        runtime_sizes=read_runtime_settings(written).sizes,
    )


def _limits(owner: object, path: str) -> Resources:
    with suppress(InputError):  # The check of its block reports an invalid quantity.
        return parse_amounts(lookup(owner, "resources", "limits"), path)
    return NO_RESOURCES


def _small_volumes(spec: object, path: str) -> Iterator[SmallVolume]:
    """Yield the small volumes. One whose name is unknown is called by its index."""
    named = []
    for index, volume in enumerate(list_at(spec, "volumes")):
        name = text_at(volume, "name")
        empty_dir = lookup(volume, "emptyDir")
        named.append({"name": name if is_object_name(name) else str(index), "emptyDir": empty_dir})
    return small_volumes(named, f"{path}.volumes")


def _unknown_fields(item: APIObject, document: Document) -> tuple[InputError, ...]:
    """Return the unknown fields that concern resources. Even strict validation ignores others."""
    if not is_supported(item.kind, item.group):
        return ()
    return UnknownFields(FieldValidation.WARN).check(item, "", document)
