"""What the pure library may not do, beyond what the import contracts in pyproject.toml can say."""

import ast
import json
import subprocess
import sys
import tomllib
from pathlib import Path
from typing import Any

import pytest


ROOT = Path(__file__).parents[1]
LIBRARY = ROOT / "memqos"
NODE = str(ROOT / "examples/kep-6232")
CGROUPS = str(ROOT / "tests/data/reports/oom/tree-below-container-slice")

# Only these talk to the machine.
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
    """List what a pure module may not contain, as `line: what`."""
    found = []
    for node in ast.walk(ast.parse(source)):
        match node:
            case ast.Call(func=ast.Name(id=name)) if name in FORBIDDEN_NAMES:
                found.append(f"{node.lineno}: calls {name}")
            case ast.arguments():
                found += [
                    f"{default.lineno}: {default.id} as a default argument"
                    for default in [*node.defaults, *node.kw_defaults]
                    if isinstance(default, ast.Name) and default.id in FORBIDDEN_NAMES
                ]
            case ast.Global():
                found.append(f"{node.lineno}: global {', '.join(node.names)}")
            case _:
                pass
    return found


@pytest.mark.parametrize("path", pure_files(), ids=module_name)
def test_pure_modules_neither_read_nor_print_nor_keep_state(path: Path) -> None:
    """No pure module opens, prints, asks, evaluates text, or changes a global name."""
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
def test_violations_are_seen(source: str, expected: list[str]) -> None:
    """The check above finds each thing it forbids."""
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
    """A new module of memqos cannot be left out of the layers."""
    layered = {
        name.strip("() ")
        for layer in contracts()["layers"]["layers"]
        for name in layer.replace(":", "|").split("|")
    }

    assert library_children() - layered == set()


def test_every_pure_module_is_named_pure() -> None:
    """A new module of memqos is pure unless it is an adapter."""
    assert set(contracts()["pure"]["source_modules"]) == library_children() - set(IMPURE)


# --- each design stands alone -------------------------------------------------------------------

DESIGNS = ("memory_manager", "memory_qos", "oom")

# As if the folder were deleted; importing the tests is what pytest needs to run them.
WITHOUT = """
import sys
from importlib import import_module
from pathlib import Path

removed, root = sys.argv[1:]
sys.modules[f"memqos.{removed}"] = None
sys.path[:0] = [root]
for path in sorted(Path(root, "tests/unit").rglob("test_*.py")):
    if path.parent.name in DESIGNS and path.parent.name != removed:
        import_module(".".join(path.relative_to(root).with_suffix("").parts))
"""


@pytest.mark.parametrize("removed", DESIGNS)
def test_a_design_needs_no_other(removed: str) -> None:
    """Without the folder of one design, the tests of the other two import all that they need."""
    program = WITHOUT.replace("DESIGNS", repr(DESIGNS))
    subprocess.run([sys.executable, "-P", "-c", program, removed, ROOT], check=True, timeout=60)


# --- what an import costs ----------------------------------------------------------------------


def loaded_by(program: str) -> set[str]:
    """Run a program in a fresh interpreter and return the top-level modules it loaded."""
    report = (
        "import atexit, json, sys\n"
        "atexit.register(lambda: json.dump(sorted(sys.modules), sys.stderr))\n"
    )
    done = subprocess.run(
        [sys.executable, "-P", "-c", report + program],
        capture_output=True,
        text=True,
        check=True,
        timeout=60,
    )
    return {name.partition(".")[0] for name in json.loads(done.stderr)}


def test_importing_the_library_is_light() -> None:
    """`import memqos` loads neither the command line nor a heavy dependency."""
    heavy = {"celpy", "click", "jsonschema", "memqos_cli", "yaml"}

    assert loaded_by("import memqos") & heavy == set()


@pytest.mark.parametrize(
    ("arguments", "heavy"),
    [
        (["report-drift", NODE], {"multiprocessing", "ssl", "tarfile"}),
        (["forecast-reboot", "--root", NODE], {"multiprocessing", "tarfile"}),
        (
            ["validate-checkpoint", "--root", NODE],
            {"celpy", "difflib", "prometheus_client", "tarfile"},
        ),
        (["audit-cgroups", "--cgroup-root", CGROUPS], {"tarfile", "yaml"}),
    ],
)
def test_a_run_is_light(arguments: list[str], heavy: set[str]) -> None:
    """A command loads nothing that only another way to call it needs."""
    program = f"from memqos_cli.run import run\nassert run({[*arguments, '--quiet']}) in (0, 1)\n"

    assert loaded_by(program) & heavy == set()


def test_help_is_light() -> None:
    """A command's help loads nothing that only its run needs."""
    program = (
        "import sys\n"
        "sys.argv = ['memqos', 'validate-checkpoint', '--help']\n"
        "from memqos_cli.__main__ import main\n"
        "main()\n"
    )

    assert loaded_by(program) & {"celpy", "jsonschema", "yaml"} == set()
