"""Locate external programs for tests, and skip the test if one is unavailable.

PATH is searched first. For root on Debian, a missing program is unpacked into `.cache/tools`.
"""

import fcntl
import os
import shutil
import subprocess
import sys
import sysconfig
import time
from functools import cache
from pathlib import Path

import pytest

from tests.support.paths import ROOT


CACHE = ROOT / ".cache" / "tools"

#: Arguments of Python that install a tool and its dependencies in their pinned versions. The tool
#: must be in the dependency group "tools" of pyproject.toml.
PIP_INSTALL = f"-m pip install -q --constraint '{ROOT}/hack/constraints.txt'"

#: The Debian package of each program, followed by the packages that it needs.
PACKAGES = {
    "busybox": ("busybox-static",),
    "containerd": ("containerd", "runc", "libseccomp2"),
    "docker-registry": ("docker-registry",),
    "jsonnet": ("jsonnet", "libjsonnet0"),
    "prometheus": ("prometheus",),
    "shellcheck": ("shellcheck", "libffi8", "libgmp10", "libnuma1"),
    "promtool": ("prometheus",),
    "xmllint": ("libxml2-utils", "libxml2"),
    "systemd-analyze": ("systemd", "libsystemd-shared"),
}

#: The conda-forge packages of the rendering tools.
HELM, KUSTOMIZE, FLUX = "kubernetes-helm=4.2.0", "kustomize=5.8.1", "flux=2.8.8"

_UPDATE_SECONDS = 60
_DOWNLOAD_SECONDS = 300
_RETRY_SECONDS = 600


@cache
def tool(name: str) -> str:
    """Return the path of a program, or skip the test if it is unavailable."""
    in_venv = Path(sys.executable).with_name(name)
    path = shutil.which(name) or (str(in_venv) if in_venv.exists() else None)
    if path is None and name in PACKAGES:
        path = _unpacked(name)
    if path is None:
        packages = " ".join(PACKAGES.get(name, ()))
        pytest.skip(f"{name} not found" + (f"; install {packages}" if packages else ""))
    return path


def run_tool(
    name: str, *arguments: str | Path, **options: str
) -> subprocess.CompletedProcess[str]:
    """Run a program and capture its output. Accepts the options `cwd` and `input`."""
    return subprocess.run(
        [tool(name), *arguments],
        check=False,
        capture_output=True,
        text=True,
        timeout=60,
        env=tool_environment(name),
        cwd=options.get("cwd"),
        input=options.get("input"),
    )


def conda_program(name: str, package: str) -> Path:
    """Install a program from conda-forge and return its path, or skip the test."""
    micromamba = shutil.which("micromamba")
    if micromamba is None:
        pytest.skip(f"micromamba is needed to install {name} from conda-forge")
    prefix = CACHE / package
    CACHE.mkdir(parents=True, exist_ok=True)
    with (CACHE / ".conda.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)  # only one test worker downloads
        if not prefix.exists() and not _failed_recently(package):
            partial = Path(f"{prefix}.partial")
            shutil.rmtree(partial, ignore_errors=True)  # left by a download that timed out
            command = [micromamba, "create", "--yes", "--channel", "conda-forge", package]
            try:
                _run([*command, "--prefix", str(partial)], Path(), _DOWNLOAD_SECONDS)
            except subprocess.SubprocessError:
                (CACHE / f".{package}.failed").touch()
            else:
                partial.rename(prefix)
    if not prefix.exists():
        pytest.skip(f"cannot install {package} from conda-forge")
    return prefix / "bin" / name


def tool_environment(name: str) -> dict[str, str]:
    """Return the environment in which an unpacked program finds its helpers and libraries."""
    environment = dict(os.environ)
    path = Path(tool(name))
    if path.is_relative_to(CACHE):
        libraries = path.parents[1] / "lib" / (sysconfig.get_config_var("MULTIARCH") or "")
        environment["PATH"] = os.pathsep.join([str(path.parent), environment["PATH"]])
        environment["LD_LIBRARY_PATH"] = f"{libraries}:{libraries / 'systemd'}"
    return environment


def _unpacked(name: str) -> str | None:
    if os.geteuid() != 0 or not shutil.which("apt-get") or not shutil.which("dpkg-deb"):
        return None
    CACHE.mkdir(parents=True, exist_ok=True)
    (CACHE / ".gitignore").write_text("*\n")
    package = PACKAGES[name][0]
    target = CACHE / package
    with (CACHE / f".{package}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)  # only one test worker downloads
        if not target.exists() and not _failed_recently(package):
            try:
                _fetch(PACKAGES[name], target)
            except OSError, subprocess.SubprocessError:
                (CACHE / f".{package}.failed").touch()
    return next((str(path) for path in target.glob(f"usr/bin/{name}")), None)


def _failed_recently(package: str) -> bool:
    try:
        failed = (CACHE / f".{package}.failed").stat().st_mtime
    except FileNotFoundError:
        return False
    return time.time() - failed < _RETRY_SECONDS


def _fetch(packages: tuple[str, ...], target: Path) -> None:
    """Download and unpack packages. If that fails, retry with fresh, private package lists."""
    work = CACHE / f".{packages[0]}.work"
    shutil.rmtree(work, ignore_errors=True)
    (work / "lists/partial").mkdir(parents=True)
    (work / "debs").mkdir()
    apt = ["apt-get", "-qq", "-o", "Acquire::Retries=0", "-o", "Acquire::http::Timeout=10"]
    apt += ["-o", "APT::Sandbox::User=root"]
    own = ["-o", f"Dir::State::Lists={work / 'lists'}", "-o", f"Dir::Cache={work}"]
    try:
        _run([*apt, "download", *packages], work / "debs", _DOWNLOAD_SECONDS)
    except subprocess.SubprocessError:
        _run([*apt, *own, "update"], work, _UPDATE_SECONDS)
        _run([*apt, *own, "download", *packages], work / "debs", _DOWNLOAD_SECONDS)
    for package in sorted((work / "debs").glob("*.deb")):
        _run(["dpkg-deb", "--extract", str(package), str(work / "root")], work, 60)
    _merge_usr(work / "root")
    (work / "root").rename(target)
    shutil.rmtree(work)


def _merge_usr(root: Path) -> None:
    """Merge /bin and /lib into /usr, as Debian does when it installs."""
    for name in ("bin", "lib"):
        if (root / name).is_dir():
            shutil.copytree(root / name, root / "usr" / name, symlinks=True, dirs_exist_ok=True)
            shutil.rmtree(root / name)


def _run(command: list[str], cwd: Path, seconds: int) -> None:
    subprocess.run(
        command,
        check=True,
        cwd=cwd,
        timeout=seconds,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
    )
