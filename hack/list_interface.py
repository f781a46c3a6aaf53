"""Write the public interface to a file, one item per line. Run it with `make interface`."""

import inspect
import json
import re
import sys
from collections.abc import Iterator
from enum import Enum
from functools import cached_property
from importlib import import_module
from pathlib import Path
from typing import Any

import attrs
import click

from memqos.adapters.package_data import code_texts
from memqos.rules.catalog import RULES
from memqos_cli.main import COMMANDS, cli
from memqos_cli.options.plugin import PLUGIN_OPTIONS
from memqos_cli.plugin import status


ROOT = Path(__file__).parents[1]
PUBLIC_MODULES = (
    "memqos",
    "memqos.adapters",
    "memqos.advice",
    "memqos.cgroup",
    "memqos.core",
    "memqos.errors",
    "memqos.findings",
    "memqos.kubelet",
    "memqos.manifests",
    "memqos.memory_manager",
    "memqos.memory_qos",
    "memqos.oom",
)


def commands() -> Iterator[str]:
    """List the commands, with their arguments, options, choices and defaults."""
    context = click.Context(cli)
    by_name = {f"memqos {name}": cli.get_command(context, name) for name in COMMANDS}
    for name, command in {**by_name, "kubectl memqos status": status.command}.items():
        assert command is not None
        yield f"command {name}"
        for param in command.params:
            words = [*param.opts, *param.secondary_opts]
            if isinstance(param.type, click.Choice):  # The rules have their own lines.
                words.append("|".join(item for item in param.type.choices if item not in RULES))
            if param.multiple or param.nargs == -1:
                words.append("(repeatable)")
            if param.required:
                words.append("(required)")
            if param.default and isinstance(param.default, str | int | float | list | tuple):
                words.append(f"(default {param.default})")
            yield f"{param.param_type_name} {name}: {' '.join(words)}"
    yield from (f"option kubectl memqos: {name}" for name in PLUGIN_OPTIONS)


def codes() -> Iterator[str]:
    """List the rules with their severities, and the other codes that `explain` accepts."""
    yield from (f"rule {code} {rule.severity}" for code, rule in RULES.items())
    yield from (f"code {text.page} {text.code}" for text in code_texts() if not text.correction)


def metrics() -> Iterator[str]:
    """List the Prometheus metrics that the source declares."""
    for path in ROOT.glob("cli/**/*.py"):
        for kind, name in re.findall(r'\b(gauge|counter)\(\s*"(\w+)"', path.read_text("utf-8")):
            yield f"metric {name} {kind}"


def schemas() -> Iterator[str]:
    """List the constraints of each JSON Schema."""
    for path in ROOT.glob("memqos/schemas/*.json"):
        yield from _constraints(f"schema {path.stem}", json.loads(path.read_text("utf-8")))


def _constraints(path: str, schema: dict[str, Any]) -> Iterator[str]:
    own = []
    for key, value in sorted(schema.items()):
        if key in ("properties", "$defs"):
            separator = "." if key == "properties" else "#"
            for name, child in value.items():
                if isinstance(child, dict):
                    yield from _constraints(f"{path}{separator}{name}", child)
                else:
                    yield f"{path}{separator}{name} {json.dumps(child)}"
        elif key in ("allOf", "anyOf", "oneOf"):
            for index, child in enumerate(value):
                yield from _constraints(f"{path}/{key}{index}", child)
        elif isinstance(value, dict):
            yield from _constraints(f"{path}/{key}", value)
        elif key not in ("title", "description"):
            own.append(f"{key}={json.dumps(value)}")
    yield " ".join([path, *own])


def library() -> Iterator[str]:
    """List the exported names. If several modules export one, only the first has its details."""
    described: dict[int, str] = {}
    for module in map(import_module, PUBLIC_MODULES):
        for member in module.__all__:
            name, value = f"{module.__name__}.{member}", getattr(module, member)
            if not inspect.isclass(value) and not inspect.isfunction(value):
                yield f"python {name}"
            elif described.setdefault(id(value), name) != name:
                yield f"python {name} = {described[id(value)]}"
            elif inspect.isclass(value):
                yield from (f"python {name}{item}" for item in _members(value))
            else:
                yield f"python {name}{_signature(value)}"


def _members(cls: type) -> Iterator[str]:
    yield ""
    if issubclass(cls, Enum):
        yield from (f".{item.name} = {item.value!r}" for item in cls)
    if attrs.has(cls):
        fields = [field for field in attrs.fields(cls) if not field.name.startswith("_")]
        yield from (f".{field.name}: {field.type}" for field in fields)
    own_classes = [base for base in cls.__mro__ if base.__module__.startswith("memqos")]
    for name in {name for base in own_classes for name in vars(base)}:
        value = inspect.getattr_static(cls, name)
        if name.startswith("_") and name != "__init__":
            continue
        if isinstance(value, property | cached_property):
            yield f".{name}"
        elif inspect.isfunction(value) or isinstance(value, classmethod | staticmethod):
            yield f".{name}{_signature(getattr(cls, name))}"


def _signature(function: Any) -> str:
    """Format a signature in the same way on each Python version."""
    signature = inspect.signature(function)
    parameters = [  # The order of a set varies between runs.
        item.replace(default=sorted(item.default)) if isinstance(item.default, frozenset) else item
        for item in signature.parameters.values()
        if not item.name.startswith("_")
    ]
    signature = signature.replace(parameters=parameters)
    if function.__name__ == "__init__":  # The fields have the types.
        signature = inspect.Signature([item.replace(annotation=item.empty) for item in parameters])
    return re.sub(r"(?:(?<=: )|(?<=-> ))'([^']*)'", r"\1", str(signature))


def listing() -> str:
    """Return the sorted listing."""
    lines = {*commands(), *codes(), *metrics(), *schemas(), *library()}
    return "".join(f"{line}\n" for line in sorted(lines))


if __name__ == "__main__":
    Path(sys.argv[1]).write_text(listing(), encoding="utf-8")
