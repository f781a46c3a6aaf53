"""Turn an edit of a pod's resources or variables into a JSON Patch (RFC 6902)."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Any, Final

from memqos.base.subjects import Subject
from memqos.errors import InputError
from memqos.formats.api_fields import POD_SPECS
from memqos.formats.client_objects import ManifestInput, to_documents
from memqos.formats.fields import lookup
from memqos.reporting.serialize import plain


# `containers[app].resources.limits.memory`: the list, the container's name and the field. A field
# of the pod itself has only the last part.
_POD_FIELD: Final = r"(?:(\w*[cC]ontainers)\[(.+)\]\.)?(?P<field>resources(?:\.[\w-]+)*)"
# `containers[app].env[GOMEMLIMIT].value`: the same, and then the name of the variable.
_VARIABLE_FIELD: Final = r"(\w*[cC]ontainers)\[(.+)\]\.env\[(?P<variable>\w+)\]\.(?P<field>\w+)"


def patch_operations(
    target: str, fields: Mapping[str, object], pod: ManifestInput
) -> list[dict[str, Any]]:
    """Return the operations that set `fields` of `target` in `pod`. See `Edit.json_patch`."""
    objects = [item.data for item in to_documents(pod, "pod") if item.data is not None]
    if len(objects) != 1 or not isinstance(objects[0], dict):
        raise InputError("expected one object; pass only the workload that the edit is about")
    # This copy gains the blocks that earlier operations add. It expands YAML's aliases.
    patched = plain(objects[0])
    kind = str(patched.get("kind") or "Pod")
    if kind not in POD_SPECS:
        raise InputError(f"cannot patch this kind; pass one of {', '.join(POD_SPECS)}")
    # A path that starts at the root has a container's index instead of its name. It fits only
    # its own kind, because an injected sidecar shifts the indexes of a pod's template.
    prefix = ".".join(POD_SPECS[kind]) + "." if target.startswith(f"{kind}/") else ""
    operations: list[dict[str, Any]] = []
    for name, value in fields.items():
        path = name.removeprefix(prefix)
        match = re.fullmatch(_POD_FIELD, path) or re.fullmatch(_VARIABLE_FIELD, path)
        if not match or not _is_object(target):
            raise InputError(f"the edit of {name} in {target} does not apply to a {kind}")
        parent, pointer = _find_in_pod(patched, kind, match[1], match[2], by_index=path != name)
        if variable := match.groupdict().get("variable"):
            operations += _add_variable(parent, pointer, variable)
            parent, pointer = _find_variable(parent, pointer, variable)
        operations += _set_field(parent, pointer, match["field"].split("."), plain(value))
    return operations


def _is_object(target: str) -> bool:
    """Return whether a target is an object, and not a file such as ``Apps/shop/values.yaml``."""
    subject = Subject.parse(target)
    has_extension = subject.name.lower().endswith((".yaml", ".yml", ".json"))
    is_file = has_extension and subject.kind not in POD_SPECS
    return subject.is_namespaced_object and not is_file


def _find_in_pod(
    workload: dict[str, Any], kind: str, section: str | None, key: str | None, *, by_index: bool
) -> tuple[dict[str, Any], str]:
    """Return a container and its JSON Pointer, or the pod's spec if `section` is None."""
    spec = lookup(workload, *POD_SPECS[kind])
    pointer = "/" + "/".join(POD_SPECS[kind])
    if not isinstance(spec, dict) or "containers" not in spec:
        raise InputError(f"the {kind} has no {pointer}/containers")
    if section is None:
        return spec, pointer
    containers = spec.get(section)
    for index, container in enumerate(containers if isinstance(containers, list) else ()):
        if isinstance(container, dict) and key == str(
            index if by_index else container.get("name")
        ):
            return container, f"{pointer}/{section}/{index}"
    raise InputError(f"the pod spec has no {section}[{key}]")


def _add_variable(container: dict[str, Any], pointer: str, name: str) -> Iterator[dict[str, Any]]:
    """Add a variable to ``env`` unless it is there, and yield the operations that do the same."""
    if container.get("env") is None:
        container["env"] = []
        yield {"op": "add", "path": f"{pointer}/env", "value": []}
    variables = container["env"]
    if not isinstance(variables, list):
        raise InputError(f"{pointer}/env in the pod is not a list")
    if not any(lookup(item, "name") == name for item in variables):
        yield {"op": "add", "path": f"{pointer}/env/{len(variables)}", "value": {"name": name}}
        variables.append({"name": name})


def _find_variable(
    container: dict[str, Any], pointer: str, name: str
) -> tuple[dict[str, Any], str]:
    """Return the last variable of a name, which takes effect, and its JSON Pointer."""
    variables = container["env"]
    index = max(index for index, item in enumerate(variables) if lookup(item, "name") == name)
    return variables[index], f"{pointer}/env/{index}"


def _set_field(
    parent: dict[str, Any], pointer: str, keys: list[str], value: object
) -> Iterator[dict[str, Any]]:
    """Set or remove a field below `parent`, and yield the operations that do the same."""
    *blocks, name = keys
    for key in blocks:
        pointer += f"/{key}"
        if parent.get(key) is None:
            if value is None:
                return
            parent[key] = {}
            yield {"op": "add", "path": pointer, "value": {}}
        if not isinstance(parent[key], dict):
            raise InputError(f"{pointer} in the pod is not an object")
        parent = parent[key]
    if value is not None:  # An "add" operation also replaces an existing value.
        parent[name] = value
        yield {"op": "add", "path": f"{pointer}/{name}", "value": value}
    elif name in parent:
        del parent[name]
        yield {"op": "remove", "path": f"{pointer}/{name}"}
