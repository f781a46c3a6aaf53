"""Tests of the public API: its names, its types and its promises."""

import ast
import inspect
import os
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any, get_args, get_type_hints

import attrs
import pytest

import memqos
from hack.public_api import INPUTS, MEMBERS, exports, public_members
from memqos import core
from tests.support.docs.screens import PAGES, code_blocks
from tests.support.paths import ROOT


GUIDE = ROOT / "docs/library.md"
RECIPES = sorted((ROOT / "examples/recipes").glob("*.py"))
EXAMPLES = [*sorted((ROOT / "examples/library").glob("*.py")), *RECIPES]
PROGRAMS = [
    *(block for page in PAGES for block in code_blocks(page, "python")),
    *(path.read_text() for path in EXAMPLES),
]
PUBLIC = exports()
CLASSES = {value for value in PUBLIC.values() if inspect.isclass(value)}
FUNCTIONS = {value for value in PUBLIC.values() if inspect.isfunction(value)}

# Strict mode reports an unused ignore, so each line fails unless its type is rejected.
MISTAKES = """
from memqos import Candidate, NodeFacts, container_memory, parse_iomem, plan_cgroups, select_victim

parse_iomem(1)  # type: ignore[arg-type]
select_victim([]).victim.path  # type: ignore[union-attr]
NodeFacts(capacity_bytes=1.5)  # type: ignore[arg-type]
Candidate("a", "burstable")  # type: ignore[arg-type]
container_memory(qos_class="burstable")  # type: ignore[arg-type]
container_memory(qos_class="Burstable", reservation_policy="Tiered")  # type: ignore[arg-type]
plan_cgroups({}, "node-1")  # type: ignore[arg-type]
"""

# The first calls race to import the modules and to load the CEL grammar.
THREADS = """
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import memqos
from memqos import adapters

node = Path(sys.argv[1])
pods = (node / "pods.json").read_text()
config = memqos.parse_kubelet((node / "kubelet.yaml").read_text())

def call(number):
    candidates = [memqos.Candidate(str(size), "Burstable", size) for size in range(number + 2)]
    calls = [
        lambda: memqos.select_victim(candidates, memqos.OOMPolicy(ranking=f"{number}.5")),
        lambda: memqos.plan_cgroups(config, pods=pods, kubelet_version=34 + number % 5),
        lambda: adapters.audit_node(node / "before.tar.gz", config=config),
        lambda: adapters.validate_node(node / "rebooted"),
        lambda: adapters.select_node_victim(node / "before.tar.gz"),
    ]
    result = calls[number % len(calls)]()
    return result.to_dict() if hasattr(result, "to_dict") else result

sys.setswitchinterval(1e-4)
with ThreadPoolExecutor(10) as pool:
    results = list(pool.map(call, range(10)))
assert results == list(map(call, range(10)))
"""


def run_python(directory: Path, *arguments: str) -> str:
    """Run Python outside the repository, with memqos importable as an installed package."""
    environment = {**os.environ, "PYTHONPATH": str(Path(memqos.__file__).parents[1])}
    process = subprocess.run(
        [sys.executable, *arguments],
        cwd=directory,
        env=environment,
        capture_output=True,
        text=True,
        check=False,
    )
    assert process.returncode == 0, process.stdout + process.stderr
    return process.stdout


def types_in(annotation: Any) -> Iterator[Any]:
    """Yield a type and its type arguments, recursively."""
    if isinstance(annotation, list):  # the parameters of a Callable
        arguments = annotation
    else:
        yield annotation
        arguments = list(get_args(annotation))
    for argument in arguments:
        yield from types_in(argument)


def test_guide_or_one_of_its_recipes_shows_every_public_function() -> None:
    linked = [path.read_text() for path in RECIPES if f"/{path.name})" in GUIDE.read_text()]
    called = set(re.findall(r"(\w+)\(", "".join([*code_blocks(GUIDE, "python"), *linked])))

    assert {function.__name__ for function in FUNCTIONS} - called == set()


@pytest.mark.parametrize("name", ["machine", "proposed_version", 'evidence["certain"]'])
def test_guide_mentions_what_its_examples_leave_out(name: str) -> None:
    assert f"`{name}`" in GUIDE.read_text()


def test_api_page_shows_the_parameters_and_defaults_of_every_function() -> None:
    shown = dict(re.findall(r"(\w+)\(([^`]*)\)`", (ROOT / "docs/api.md").read_text()))

    assert shown["compare_drift"] == "recorded, current, *, tolerance_bytes=None"
    assert shown["json_patch"] == "pod"
    assert shown["validate_checkpoint"] == "inputs, *, first_start=False"
    assert shown["OOMPolicy"] == "*, trigger=None, ranking=None, strict=True"
    assert "feature_gates={}," in shown["ValidationInput"]
    assert "names=['cgroup.events', 'cpuset.mems', 'memory.current'," in shown["read_cgroups"]
    assert {function.__name__ for function in FUNCTIONS} <= shown.keys()


