"""Tests for the archive that has memqos and its own Python.

test_same_answers.py runs the commands, and tests/examples/test_installation.py repeats the build.
"""

import io
import json
import re
import shutil
import tarfile
from importlib.metadata import distributions
from pathlib import Path

import pytest

from hack.release import archive, conda, sbom
from tests.support.commands.fixes import first_fix
from tests.support.commands.program import memqos
from tests.support.docs.examples import EXAMPLES
from tests.support.repository.chart_servers import make_certificate, serve_charts
from tests.support.tools.release_files import install_archive, make_bare_node, run_on_node


pytestmark = [pytest.mark.root, pytest.mark.tools]

MACHINES = ["x86_64", pytest.param("aarch64", marks=pytest.mark.full)]
PRINT_UNIT = "memqos rebaseline-checkpoint --print-unit"


@pytest.fixture
def node(tmp_path: Path) -> Path:
    """Return the root of a node on which the archive is installed."""
    root = tmp_path / "node"
    make_bare_node(root, "x86_64")
    root.chmod(0o755)
    install_archive(root, "x86_64")
    return root


@pytest.mark.parametrize("machine", MACHINES)
def test_each_package_is_pinned_has_its_license_and_is_in_the_sbom(
    machine: str, tmp_path: Path
) -> None:
    (tmp_path / "memqos.tar.gz").write_bytes(archive.build(machine))
    archive.unpack(archive.build(machine), tmp_path)
    site = tmp_path / "memqos" / archive.SITE_PACKAGES
    constraints = (archive.ROOT / "hack/constraints.txt").read_text().split()
    pins = (archive.ROOT / f"hack/release/conda-{machine}.txt").read_text()

    listed = {part["purl"] for part in sbom.archive_packages(tmp_path / "memqos.tar.gz")}

    wheels = [each for each in distributions(path=[str(site)]) if each.name != "memqos"]
    expected = {
        f"pkg:pypi/{wheel.name.lower().replace('_', '-')}@{wheel.version}" for wheel in wheels
    }
    assert {purl.removeprefix("pkg:pypi/").replace("@", "==") for purl in expected} <= {
        *constraints
    }
    for directory in site.glob("*.dist-info"):
        assert any(directory.rglob("LICENSE*")), directory
    for name in conda.FILES:
        (pin,) = re.findall(rf"/([\w-]+)/{name}-([^-]+)-(\w+)\.conda [0-9a-f]{{64}}\n", pins)
        subdir, version, build = pin
        expected.add(
            f"pkg:conda/{name}@{version}?build={build}&channel=conda-forge&subdir={subdir}"
        )
        licenses = (tmp_path / "memqos/licenses" / name).iterdir()
        assert any(file.name.startswith(("LICENSE", "COPY")) for file in licenses), name
    assert listed == expected


def test_download_with_another_checksum_is_refused(tmp_path: Path) -> None:
    with serve_charts(None) as server:
        server.responses["/python-1-0.conda"] = b"changed"
        with pytest.raises(ValueError, match="checksum"):
            conda._unpack(f"{server.url}/python-1-0.conda", "00" * 32, tmp_path / "python")

    assert not (tmp_path / "python").exists()


@pytest.mark.parametrize("machine", MACHINES)
def test_only_root_can_change_what_the_archive_unpacks(machine: str) -> None:
    with tarfile.open(fileobj=io.BytesIO(archive.build(machine))) as tar:
        entries = {(each.uid, each.gid, each.uname, each.gname, each.mode) for each in tar}
        top = {name.partition("/")[0] for name in tar.getnames()}

    assert entries == {(0, 0, "", "", 0o644), (0, 0, "", "", 0o755)}
    assert top == {"memqos"}


def test_openssl_reads_no_settings_that_another_user_could_create(node: Path) -> None:
    library = (node / "opt/memqos/lib/libcrypto.so.3").read_bytes()

    directories = re.findall(rb'(?:OPENSSL|ENGINES|MODULES)DIR: "(/\w+/\w+)', library)

    assert directories == [b"/opt/memqos"] * 3


def test_printed_unit_runs_the_link(node: Path) -> None:
    result = run_on_node(node, PRINT_UNIT)

    assert "\nExecStart=/usr/local/bin/memqos rebaseline-checkpoint " in result.stdout, (
        result.stderr
    )


