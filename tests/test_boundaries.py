"""Check the purity and import rules that import-linter cannot express."""

import ast
import json
import re
import subprocess
import sys
import tomllib
from pathlib import Path
from typing import Any

import pytest

from tests.support.docs.snippets import snippet


ROOT = Path(__file__).parents[1]
LIBRARY = ROOT / "memqos"
NODE = str(ROOT / "examples/kep-6232")
CGROUPS = str(ROOT / "tests/data/inputs/oom/tree-below-container-slice")

# Only these perform I/O.
IMPURE = ("memqos.adapters",)

FORBIDDEN_NAMES = frozenset(
    {"__import__", "breakpoint", "compile", "eval", "exec", "input", "open", "print"}
)


def module_name(path: Path) -> str:
    """Return the dotted name of a source file below the repository root."""
    parts = path.relative_to(ROOT).with_suffix("").parts
    return ".".join(parts[:-1] if parts[-1] == "__init__" else parts)


def pure_files() -> list[Path]:
    """List the source files of the library, without its adapters."""
    return [
        path
        for path in sorted(LIBRARY.rglob("*.py"))
        if not f"{module_name(path)}.".startswith(tuple(f"{name}." for name in IMPURE))
    ]


def violations(source: str) -> list[str]:
    """List the impure constructs in a module, as `line: description`."""
    problems = []
    for node in ast.walk(ast.parse(source)):
        match node:
            case ast.Call(func=ast.Name(id=name)) if name in FORBIDDEN_NAMES:
                problems.append(f"{node.lineno}: calls {name}")
            case ast.arguments():
                problems += [
                    f"{default.lineno}: {default.id} as a default argument"
                    for default in [*node.defaults, *node.kw_defaults]
                    if isinstance(default, ast.Name) and default.id in FORBIDDEN_NAMES
                ]
            case ast.Global():
                problems.append(f"{node.lineno}: global {', '.join(node.names)}")
            case _:
                pass
    return problems


@pytest.mark.parametrize("path", pure_files(), ids=module_name)
def test_pure_module_has_no_io_eval_or_global_state(path: Path) -> None:
    assert violations(path.read_text(encoding="utf-8")) == []


@pytest.mark.parametrize(
    ("source", "expected"),
    [
        ("open('x')", ["1: calls open"]),
        ("def f():\n    print(1)", ["2: calls print"]),
        ("def f(opener=open): ...", ["1: open as a default argument"]),
        ("def f(*, ask=input): ...", ["1: input as a default argument"]),
        ("f = lambda run=eval: run", ["1: eval as a default argument"]),
        ("def f():\n    global x, y\n    x = y = 1", ["2: global x, y"]),
        ("text.open()\nopened = 1", []),
    ],
)
def test_purity_check_detects_forbidden_construct(source: str, expected: list[str]) -> None:
    assert violations(source) == expected


# --- the import contracts name every module ----------------------------------------------------


def contracts() -> dict[str, dict[str, Any]]:
    """Return the contracts of pyproject.toml by id."""
    project = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))
    return {contract["id"]: contract for contract in project["tool"]["importlinter"]["contracts"]}


def library_children() -> set[str]:
    """Return the modules and packages directly below memqos."""
    names = {path.stem for path in LIBRARY.glob("*.py")} | {
        path.parent.name for path in LIBRARY.glob("*/__init__.py")
    }
    return {f"memqos.{name}" for name in names - {"__init__"}}


def test_every_module_has_a_layer() -> None:
    layered = {
        name.strip("() ")
        for layer in contracts()["layers"]["layers"]
        for name in layer.replace(":", "|").split("|")
    }

    assert library_children() - layered == set()


def test_diagram_shows_the_layers_in_the_enforced_order() -> None:
    diagram = snippet("docs/architecture.md", "models of the inputs")
    levels = {
        name: level
        for level, layer in enumerate(contracts()["layers"]["layers"])
        for name in re.findall(r"memqos\.(\w+)", layer)
    }

    rows = [line.partition("  ")[0] for line in diagram.splitlines()[1:] if line[0].isalpha()]
    shown = [levels[name] for row in rows for name in re.findall(r"\w+", row)]

    assert levels["core"] in shown
    assert shown == sorted(shown)


def test_purity_contract_covers_everything_except_adapters() -> None:
    assert set(contracts()["pure"]["source_modules"]) == library_children() - set(IMPURE)


# --- subsystems are independent -----------------------------------------------------------------

SUBSYSTEMS = ("memory_manager", "memory_qos", "oom")

# Block one subsystem, then import the unit tests of the others.
BLOCK_SUBSYSTEM_SCRIPT = """
import sys
from importlib import import_module
from pathlib import Path

removed, root = sys.argv[1:]
sys.modules[f"memqos.{removed}"] = None
sys.path[:0] = [root]
for subsystem in sorted(set(SUBSYSTEMS) - {removed}):
    for path in sorted(Path(root, "tests/unit", subsystem).rglob("test_*.py")):
        import_module(".".join(path.relative_to(root).with_suffix("").parts))
"""


@pytest.mark.sweep
@pytest.mark.parametrize("removed", SUBSYSTEMS)
def test_unit_tests_import_without_the_other_subsystem(removed: str) -> None:
    program = BLOCK_SUBSYSTEM_SCRIPT.replace("SUBSYSTEMS", repr(SUBSYSTEMS))
    subprocess.run([sys.executable, "-P", "-c", program, removed, ROOT], check=True, timeout=60)


# --- what an import costs ----------------------------------------------------------------------


def loaded_by(program: str) -> set[str]:
    """Run a program in a fresh interpreter and return the top-level modules it loaded."""
    report = (
        "import atexit, json, sys\n"
        "atexit.register(lambda: json.dump(sorted(sys.modules), sys.stderr))\n"
    )
    result = subprocess.run(
        [sys.executable, "-P", "-c", report + program],
        capture_output=True,
        text=True,
        check=True,
        timeout=60,
    )
    return {name.partition(".")[0] for name in json.loads(result.stderr)}


def test_importing_the_library_loads_no_heavy_dependency() -> None:
    heavy = {"celpy", "click", "jsonschema", "memqos_cli", "yaml"}

    assert loaded_by("import memqos") & heavy == set()


@pytest.mark.parametrize(
    ("arguments", "heavy"),
    [
        (
            ["validate-checkpoint", "--root", NODE],
            {"celpy", "difflib", "hashlib", "pathlib", "prometheus_client", "tarfile"},
        ),
        (["audit-cgroups", "--cgroup-root", CGROUPS], {"tarfile", "yaml"}),
    ],
)
def test_command_does_not_import_unused_dependencies(
    arguments: list[str], heavy: set[str]
) -> None:
    program = f"from memqos_cli.run import run\nassert run({[*arguments, '--quiet']}) in (0, 1)\n"

    assert loaded_by(program) & heavy == set()


def test_help_loads_no_heavy_dependency() -> None:
    program = (
        "import sys\n"
        "sys.argv = ['memqos', 'validate-checkpoint', '--help']\n"
        "from memqos_cli.__main__ import main\n"
        "main()\n"
    )

    assert loaded_by(program) & {"celpy", "jsonschema", "yaml"} == set()