def test_api_page_shows_the_members_of_an_enum_in_their_order() -> None:
    members = "Members: `INFO='info'`, `WARNING='warning'`, `ERROR='error'`"

    assert members in (ROOT / "docs/api.md").read_text()


def test_every_type_in_a_public_signature_is_public() -> None:
    hints = (hint for function in FUNCTIONS for hint in get_type_hints(function).values())
    classes = {item for hint in hints for item in types_in(hint) if inspect.isclass(item)}

    own = {item for item in classes if item.__module__.startswith("memqos")}
    assert own - set(PUBLIC.values()) == set()


def member_hints(cls: type) -> Iterator[tuple[str, Any]]:
    """Yield the annotations of a class's public fields, properties and methods, by name."""
    fields = get_type_hints(cls)
    if issubclass(cls, Exception):
        fields = get_type_hints(cls.__init__)
    for name in public_members(cls):
        if name in fields:
            yield name, fields[name]
        else:
            member = getattr(cls, name)
            function = member.fget if isinstance(member, property) else member
            yield from ((name, hint) for hint in get_type_hints(function).values())


def test_every_listed_class_is_exported() -> None:
    assert {*INPUTS, *MEMBERS} - {cls.__name__ for cls in CLASSES} == set()


def test_every_name_and_member_of_the_core_is_public() -> None:
    for name in core.__all__:
        value = getattr(core, name)
        assert PUBLIC[f"memqos.{name}"] is value
        if inspect.isclass(value):
            members = {item for item in vars(value) if not item.startswith("_")}
            assert members <= {*public_members(value), *getattr(value, "__members__", ())}


def test_every_public_member_exists_and_has_a_public_type() -> None:
    unexported = {
        f"{cls.__name__}.{name}: {item.__name__}"
        for cls in CLASSES
        for name, hint in member_hints(cls)
        for item in types_in(hint)
        if inspect.isclass(item) and item.__module__.startswith("memqos") and item not in CLASSES
    }

    assert unexported == set()


def test_guides_and_examples_import_only_public_names() -> None:
    imported = {
        f"{node.module}.{alias.name}"
        for source in PROGRAMS
        for node in ast.walk(ast.parse(source))
        if isinstance(node, ast.ImportFrom) and str(node.module).startswith("memqos")
        for alias in node.names
    }

    assert imported - PUBLIC.keys() == set()


def test_guides_and_examples_use_only_public_members() -> None:
    """This compares only names, so it misses a member that is public in another class."""
    nodes = (node for source in PROGRAMS for node in ast.walk(ast.parse(source)))
    used = {node.attr for node in nodes if isinstance(node, ast.Attribute)}
    members = {name for cls in CLASSES if attrs.has(cls) for name in vars(cls)}
    public = {name for cls in CLASSES for name in public_members(cls)}

    assert (used & members) - public == set()


def test_programs_outside_the_repository_pass_strict_mypy(tmp_path: Path) -> None:
    for number, source in enumerate([MISTAKES, *PROGRAMS]):
        if "from kubernetes" not in source:  # The client is slow to check; see tests/cluster.
            (tmp_path / f"program_{number}.py").write_text(source)

    output = run_python(tmp_path, "-m", "mypy", "--strict", "--cache-dir", os.devnull, ".")

    assert output.startswith("Success")


def test_concurrent_calls_give_the_same_results_as_sequential_ones(tmp_path: Path) -> None:
    run_python(tmp_path, "-c", THREADS, str(ROOT / "examples/worker-1"))


def test_import_loads_no_subsystem_or_dependency(tmp_path: Path) -> None:
    modules = run_python(tmp_path, "-c", "import sys, memqos; print(*sys.modules)").split()
    own_modules = {name for name in modules if name.startswith("memqos.")}
    assert own_modules == {"memqos.base", "memqos.base._util", "memqos.errors"}
    assert {"attrs", "celpy", "click", "yaml"}.isdisjoint(modules)


@pytest.mark.parametrize(
    ("call", "limit"),
    [
        ("parse_iomem('01000000-03bfffff : Kernel code')", 10),
        ("compare_drift({0: 1}, {0: 2})", 11),
        ("container_memory(qos_class='Burstable', limit_bytes=4096)", 11),
        ("evaluate_trigger({'d_qos_memory_full_total': {}, 'qos_memory_full_avg10': {}})", 25),
        ("select_victim([memqos.Candidate('web', 'Burstable', 1)])", 25),
    ],
)
def test_core_function_loads_few_modules(tmp_path: Path, call: str, limit: int) -> None:
    code = f"import sys, memqos; memqos.{call}; print(*sys.modules)"
    modules = run_python(tmp_path, "-c", code).split()
    assert len([name for name in modules if name.partition(".")[0] == "memqos"]) <= limit
    for package in ("formats", "kubelet", "manifests", "reporting"):
        assert f"memqos.{package}" not in modules
