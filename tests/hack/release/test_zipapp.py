"""Tests for memqos.pyz, the single-file distribution."""

import json
import os
import shlex
import shutil
import subprocess
import sys
from pathlib import Path
from zipimport import zipimporter

import pytest

from hack.release.packages import install_cel
from hack.release.zipapp import build, install
from memqos.adapters.package_data import schema_kinds, schema_text
from memqos_cli.main import cli
from tests.support.debian import debian_root
from tests.support.fixes import first_fix
from tests.support.program import memqos
from tests.support.zipapp import build_here


ROOT = Path(__file__).parents[3]
NODE = ROOT / "examples" / "kep-6232"
#: Loads all commands in a single process, for speed.
ALL_COMMANDS = """
import sys
sys.modules["bz2"] = sys.modules["lzma"] = None  # optional in Python builds
sys.path.insert(0, sys.argv[1])
from memqos_cli.run import run
print([name for name in sys.argv[2:] if run([name, "--help"]) != 0], file=sys.stderr)
"""
#: A command of each kind.
SAMPLE_COMMANDS = (
    "validate-checkpoint --root examples/kep-6232",
    "reserve-memory --root examples/before-reboot",
    "plan-cgroups -f examples/ci/pods.yaml --capacity memory=64Gi",
    "audit-cgroups --root examples/memory-qos.tar.gz -o yaml",
    "validate-checkpoint --root examples/nodes/drifted -o prometheus",
)


