"""Tests of the names that the top-level package exports."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

import memqos


PROGRAM = r"""
from memqos import Candidate, compare_drift, container_memory, parse_iomem, select_victim

image = parse_iomem("01000000-01ffffff : Kernel code\n02a00000-03bfffff : Kernel data\n")
assert (image.size_bytes, image.tolerance_bytes) == (44 << 20, 108 << 20)

result = compare_drift({0: 8 << 30}, {0: (8 << 30) - 12288}, tolerance_bytes=image.tolerance_bytes)
assert (result.within_tolerance, result.drift_bytes) == (True, {0: -12288})

values = container_memory(qos_class="Burstable", request_bytes=256 << 20, limit_bytes=512 << 20,
                          throttling_factor=0.9, reservation_policy="TieredReservation")
assert (values.low, values.high, values.max) == (268435456, 510025728, 536870912)

selection = select_victim([Candidate("a", "Burstable", memory_current=900),
                           Candidate("b", "BestEffort", memory_current=1)])
print(selection.victim.path)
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


def test_core_functions_accept_plain_data(tmp_path: Path) -> None:
    assert run_python(tmp_path, "-c", PROGRAM) == "b\n"


def test_program_outside_the_repository_passes_strict_mypy(tmp_path: Path) -> None:
    # Strict mode reports an unused ignore, so this line fails if the exports are untyped.
    wrong_call = "parse_iomem(1)  # type: ignore[arg-type]\n"
    (tmp_path / "program.py").write_text(PROGRAM + wrong_call)
    output = run_python(
        tmp_path, "-m", "mypy", "--strict", "--cache-dir", os.devnull, "program.py"
    )
    assert output.startswith("Success")


def test_every_exported_name_resolves() -> None:
    assert [name for name in memqos.__all__ if not hasattr(memqos, name)] == []


def test_import_loads_no_subsystem_or_dependency(tmp_path: Path) -> None:
    modules = run_python(tmp_path, "-c", "import sys, memqos; print(*sys.modules)").split()
    own_modules = {name for name in modules if name.startswith("memqos.")}
    assert own_modules == {"memqos._util", "memqos.errors"}
    assert {"attrs", "celpy", "click", "yaml"}.isdisjoint(modules)


@pytest.mark.parametrize("function", ["container_memory", "compare_drift", "parse_iomem"])
def test_core_function_loads_few_modules(tmp_path: Path, function: str) -> None:
    code = f"import sys; from memqos import {function}; print(*sys.modules)"
    modules = run_python(tmp_path, "-c", code).split()
    assert len([name for name in modules if name.partition(".")[0] == "memqos"]) <= 10
