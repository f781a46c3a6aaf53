"""Read what patches state about the objects that a build lacks, as its deployer would get them."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from attrs import evolve

from memqos.formats.api_fields import FieldValidation
from memqos.formats.documents import Document
from memqos.manifests.config_maps import ConfigMaps
from memqos.manifests.partial_objects import PartialObject, read_partial_object
from memqos.reporting.findings import Location
from memqos.repository.files.errors import Cause
from memqos.repository.kustomizations.known_fields import PatchLine
from memqos.repository.kustomizations.patched_objects import (
    OF_DEPLOYER,
    PatchedObject,
    PatchedObjects,
)
from memqos.repository.outcomes.unknown_values import DeployedObject, Parse, deployed_objects
from memqos.repository.problems import Identity, Problem
from memqos.repository.releases.variables import SubstitutedSize
from memqos.repository.search.inventory import Inventory
from memqos.repository.targets import Target


class MissingObjects(NamedTuple):
    """The partial objects of a target. See `Outcome` for the other fields."""

    objects: list[PartialObject]
    problems: list[Problem]
    sizes: list[SubstitutedSize]
    uncertain_files: set[str]


def read_missing_objects(
    target: Target,
    patched: PatchedObjects,
    parse: Parse,
    config_maps: ConfigMaps,
    inventory: Inventory,
) -> MissingObjects:
    """Substitute the variables in some objects, and read their sizes."""
    uncertain = (_locate(PatchLine(patch, 0), target) for patch in patched.uncertain_patches)
    result = MissingObjects([], [], [], {inventory.paths.real(item.file) for item in uncertain})
    checks_spelling = inventory.options.read.validate is not FieldValidation.IGNORE
    for item in patched.objects:
        locations = {}
        for path, line in item.lines.items():
            location = _locate(line, target)
            locations[path] = Location(inventory.name_of(location.file), location.line)
        if any(map(inventory.is_left_out, {location.file for location in locations.values()})):
            continue
        for deployed in _as_deployed(item, locations["$"].file, target, parse):
            result.sizes.extend(deployed.sizes)
            result.problems.extend(_undefined_variables(deployed, item, target))
            if document := deployed.checked:
                partial = read_partial_object(
                    document, target.name, locations, config_maps, checks_spelling=checks_spelling
                )
                result.objects.append(partial)
    return result


def _as_deployed(
    item: PatchedObject, file: str, target: Target, parse: Parse
) -> Iterator[DeployedObject]:
    from memqos.formats.goyaml import encode  # noqa: PLC0415 - slow to import

    def parse_patched(text: bytes) -> Iterator[Document]:
        return (evolve(document, template=file) for document in parse(text))

    # Flux substitutes in the text that Kustomize prints, so a value can bring its own quotes.
    return deployed_objects(target, encode(item.data), None, parse_patched)


def _undefined_variables(
    deployed: DeployedObject, item: PatchedObject, target: Target
) -> Iterator[Problem]:
    """Yield the only problem that counts. The object is scope, and so is what it leaves open."""
    for problem in deployed.problems:
        if problem.cause is Cause.UNDEFINED_VARIABLE and target.deployment:
            has_name = item.data["kind"] and item.data["metadata"]["name"]
            deployer = Identity.of_object(target.deployment.deployer)
            yield problem if has_name else problem._replace(subject=deployer)


def _locate(written: PatchLine, target: Target) -> Location:
    """Return the line in its file. Several deployers can share a build, and each has its own."""
    patch, line = written
    if patch.location != OF_DEPLOYER or target.deployment is None:
        return patch.locate(line)
    for own in target.deployer_patches:
        if own.text == patch.text:
            return own.locate(line)
    deployer = target.deployment.deployer
    return Location(deployer.file, deployer.line)
