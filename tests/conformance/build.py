"""Build oracles: programs that evaluate conformance queries with kubelet's or Talos' own code.

Unexported functions are reached through files added to a copy of the Kubernetes module. A Go line
that ends in `// from 1.36` or `// until 1.35` is compiled only for those versions.
"""

from __future__ import annotations

import fcntl
import hashlib
import json
import os
import re
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from memqos.base.versions import DEFAULT_KUBELET, NEWEST_KUBELET, VERIFIED_KUBELETS


HERE = Path(__file__).parent
CACHE = HERE.parents[1] / ".cache" / "oracle"

#: The Go release of every oracle and kubelet. Go downloads it if it is not installed.
_GO_VERSION = "1.27.5"
# Optimization and debug information only slow down the build.
_BUILD = ("build", "-trimpath", "-gcflags=all=-N -l -dwarf=false")

#: The versions that tests/guest/test_real_kubelet.py runs from a source build. 1.36 is among them
#: because memqos reports that it protects no Burstable pod.
BUILT_KUBELETS = sorted({36, DEFAULT_KUBELET, NEWEST_KUBELET})

#: Release of Talos whose expressions are compared.
TALOS = "1.13.0"
#: The cel-go version in that Talos release. Its machinery module alone requires an older one.
CEL_GO = "0.28.0"
#: Release of Talos whose OOM victims are compared.
TALOS_OOM = "1.15.0"
#: Release of Talos whose validation of machine configurations is compared.
TALOS_CONFIG = "1.15.0"

#: The Kubernetes package that each file in `inside` is added to.
_TARGET_PACKAGES = {
    "app.go": "cmd/kubelet/app",
    "cm.go": "pkg/kubelet/cm",
    "kuberuntime.go": "pkg/kubelet/kuberuntime",
    "resize.go": "pkg/kubelet/kuberuntime",
}
_VERSION_MARKER = re.compile(r"\s*// (from|until) 1\.([0-9]+)$")


class UnavailableError(Exception):
    """Go or a required module is not available."""


def build(minor: int) -> Path:
    """Build the oracle for a kubelet minor version if needed, and return its path.

    Raises:
        UnavailableError: Go or a required module is missing.
    """
    release = VERIFIED_KUBELETS[minor]
    sources = [*sorted(HERE.glob("inside/*.go")), *sorted(HERE.glob("kubelet/*.go"))]
    contents = {
        source: _select_version_lines(source.read_text(encoding="utf-8"), minor)
        for source in sources
    }
    digest = hashlib.sha256("".join(contents.values()).encode()).hexdigest()[:12]
    directory = CACHE / release
    program = directory / f"oracle-{digest}"
    if not program.exists():
        with _locked(directory):
            _compile(release, contents, program)
    return program


@contextmanager
def _locked(directory: Path) -> Iterator[None]:
    """Serialize builds, because each one rewrites the sources in the directory."""
    directory.mkdir(parents=True, exist_ok=True)
    with (directory / "build.lock").open("wb") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def _compile(release: str, contents: dict[Path, str], program: Path) -> None:
    directory = program.parent
    print(
        f"building the oracle for kubelet {release}: up to 15 minutes the first time", flush=True
    )
    module = make_module(release, directory)
    copy = directory / "kubernetes"
    if not copy.exists():
        shutil.copytree(module, copy, copy_function=os.link, ignore=shutil.ignore_patterns("test"))
        subprocess.run(["chmod", "-R", "u+w", str(copy)], check=True)
    with (directory / "go.mod").open("a", encoding="utf-8") as file:
        file.write("replace k8s.io/kubernetes => ./kubernetes\n")
    for stale in [*directory.glob("kubelet/*.go"), *copy.rglob("oracle*.go")]:
        stale.unlink()
    for source, text in contents.items():
        package = _TARGET_PACKAGES.get(source.name) if source.parent.name == "inside" else None
        target = directory / "kubelet" / source.name
        if package:
            target = copy / package / f"oracle_{source.name}"
        target.parent.mkdir(exist_ok=True)
        target.write_text(text, encoding="utf-8")
    _go(directory, *_BUILD, "-o", str(program), "./kubelet")


