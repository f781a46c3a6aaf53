"""Tests that no edit in a regression case lowers the sizes of a newer pod, by any route."""

import copy
import json
import re
from collections.abc import Iterator
from itertools import pairwise
from pathlib import Path
from typing import Any, NamedTuple

from memqos.base.quantity import NANO, parse_exact_quantity
from memqos.manifests.pods.owners import workload_name
from tests.support.commands.case_objects import as_list, objects_in
from tests.support.commands.cases import case_directories, load_case
from tests.support.commands.program import memqos


# Matches "web-5d8f7c9b6d-x2x7k".
DEPLOYMENT_POD = re.compile(r"(.+)-[b-df-hj-np-tv-xz24-9]{6,10}-[b-df-hj-np-tv-xz24-9]{5}")
# Matches "containers[app].resources.limits.memory".
SIZE_FIELD = re.compile(r"(\w+)\[(.+)\]\.resources\.(requests|limits)\.memory")
type Route = tuple[str | Path, ...]


class EditedField(NamedTuple):
    """A request or limit in a pod."""

    namespace: str
    pod: str
    container_list: str
    container: str
    section: str


def routes() -> Iterator[tuple[Route, Path]]:
    """Yield each file of a case that may have pods, with each command that can end with it."""
    for directory in case_directories():
        for step in load_case(directory).steps:
            if step.run[0] not in ("doctor", "explain-oom"):
                continue
            paths = {word: directory / name for word, name in pairwise(step.run)}
            after = {word: path for word, path in paths.items() if path.exists()}
            log, pods = after.get("--kernel-log") or after.get("explain-oom"), after.get("-f")
            root = after.get("--root") or after.get("doctor")
            if file := pods or log:
                yield ("explain-oom",), file
            if pods and log:
                yield ("explain-oom", log, "-f"), pods
            if pods and root:
                yield ("doctor", root, *(("--kernel-log", log) if log else ()), "-f"), pods


def size_of(quantity: object) -> int:
    return parse_exact_quantity(str(quantity)).nanos // NANO


def advised_sizes(route: Route, objects: list[Any]) -> dict[EditedField, int]:
    report = json.loads(memqos(*route, "-", "-o", "json", stdin=as_list(objects)).out)
    sizes = {}
    for finding in report["findings"]:
        for path, quantity in (finding["advice"]["fields"] or {}).items():
            if finding["pod"] and (match := SIZE_FIELD.fullmatch(path)):
                field = EditedField(*finding["pod"].split("/")[-2:], *match.groups())
                sizes[field] = size_of(quantity)
    return sizes


def owned_by(replica_set: str) -> dict[str, Any]:
    return {"ownerReferences": [{"kind": "ReplicaSet", "name": replica_set, "controller": True}]}


def after_rollout(objects: list[Any], field: EditedField, advised: int) -> Iterator[list[Any]]:
    """Yield lists that also have a newer and larger pod, with and without the victim."""
    victim = next((item for item in objects if item["metadata"].get("name") == field.pod), None)
    spec = (
        copy.deepcopy(victim["spec"])
        if victim
        else {field.container_list: [{"name": field.container}]}
    )
    container: Any = next(
        item for item in spec[field.container_list] if item["name"] == field.container
    )
    if advised <= size_of(container.get("resources", {}).get(field.section, {}).get("memory", 0)):
        return  # This advice lowers a size on purpose.
    if "kubernetes.io/config.mirror" in str(victim):
        return  # A static pod has no rollout.

    spec.pop("resources", None)
    container["resources"] = {
        "requests": {"memory": str(2 * advised)},
        "limits": {"memory": str(3 * advised)},
    }
    generated = DEPLOYMENT_POD.fullmatch(field.pod)
    # An Event has no owner, so memqos takes db-0 for a pod of the workload db.
    deployment = generated[1] if generated else workload_name(field.pod)
    metadata = {
        "namespace": field.namespace,
        "name": f"{deployment}-zzzzzzzzz-zzzzz",
        "uid": "ffffffff-ffff-4fff-8fff-ffffffffffff",
        "creationTimestamp": "2099-01-01T00:00:00Z",
        **owned_by(f"{deployment}-zzzzzzzzz"),
    }
    larger = {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": metadata,
        "spec": spec,
        "status": {"phase": "Running"},
    }
    others = [item for item in objects if item is not victim]
    if generated:  # Only such a name ties a deleted pod to its Deployment.
        yield [*others, larger]
    if victim:
        adopted = victim | {"metadata": victim["metadata"] | owned_by(f"{deployment}-bbbbbbbbb")}
        yield [*others, adopted, larger]


def test_no_edit_undoes_a_rollout_to_larger_sizes_than_advised() -> None:
    compared = set()
    for route, file in dict.fromkeys(routes()):
        objects = objects_in(file) if file.is_file() else []
        if not objects:
            continue
        for field, advised in advised_sizes(route, objects).items():
            for changed in after_rollout(objects, field, advised):
                assert field not in advised_sizes(route, changed), (route, file)
                compared.add((route[0], field.section))
    assert len(compared) == 4  # Both commands have edited requests and limits.
