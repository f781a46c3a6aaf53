"""Tests for the contents and metadata of the wheel."""

import json
import subprocess
import sys
import zipfile
from importlib.metadata import PathDistribution
from pathlib import Path

import pytest

import memqos


ROOT = Path(__file__).parents[1]


@pytest.fixture(scope="module")
def wheel(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Build the wheel offline, with the installed hatchling."""
    directory = tmp_path_factory.mktemp("wheel")
    command = [sys.executable, "-m", "pip", "wheel", "--quiet", "--no-deps", "--no-index"]
    command += ["--no-build-isolation", "--wheel-dir", str(directory), str(ROOT)]
    result = subprocess.run(command, capture_output=True, text=True, check=False, timeout=120)
    assert result.returncode == 0, result.stderr
    (built,) = directory.glob("*.whl")
    return built


@pytest.fixture(scope="module")
def names(wheel: Path) -> frozenset[str]:
    """List the files in the wheel."""
    with zipfile.ZipFile(wheel) as archive:
        return frozenset(archive.namelist())


@pytest.fixture(scope="module")
def installed(wheel: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Unpack the wheel, without its dependencies."""
    directory = tmp_path_factory.mktemp("installed")
    with zipfile.ZipFile(wheel) as archive:
        archive.extractall(directory)
    return directory


@pytest.fixture(scope="module")
def metadata(installed: Path) -> PathDistribution:
    """Read the wheel's own metadata."""
    (directory,) = installed.glob("*.dist-info")
    return PathDistribution(directory)


def run_installed(installed: Path, program: str, cwd: Path) -> subprocess.CompletedProcess[str]:
    """Run Python code with the unpacked wheel on sys.path instead of the repository."""
    repository = {str(ROOT), str(ROOT / "cli")}  # an editable install has them on the path
    prelude = (
        "import sys\n"
        f"sys.path[:] = [{str(installed)!r}, *[p for p in sys.path if p not in {repository}]]\n"
    )
    return subprocess.run(
        [sys.executable, "-P", "-c", prelude + program],
        capture_output=True,
        text=True,
        check=False,
        cwd=cwd,
        timeout=60,
    )


def test_wheel_has_two_top_level_packages(names: frozenset[str]) -> None:
    dist_info = f"memqos-{memqos.__version__}.dist-info"

    assert {name.partition("/")[0] for name in names} == {"memqos", "memqos_cli", dist_info}


def test_wheel_has_py_typed_markers(names: frozenset[str]) -> None:
    assert {"memqos/py.typed", "memqos_cli/py.typed"} - names == set()


def test_wheel_contains_every_module_and_schema(names: frozenset[str]) -> None:
    sources = {
        path.relative_to(base).as_posix()
        for base, package in ((ROOT, "memqos"), (ROOT / "cli", "memqos_cli"))
        for pattern in ("*.py", "*.json")
        for path in (base / package).rglob(pattern)
    }
    schemas = {name for name in sources if name.startswith("memqos/reporting/schemas/")}

    assert schemas != set()
    assert {name for name in names if name.endswith((".py", ".json"))} == sources


def test_wheel_declares_cli_and_plugin_entry_points(
    metadata: PathDistribution, installed: Path
) -> None:
    assert {(entry.group, entry.name, entry.value) for entry in metadata.entry_points} == {
        ("console_scripts", "memqos", "memqos_cli.__main__:main"),
        ("console_scripts", "kubectl-memqos", "memqos_cli.kubectl:main"),
    }
    result = run_installed(
        installed, "from memqos_cli.__main__ import main; print(callable(main))", cwd=installed
    )
    assert (result.stdout, result.stderr) == ("True\n", "")


def test_wheel_version_matches_the_library(metadata: PathDistribution) -> None:
    assert metadata.version == memqos.__version__


def test_wheel_includes_the_license(metadata: PathDistribution) -> None:
    assert metadata.metadata["License-Expression"] == "Apache-2.0"
    assert (metadata.read_text("licenses/LICENSE") or "").lstrip().startswith("Apache License")


def test_installed_packages_come_from_the_wheel(installed: Path) -> None:
    program = (
        "import json, memqos, memqos_cli\n"
        "print(json.dumps([memqos.__file__, memqos_cli.__file__]))\n"
    )
    result = run_installed(installed, program, cwd=installed.parent)

    assert result.stderr == ""
    assert json.loads(result.stdout) == [
        str(installed / "memqos" / "__init__.py"),
        str(installed / "memqos_cli" / "__init__.py"),
    ]


@pytest.mark.parametrize("name", ["benchmarks", "cli", "examples", "tests"])
def test_development_directories_are_not_installed(installed: Path, name: str) -> None:
    result = run_installed(installed, f"import {name}", cwd=installed.parent)

    assert f"ModuleNotFoundError: No module named '{name}'" in result.stderr


def test_python_m_runs_the_cli() -> None:
    result = subprocess.run(
        [sys.executable, "-P", "-m", "memqos_cli", "--version"],
        capture_output=True,
        text=True,
        check=False,
        timeout=60,
    )

    assert (result.returncode, result.stderr) == (0, "")
    assert memqos.__version__ in result.stdout