def build_admission(minor: int) -> Path:
    """Build the pod admission oracle for a kubelet minor version, and return its path.

    Raises:
        UnavailableError: Go or a required module is missing.
    """
    source = (HERE / "admission" / "main.go").read_bytes()
    directory = CACHE / VERIFIED_KUBELETS[minor]
    program = directory / f"admission-{hashlib.sha256(source).hexdigest()[:12]}"
    if not program.exists():
        if not (directory / "go.mod").exists():
            build(minor)
        with _locked(directory):
            (directory / "admission").mkdir(exist_ok=True)
            (directory / "admission" / "main.go").write_bytes(source)
            _go(directory, *_BUILD, "-o", str(program), "./admission")
    return program


def build_cpu_loader(minor: int) -> Path:
    """Build only the loader of cpu_manager_state for a kubelet minor version, and return its path.

    Raises:
        UnavailableError: Go or a required module is missing.
    """
    source = (HERE / "cpu_loader" / "main.go").read_bytes()
    directory = CACHE / f"cpu-loader-{VERIFIED_KUBELETS[minor]}"
    program = directory / f"oracle-{hashlib.sha256(source).hexdigest()[:12]}"
    if not program.exists():
        with _locked(directory):
            make_module(VERIFIED_KUBELETS[minor], directory)
            (directory / "main.go").write_bytes(source)
            _go(directory, *_BUILD, "-o", str(program), ".")
    return program


def build_talos() -> Path:
    """Build the oracle for Talos expressions if needed, and return its path.

    Raises:
        UnavailableError: Go or a required module is missing.
    """
    text = (HERE / "talos" / "main.go").read_text(encoding="utf-8")
    directory = CACHE / f"talos-{TALOS}"
    digest = hashlib.sha256(f"{CEL_GO}{text}".encode()).hexdigest()
    program = directory / f"oracle-{digest[:12]}"
    if not program.exists():
        print(f"building the oracle for Talos {TALOS}", flush=True)
        directory.mkdir(parents=True, exist_ok=True)
        module = "github.com/siderolabs/talos/pkg/machinery"
        (directory / "go.mod").write_text(
            f"module oracle\n\ngo {_GO_VERSION}\n\nrequire {module} v{TALOS}\n"
            f"require github.com/google/cel-go v{CEL_GO}\n",
            encoding="utf-8",
        )
        (directory / "main.go").write_text(text, encoding="utf-8")
        _go(directory, *_BUILD, "-o", str(program), ".")
    return program


def build_talos_oom() -> Path:
    """Build the oracle for Talos' OOM victims if needed, and return its path.

    Raises:
        UnavailableError: Go or a required module is missing.
    """
    source = (HERE / "talos_oom" / "main.go").read_bytes()
    directory = CACHE / f"talos-oom-{TALOS_OOM}"
    program = directory / f"oracle-{hashlib.sha256(source).hexdigest()[:12]}"
    if not program.exists():
        talos = "github.com/siderolabs/talos"
        with _locked(directory):
            # Go lets a module import the internal oom package only if its path is beside it.
            (directory / "go.mod").write_text(
                f"module {talos}/internal/app/machined/pkg/controllers/runtime/oracle\n"
                f"go {_GO_VERSION}\n"
                f"require {talos} v{TALOS_OOM}\n"
                f"require {talos}/pkg/machinery v{TALOS_OOM}\n",
                encoding="utf-8",
            )
            (directory / "main.go").write_bytes(source)
            _go(directory, *_BUILD, "-o", str(program), ".")
    return program


def build_talos_config() -> Path:
    """Build the oracle for Talos' machine configurations if needed, and return its path.

    Raises:
        UnavailableError: Go or a required module is missing.
    """
    source = (HERE / "talos_config" / "main.go").read_bytes()
    directory = CACHE / f"talos-config-{TALOS_CONFIG}"
    program = directory / f"oracle-{hashlib.sha256(source).hexdigest()[:12]}"
    if not program.exists():
        talos, rtnetlink = "github.com/siderolabs/talos", "github.com/jsimonetti/rtnetlink/v2"
        module = json.loads(_go(HERE, "mod", "download", "-json", f"{talos}@v{TALOS_CONFIG}"))
        controllers = Path(module["Dir"], "internal/app/machined/pkg/controllers/k8s")
        limits = (controllers / "kubelet_memory_limit.go").read_text(encoding="utf-8")
        with _locked(directory):
            # Talos pins a commit of rtnetlink that not every module proxy has. That module has no
            # part in the validation of memory, so its last release takes its place.
            (directory / "go.mod").write_text(
                f"module oracle\ngo {_GO_VERSION}\n"
                f"require {talos}/pkg/machinery v{TALOS_CONFIG}\n"
                "require k8s.io/kubelet v0.38.0\n"
                "replace github.com/mdlayher/ethtool => "
                "github.com/siderolabs/ethtool v0.6.1-sidero\n"
                f"replace {rtnetlink} => {rtnetlink} v2.3.0\n",
                encoding="utf-8",
            )
            (directory / "main.go").write_bytes(source)
            (directory / "limits.go").write_text(
                limits.replace("package k8s", "package main"), encoding="utf-8"
            )
            _go(directory, *_BUILD, "-o", str(program), ".")
    return program


