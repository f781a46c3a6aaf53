"""Builds the judge of a kubelet release: a program that answers with kubelet's own code.

kubelet is a Go module that programs may import. What it does not export is reached by files that
are added to its packages, in a copy. A line that ends in `// from 1.36` or `// until 1.35` is for
these releases alone.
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

from memqos.versions import DEFAULT_KUBELET, VERIFIED_KUBELETS


HERE = Path(__file__).parent
CACHE = HERE.parents[1] / ".cache" / "judge"

#: kubelet 1.38 needs Go 1.27. Go downloads the toolchain if it is not installed.
_TOOLCHAIN = "go1.27.3"
# Optimization and debug information only slow down the build.
_BUILD = ("build", "-trimpath", "-gcflags=all=-N -l -dwarf=false")

#: Release of Talos whose expressions are compared.
TALOS = "1.13.0"
#: The one that this release is built with; its machinery alone asks for an older one.
CEL_GO = "0.28.0"

#: File of `inside` to the package that it goes into.
_INSIDE = {
    "app.go": "cmd/kubelet/app",
    "cm.go": "pkg/kubelet/cm",
    "kuberuntime.go": "pkg/kubelet/kuberuntime",
}
_ONLY = re.compile(r"\s*// (from|until) 1\.([0-9]+)$")


class UnavailableError(Exception):
    """This machine cannot build it: no Go, or no modules."""


def build(minor: int) -> Path:
    """Return the judge of kubelet 1.``minor``, built if it was not yet.

    Raises:
        UnavailableError: it cannot be built here.
    """
    release = VERIFIED_KUBELETS[minor]
    sources = [*sorted(HERE.glob("inside/*.go")), *sorted(HERE.glob("kubelet/*.go"))]
    texts = {source: _of_release(source.read_text(encoding="utf-8"), minor) for source in sources}
    digest = hashlib.sha256("".join(texts.values()).encode()).hexdigest()[:12]
    folder = CACHE / release
    program = folder / f"judge-{digest}"
    if not program.exists():
        with _locked(folder):
            _compile(release, texts, program)
    return program


@contextmanager
def _locked(directory: Path) -> Iterator[None]:
    """Serialize builds, because each one rewrites the sources in the directory."""
    directory.mkdir(parents=True, exist_ok=True)
    with (directory / "build.lock").open("wb") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def _compile(release: str, texts: dict[Path, str], program: Path) -> None:
    folder = program.parent
    print(f"building the judge of kubelet {release}: up to 15 minutes the first time", flush=True)
    module = make_module(release, folder)
    copy = folder / "kubernetes"
    if not copy.exists():
        shutil.copytree(module, copy, copy_function=os.link, ignore=shutil.ignore_patterns("test"))
        subprocess.run(["chmod", "-R", "u+w", str(copy)], check=True)
    with (folder / "go.mod").open("a", encoding="utf-8") as file:
        file.write("replace k8s.io/kubernetes => ./kubernetes\n")
    for stale in [*folder.glob("kubelet/*.go"), *copy.rglob("judge.go")]:
        stale.unlink()
    for source, text in texts.items():
        package = _INSIDE.get(source.name) if source.parent.name == "inside" else None
        target = copy / package / "judge.go" if package else folder / "kubelet" / source.name
        target.parent.mkdir(exist_ok=True)
        target.write_text(text, encoding="utf-8")
    _go(folder, *_BUILD, "-o", str(program), "./kubelet")


def build_admission(minor: int) -> Path:
    """Build the program that admits pods as kubelet 1.`minor` does, and return its path.

    Raises:
        UnavailableError: it cannot be built here.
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


def build_talos() -> Path:
    """Return the judge of expressions, built if it was not yet.

    Raises:
        UnavailableError: it cannot be built here.
    """
    text = (HERE / "talos" / "main.go").read_text(encoding="utf-8")
    folder = CACHE / f"talos-{TALOS}"
    digest = hashlib.sha256(f"{CEL_GO}{text}".encode()).hexdigest()
    program = folder / f"judge-{digest[:12]}"
    if not program.exists():
        print(f"building the judge of Talos {TALOS}", flush=True)
        folder.mkdir(parents=True, exist_ok=True)
        module = "github.com/siderolabs/talos/pkg/machinery"
        (folder / "go.mod").write_text(
            f"module judge\n\ngo 1.25.0\n\nrequire {module} v{TALOS}\n"
            f"require github.com/google/cel-go v{CEL_GO}\n",
            encoding="utf-8",
        )
        (folder / "main.go").write_text(text, encoding="utf-8")
        _go(folder, *_BUILD, "-o", str(program), ".")
    return program


def kubelet_program() -> Path:
    """Return where the default version of kubelet is, or would be: see `build_kubelet`."""
    return CACHE / VERIFIED_KUBELETS[DEFAULT_KUBELET] / "kubelet-program"


def build_kubelet() -> None:
    """Build the default version of kubelet itself, if it was not yet.

    Raises:
        UnavailableError: it cannot be built here.
    """
    program = kubelet_program()
    if not program.exists():
        print(f"building kubelet {program.parent.name}", flush=True)
        with _locked(program.parent):
            make_module(program.parent.name, program.parent)
            _go(program.parent, *_BUILD, "-o", str(program), "k8s.io/kubernetes/cmd/kubelet")


def make_module(release: str, folder: Path) -> Path:
    """Make a module that may import a release of kubelet; return where its source is.

    kubelet's go.mod names its staging modules as v0.0.0; each is replaced by its release.
    """
    folder.mkdir(parents=True, exist_ok=True)
    described = _go(HERE, "mod", "download", "-json", f"k8s.io/kubernetes@v{release}")
    source = Path(json.loads(described)["Dir"])
    staged = f"v0.{release.removeprefix('1.')}"
    text = (source / "go.mod").read_text(encoding="utf-8")
    text = re.sub(r"(?ms)^replace \(.*?^\)\n|^replace .*?$", "", text)
    text = re.sub(r"(?m)^module .*$", "module judge", text)
    names = re.findall(r"(?m)^\s*(k8s\.io/\S+) v0\.0\.0$", text)
    text = text.replace(" v0.0.0\n", f" {staged}\n")
    text += f"\nrequire k8s.io/kubernetes v{release}\n"
    text += "".join(f"replace {name} => {name} {staged}\n" for name in sorted(set(names)))
    (folder / "go.mod").write_text(text, encoding="utf-8")
    shutil.copyfile(source / "go.sum", folder / "go.sum")
    return source


def _of_release(text: str, minor: int) -> str:
    kept = []
    for line in text.splitlines():
        only = _ONLY.search(line)
        if only is None:
            kept.append(line)
        elif (minor >= int(only[2])) == (only[1] == "from") or minor == int(only[2]):
            kept.append(line[: only.start()])
    return "\n".join(kept) + "\n"


def _go(folder: Path, *arguments: str) -> str:
    try:
        done = subprocess.run(
            ["nice", "go", *arguments],
            check=False,
            cwd=folder,
            env={**os.environ, "GOFLAGS": "-mod=mod -buildvcs=false", "GOTOOLCHAIN": _TOOLCHAIN},
            stdout=subprocess.PIPE,
            text=True,
        )
    except OSError as error:
        raise UnavailableError(f"go: {error.strerror}") from error
    if done.returncode:
        raise UnavailableError(f"go {' '.join(arguments)} failed")
    return done.stdout