@pytest.fixture(scope="module")
def archive(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return the zipapp, alone in a read-only directory."""
    directory = tmp_path_factory.mktemp("zipapp")
    alone = directory / "alone"
    alone.mkdir()
    target = Path(shutil.move(build_here(directory), alone))
    alone.chmod(0o500)
    return target


def python(*arguments: str | Path) -> subprocess.CompletedProcess[str]:
    """Run Python in isolated mode, without site-packages."""
    return subprocess.run(
        [os.path.realpath(sys.executable), "-I", "-S", *arguments],
        capture_output=True,
        check=False,
        cwd="/",
        env={},
        text=True,
        timeout=120,
    )


def test_zipapp_validates_a_checkpoint_without_creating_files(archive: Path) -> None:
    result = python(archive, "validate-checkpoint", "--root", NODE)
    assert result.returncode == 0, result.stderr
    assert result.stdout.startswith("OK: ")
    assert [path.name for path in archive.parent.iterdir()] == [archive.name]


@pytest.mark.parametrize("package", ["memqos", "memqos_cli", "click"])
def test_python_that_built_the_zipapp_loads_its_bytecode(archive: Path, package: str) -> None:
    assert zipimporter(str(archive)).get_filename(package) == f"{archive}/{package}/__init__.pyc"


@pytest.mark.slow
def test_zipapp_diagnoses_a_node(archive: Path) -> None:
    node, log = ROOT / "examples/worker-1/after.tar.gz", ROOT / "examples/dmesg.txt"

    result = python(archive, "doctor", node, "--kernel-log", log, "-o", "json")

    document = json.loads(result.stdout)
    assert [area["status"] for area in document["areas"]] == ["OK", "OK", "FAIL", "UNKNOWN"]
    codes = {finding["code"] for finding in document["findings"]}
    assert codes >= {"livelock-suspected", "bystander", "stays-down"}


@pytest.mark.slow
def test_suggested_command_works_without_memqos_on_path(archive: Path, tmp_path: Path) -> None:
    root = shutil.copytree(NODE, tmp_path / "node")
    options = ("--root", root, "--drift-tolerance", "off", "-o", "json")
    refused = python(archive, "validate-checkpoint", *options)
    words = shlex.split(first_fix(json.loads(refused.stdout))["command"])

    result = subprocess.run(words, capture_output=True, check=False, env={}, timeout=120)

    assert result.returncode == 0, result.stderr
    assert python(archive, "validate-checkpoint", *options).returncode == 0


@pytest.mark.slow
def test_zipapp_loads_every_command(archive: Path) -> None:
    result = python("-c", ALL_COMMANDS, archive, *cli.list_commands(None))  # type: ignore[arg-type]  # it needs no context
    assert (result.returncode, result.stderr) == (0, "[]\n")


@pytest.mark.slow
def test_zipapp_renders_metrics(archive: Path) -> None:
    """prometheus-client is bundled."""
    result = python(archive, "validate-checkpoint", "--root", NODE, "-o", "prometheus")
    assert "# TYPE memqos_kubelet_starts gauge\n" in result.stdout


def test_zipapp_includes_the_schemas(archive: Path) -> None:
    kind = schema_kinds()[0]
    assert python(archive, "schema", kind).stdout.strip() == schema_text(kind).strip()


@pytest.mark.slow
def test_expression_command_exits_3_and_names_the_alternatives(archive: Path) -> None:
    result = python(archive, "check-oom-config", ROOT / "examples/recordings/node-pressure.yaml")
    assert (result.returncode, result.stdout) == (3, "")
    assert all(word in result.stderr for word in ("cel-python", "binary", "image", "wheel"))


@pytest.mark.slow
def test_explain_oom_lists_the_ranking_as_skipped(archive: Path) -> None:
    case = ROOT / "tests/data/reports/explain-oom/why-this-pod"
    result = python(
        archive, "explain-oom", case / "log.txt", "-f", case / "pods.json", "-o", "json"
    )
    assert result.returncode == 1, result.stderr
    assert '"talos-ranking"' in result.stdout


def test_zipapp_build_is_reproducible(
    archive: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("TZ", "Asia/Tokyo")
    assert build_here(tmp_path).read_bytes() == archive.read_bytes()


@pytest.fixture(scope="module")
def released(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Build the zipapp with its release dependencies, as `make zipapp` does."""
    directory = tmp_path_factory.mktemp("released")
    install(directory / "site")
    build(directory / "memqos.pyz", directory / "site")
    return directory / "memqos.pyz"


@pytest.mark.root
@pytest.mark.tools
@pytest.mark.parametrize(
    ("suite", "version"), [("bullseye", "3.9"), ("trixie", "3.13"), ("sid", "3.14")]
)
def test_output_is_identical_on_other_python_versions(
    suite: str, version: str, request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch
) -> None:
    root = debian_root(suite, f"python{version}-minimal", f"libpython{version}-stdlib")
    shutil.copytree(ROOT / "examples", root / "examples", dirs_exist_ok=True)
    shutil.copy(request.getfixturevalue("released"), root)  # not built for a test that skips
    monkeypatch.chdir(ROOT)
    for line in SAMPLE_COMMANDS:
        words = line.split()
        result = subprocess.run(
            ["chroot", root, f"python{version}", "memqos.pyz", *words],
            capture_output=True, check=False, text=True, timeout=120,
        )  # fmt: skip
        expected = memqos(*words)
        assert (result.returncode, result.stdout, result.stderr) == (
            expected.code,
            expected.out,
            expected.err,
        ), line


@pytest.mark.root
@pytest.mark.tools
def test_python_3_9_with_cel_python_0_4_passes_the_vectors(released: Path) -> None:
    root = debian_root("bullseye", "python3.9-minimal", "libpython3.9-stdlib", "libstdc++6")
    site = root / "site"
    shutil.rmtree(site, ignore_errors=True)
    shutil.unpack_archive(released, site, "zip")
    install_cel(site, "3.9")
    for directory in ("tests/support", "tests/data/vectors"):
        shutil.copytree(ROOT / directory, site / directory)
    program = "from tests.support.cel_vectors import check_vectors; check_vectors()"
    subprocess.run(
        ["chroot", root, "python3.9", "-c", program],
        check=True,
        env={**os.environ, "PYTHONPATH": "/site"},
        timeout=600,
    )