@pytest.mark.parametrize("file", ["lib/libz.so.1", f"{archive.SITE_PACKAGES}/click/core.py"])
def test_unit_is_refused_if_another_user_can_change_any_file(file: str, node: Path) -> None:
    (node / "opt/memqos" / file).chmod(0o666)

    result = run_on_node(node, PRINT_UNIT)

    assert (result.returncode, result.stdout) == (3, "")
    assert f"/opt/memqos/{file}" in result.stderr


def test_upgrade_leaves_no_file_of_the_old_version(node: Path) -> None:
    expected = set((node / "opt").rglob("*"))
    for name in ("pyvenv.cfg", "lib/python3.9/os.py", f"{archive.SITE_PACKAGES}/memqos/old.py"):
        (node / "opt/memqos" / name).parent.mkdir(exist_ok=True)
        (node / "opt/memqos" / name).touch()
    (node / "opt/other").touch()
    (node / "usr/local/bin/memqos").unlink()
    (node / "usr/local/bin/memqos").write_text("an earlier program")

    install_archive(node, "x86_64")

    assert set((node / "opt").rglob("*")) == {*expected, node / "opt/other"}
    assert run_on_node(node, "memqos version").returncode == 0


def test_start_loads_bytecode_and_writes_no_file(node: Path) -> None:
    before = set(node.rglob("*"))
    (node / "opt/memqos" / archive.SITE_PACKAGES / "memqos_cli/run.py").write_text("not compiled")

    assert run_on_node(node, "memqos version").returncode == 0
    assert set(node.rglob("*")) == before


def test_archive_runs_from_any_directory_without_a_path(node: Path) -> None:
    shutil.move(node / "opt/memqos", node / "work/my copy")
    (node / "work/kubectl-memqos").symlink_to("my copy/bin/kubectl-memqos")

    result = run_on_node(node, "./kubectl-memqos --help", {"PATH": "/missing"})

    assert result.stdout.startswith("Usage: kubectl memqos"), result.stderr


def test_suggested_repair_names_a_copy_that_is_not_on_the_path(node: Path) -> None:
    (node / "usr/local/bin/memqos").unlink()
    shutil.copytree(EXAMPLES / "worker-1/rebooted", node / "work/node")
    check = "/opt/memqos/bin/memqos validate-checkpoint --root node -o json"

    report = json.loads(run_on_node(node, check).stdout)

    assert run_on_node(node, first_fix(report)["command"]).returncode == 0
    assert run_on_node(node, check).returncode == 0


@pytest.mark.parametrize(
    ("file", "variables", "answer"),
    [
        ("etc/ssl/certs/ca-certificates.crt", {}, "HTTP status 501"),  # Debian
        ("etc/pki/tls/certs/ca-bundle.crt", {}, "HTTP status 501"),  # RHEL
        ("etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem", {}, "HTTP status 501"),  # Fedora
        ("etc/ssl/ca-bundle.pem", {}, "HTTP status 501"),  # SUSE
        ("work/own.pem", {"SSL_CERT_FILE": "own.pem"}, "HTTP status 501"),
        ("etc/ssl/ca-bundle.pem", {"SSL_CERT_FILE": "own.pem"}, "CERTIFICATE_VERIFY_FAILED"),
        ("work/own.pem", {}, "CERTIFICATE_VERIFY_FAILED"),
    ],
)
def test_archive_trusts_the_certificates_of_the_system(
    file: str, variables: dict[str, str], answer: str, node: Path, tmp_path: Path
) -> None:
    """The server is not Prometheus, so its error shows that the handshake succeeded."""
    certificate = make_certificate(tmp_path)
    (node / file).parent.mkdir(parents=True, exist_ok=True)
    shutil.copy(certificate, node / file)
    snapshots = [
        shutil.copy(EXAMPLES / f"worker-1/{name}.tar.gz", node / "work")
        for name in ("before", "after")
    ]
    (node / "work/earlier.json").write_text(memqos("measure-events", *snapshots, "-ojson").out)
    command = "memqos measure-events before.tar.gz after.tar.gz --diff earlier.json --query a=up"

    with serve_charts(certificate) as server:
        result = run_on_node(node, f"{command} --prometheus {server.url}", variables)

    assert answer in result.stderr
