"""Check that each release file gives the same answers as the source."""

import re
import shutil
import subprocess
import tarfile
from collections.abc import Callable
from pathlib import Path

import pytest
import yaml

from hack.release import image
from memqos_cli.main import cli
from tests.support.commands.program import PROGRAM
from tests.support.paths import ROOT
from tests.support.tools.debian import debian_packages
from tests.support.tools.release_files import (
    emulate_arm64,
    install_archive,
    make_bare_node,
    run_on_node,
)


pytestmark = [pytest.mark.root, pytest.mark.tools]

README = (ROOT / "README.md").read_text(encoding="utf-8").replace("\\\n", "")
README_COMMANDS = re.findall(r"^\$ (memqos .*)", README, re.MULTILINE)
#: The exit code of each command.
COMMANDS = {
    **dict(zip(README_COMMANDS, (1, 1, 1, 1, 0), strict=True)),
    "memqos validate-checkpoint --kubelet-config examples/kubelet-1.37.yaml "
    "--kubelet-version 1.38": 1,
    "memqos plan-cgroups examples/ci/pods.yaml --kubelet-config examples/ci/kubelet-next.yaml "
    "--capacity 64Gi": 0,
    "memqos doctor examples/worker-1/after.tar.gz": 1,
    "memqos replay-oom examples/recordings/storm.jsonl.gz": 0,
    "memqos rebaseline-checkpoint --root node-with-tab --write": 0,
    "memqos plan-cgroups pods-with-tab.yaml": 0,
    "memqos reserve-memory --root examples/before-reboot": 0,
    "memqos derive-tolerance --root examples/kep-6232": 0,
    "memqos download-charts examples/repository --chart-dir ../charts": 0,
    "memqos audit-cgroups --root examples/memory-qos.tar.gz -o yaml": 0,
    "memqos measure-events examples/worker-1/before.tar.gz examples/worker-1/after.tar.gz": 1,
    "memqos check-oom-config examples/recordings/node-pressure.yaml": 0,
    "memqos list-killable examples/recordings/pods.yaml": 0,
    "memqos select-victim examples/worker-1/after.tar.gz": 0,
    "memqos explain stays-down": 0,
    "memqos snapshot --root node --allow-incomplete node.tar.gz": 0,
    "memqos validate-checkpoint --root examples/nodes/drifted -o prometheus": 1,
    "memqos schema": 0,
    "memqos completion bash": 0,
    "memqos version": 0,
    "memqos help": 0,
    # These run until they are stopped. tests/guest and tests/cluster do that with the archive.
    "memqos serve-metrics --help": 0,
    "memqos watch-oom --help": 0,
}
#: Each of these would stop or change a Python that reads it.
PYTHON_VARIABLES = {
    **dict.fromkeys(("PYTHONEXECUTABLE", "PYTHONHOME", "PYTHONPLATLIBDIR"), "/other/python"),
    **dict.fromkeys(("PYTHONINSPECT", "PYTHONPROFILEIMPORTTIME", "PYTHONVERBOSE"), "1"),
    **dict.fromkeys(("PYTHONHASHSEED", "PYTHONMALLOC", "PYTHONTZPATH", "PYTHON_GIL"), "invalid"),
    "PYTHONIOENCODING": "utf-16",
    "PYTHONPATH": "/work",
}


def install_x86_64(root: Path) -> None:
    """Install the archive on a node without Python."""
    make_bare_node(root, "x86_64")
    install_archive(root, "x86_64")


def install_arm64(root: Path) -> None:
    """Install the archive on an emulated node without Python."""
    make_bare_node(root, "aarch64")
    install_archive(root, "aarch64")
    emulate_arm64(root)


def unpack_image(root: Path) -> None:
    """Build the image, and unpack its only layer, which is its largest file."""
    with debian_packages():
        image.make_root(root.parent / "build")
    image.write_image(root.parent / "build", root.parent / "image.tar", compresslevel=1)
    with tarfile.open(root.parent / "image.tar") as archive:
        layer = archive.extractfile(max(archive, key=lambda member: member.size))
        assert layer is not None
        root.mkdir()
        subprocess.run(["tar", "-xz"], check=True, cwd=root, input=layer.read())


def write_inputs(directory: Path) -> None:
    """Create the files that the commands read."""
    examples = shutil.copytree(ROOT / "examples", directory / "examples")
    for name in ("node", "node-with-tab"):
        shutil.copytree(examples / "worker-1/rebooted", directory / name)
    (directory / "click.py").write_text("raise SystemExit(9)")
    shutil.copy(examples / "ci/pods.yaml", directory / "pods-with-tab.yaml")
    for name in ("node-with-tab/var/lib/kubelet/config.yaml", "pods-with-tab.yaml"):
        text = yaml.safe_dump_all(yaml.safe_load_all((directory / name).read_text()))
        (directory / name).write_text(text.replace("\n", "\t# comment\n", 1))


def run_source(command: str, directory: Path) -> tuple[int, str]:
    """Return the exit code and output of a command, as if `directory` were /work."""
    result = subprocess.run(
        command.split(),
        capture_output=True,
        check=False,
        cwd=directory,
        env={"PATH": str(PROGRAM.parent)},
        text=True,
        timeout=300,
    )
    return result.returncode, (result.stdout + result.stderr).replace(str(directory), "/work")


def test_every_command_is_compared() -> None:
    assert {command.split()[1] for command in COMMANDS} == set(cli.list_commands(None))


@pytest.mark.parametrize(
    "install",
    [
        install_x86_64,
        pytest.param(install_arm64, marks=pytest.mark.full),
        pytest.param(unpack_image, marks=pytest.mark.full),
    ],
)
def test_release_file_answers_as_the_source_does(
    install: Callable[[Path], None], tmp_path: Path
) -> None:
    root, directory = tmp_path / "root", tmp_path / "inputs"
    install(root)
    write_inputs(directory)
    write_inputs(root / "work")

    for command, expected_code in COMMANDS.items():
        result = run_on_node(root, command, PYTHON_VARIABLES)
        output = result.stdout + result.stderr
        assert result.returncode == expected_code, output
        assert (result.returncode, output) == run_source(command, directory)
