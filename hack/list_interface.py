"""Write the public interface to a file, one item per line. Run it with `make interface`."""

import inspect
import json
import re
import sys
from collections.abc import Iterator
from enum import Enum
from pathlib import Path
from typing import Any

import attrs
import click

from hack.public_api import exports, public_constructor, public_members, stable_signature
from memqos import core
from memqos.adapters.package_data import code_texts
from memqos.reporting.rules.catalog import RULES
from memqos_cli.main import COMMANDS, cli
from memqos_cli.options.plugin import PLUGIN_OPTIONS
from memqos_cli.plugin import status


ROOT = Path(__file__).parents[1]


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
    for path in ROOT.glob("memqos/reporting/schemas/*.json"):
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
    """List the public names, with their signatures and public members."""
    yield from (f"python memqos.core.{name} = memqos.{name}" for name in core.__all__)
    for name, value in exports().items():
        if inspect.isclass(value):
            yield from (f"python {name}{item}" for item in _members(value))
        elif inspect.isfunction(value):
            yield f"python {name}{_signature(value)}"
        else:
            yield f"python {name}"


def _members(cls: type) -> Iterator[str]:
    yield str(public_constructor(cls) or "")
    if issubclass(cls, Enum):
        yield from (f".{item.name} = {item.value!r}" for item in cls)
    fields = attrs.fields_dict(cls) if attrs.has(cls) else {}
    for name in public_members(cls):
        value = getattr(cls, name, None)  # Only the instances of an exception have its attributes.
        if name in fields:
            yield f".{name}: {fields[name].type}"
        elif isinstance(value, property):
            yield f".{name}: {value.fget.__annotations__['return']}"
        elif callable(value):
            yield f".{name}{_signature(value)}"
        else:
            yield f".{name}"


def _signature(function: Any) -> str:
    """Format a signature in the same way on each Python version."""
    signature = stable_signature(function)
    return re.sub(r"(?:(?<=: )|(?<=-> ))'([^']*)'", r"\1", str(signature))


def listing() -> str:
    """Return the sorted listing."""
    lines = {*commands(), *codes(), *metrics(), *schemas(), *library()}
    return "".join(f"{line}\n" for line in sorted(lines))


if __name__ == "__main__":
    Path(sys.argv[1]).write_text(listing(), encoding="utf-8")