def kubelet_program(minor: int) -> Path:
    """Return the path of the binary that `build_kubelet` builds for a kubelet minor version."""
    release = VERIFIED_KUBELETS[minor]
    # The name has the version, so that a binary that was built without one is not reused.
    return CACHE / release / f"kubelet-v{release}"


def build_kubelet(minor: int) -> None:
    """Build a kubelet minor version if needed.

    Raises:
        UnavailableError: Go or a required module is missing.
    """
    release = VERIFIED_KUBELETS[minor]
    program = kubelet_program(minor)
    if not program.exists():
        print(f"building kubelet {release}", flush=True)
        # Without this, kubelet reports v0.0.0-master.
        version = f"-ldflags=-X k8s.io/component-base/version.gitVersion=v{release}"
        with _locked(program.parent):
            make_module(release, program.parent)
            package = "k8s.io/kubernetes/cmd/kubelet"
            _go(program.parent, *_BUILD, version, "-o", str(program), package)


def make_module(release: str, directory: Path) -> Path:
    """Create a Go module that can import kubelet, and return kubelet's source directory.

    kubelet's go.mod names its staging modules as v0.0.0; each is replaced by its release.
    """
    directory.mkdir(parents=True, exist_ok=True)
    module_info = _go(HERE, "mod", "download", "-json", f"k8s.io/kubernetes@v{release}")
    source = Path(json.loads(module_info)["Dir"])
    staged = f"v0.{release.removeprefix('1.')}"
    text = (source / "go.mod").read_text(encoding="utf-8")
    text = re.sub(r"(?ms)^replace \(.*?^\)\n|^replace .*?$", "", text)
    text = re.sub(r"(?m)^module .*$", "module oracle", text)
    # The `godebug` line stays, so that the program behaves as that release of kubelet does.
    text = re.sub(r"(?m)^go .*$", f"go {_GO_VERSION}", text)
    names = re.findall(r"(?m)^\s*(k8s\.io/\S+) v0\.0\.0$", text)
    text = text.replace(" v0.0.0\n", f" {staged}\n")
    text += f"\nrequire k8s.io/kubernetes v{release}\n"
    text += "".join(f"replace {name} => {name} {staged}\n" for name in sorted(set(names)))
    (directory / "go.mod").write_text(text, encoding="utf-8")
    shutil.copyfile(source / "go.sum", directory / "go.sum")
    return source


def _select_version_lines(text: str, minor: int) -> str:
    kept = []
    for line in text.splitlines():
        marker = _VERSION_MARKER.search(line)
        if marker is None:
            kept.append(line)
        elif (minor >= int(marker[2])) == (marker[1] == "from") or minor == int(marker[2]):
            kept.append(line[: marker.start()])
    return "\n".join(kept) + "\n"


def _go(directory: Path, *arguments: str) -> str:
    settings = {"GOFLAGS": "-mod=mod -buildvcs=false", "GOTOOLCHAIN": f"go{_GO_VERSION}"}
    try:
        result = subprocess.run(
            ["nice", "go", *arguments],
            check=False,
            cwd=directory,
            env={**os.environ, **settings},
            stdout=subprocess.PIPE,
            text=True,
            timeout=2 * 3600,  # A build also downloads modules, and the first takes an hour.
        )
    except OSError as error:
        raise UnavailableError(f"go: {error.strerror}") from error
    if result.returncode:
        raise UnavailableError(f"go {' '.join(arguments)} failed")
    return result.stdout
