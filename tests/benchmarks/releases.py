"""Compare the CPU time of a plan of Flux releases with that of tools that only render them.

Those are flux-local, and flate if it is on PATH. Each tool has a first run with an empty cache,
and a later run after one release has changed. Needs micromamba.
"""

import argparse
import os
import shutil
import subprocess
import sys
from contextlib import chdir
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from typing import NamedTuple

from tests.benchmarks.timing import Command, format_ratios, measure
from tests.support.repository.gitops import flux_source, helm_release, to_yaml
from tests.support.tools.programs import FLUX, HELM, KUSTOMIZE, PIP_INSTALL, conda_program


MEMQOS = (sys.executable, "-m", "memqos_cli")
PROGRAMS = {"helm": HELM, "kustomize": KUSTOMIZE, "flux": FLUX}
RELEASES_PER_FOLDER = 10
SIDECARS = "        {{- with .Values.sidecars }}{{ toYaml . | nindent 8 }}{{ end }}\n"
# flate takes the work tree for a GitRepository with the URL of its remote. Nothing listens here.
URL = "https://127.0.0.1:0/shop"
# A common library chart, such as that of app-template, has about this many files.
HELPERS = 170
HELPER_LINE = "{{- if .flagN }}\nkeyN: {{ .valueN | quote }}\n{{- end }}\n"


class Runs(NamedTuple):
    """The CPU seconds of one tool in one round."""

    first: float
    later: float


def write_chart(chart: Path) -> None:
    """Write the chart that `helm create` makes, with sidecars and a library of templates."""
    chart.parent.mkdir(parents=True)
    subprocess.run(["helm", "create", chart], check=True, capture_output=True)
    template = chart / "templates/deployment.yaml"
    containers = "      containers:\n"
    template.write_text(template.read_text().replace(containers, containers + SIDECARS))
    body = "".join(HELPER_LINE.replace("N", str(line)) for line in range(12))
    for number in range(HELPERS):
        text = f'{{{{- define "helper{number}" }}}}\n{body}{{{{- end }}}}\n'
        (chart / f"templates/_helper{number}.tpl").write_text(text)


def write_repository(root: Path, count: int) -> None:
    """Write releases of one chart, in kustomizations of ten."""
    write_chart(root / "charts/shop")
    subprocess.run(["git", "init", "--quiet", root], check=True)
    subprocess.run(["git", "remote", "add", "origin", URL], cwd=root, check=True)

    cluster = [flux_source("GitRepository", "self", url=URL, interval="1m")]
    for first in range(0, count, RELEASES_PER_FOLDER):
        folder = root / f"apps/team-{first}"
        folder.mkdir(parents=True)
        names = [f"app-{number}" for number in range(first, first + RELEASES_PER_FOLDER)]
        for number, name in enumerate(names, first):
            release = helm_release(name, interval="1m", values=make_values(number))
            (folder / f"{name}.yaml").write_text(to_yaml(release))
        resources = [f"{name}.yaml" for name in names]
        (folder / "kustomization.yaml").write_text(to_yaml({"resources": resources}))
        cluster.append(flux_kustomization(folder.name))
    (root / "cluster").mkdir()
    (root / "cluster/apps.yaml").write_text(to_yaml(*cluster))


def make_values(number: int) -> dict[str, object]:
    """Return values with a block. Every fifth release has another that needs markers."""
    block = {"requests": {"memory": f"{100 + number}Mi"}, "limits": {"memory": "2Gi"}}
    values: dict[str, object] = {"resources": block}
    if number % 5 == 0:
        limits = {"limits": {"memory": "64Mi"}}
        values["sidecars"] = [{"name": "proxy", "image": "proxy", "resources": limits}]
    return values


def flux_kustomization(name: str) -> dict[str, object]:
    source = {"kind": "GitRepository", "name": "self"}
    return {
        "apiVersion": "kustomize.toolkit.fluxcd.io/v1",
        "kind": "Kustomization",
        "metadata": {"name": name, "namespace": "shop"},
        "spec": {"path": f"./apps/{name}", "sourceRef": source, "interval": "1m", "prune": True},
    }


def install_flux_local(directory: Path) -> Path:
    subprocess.run([conda_program("python", "python=3.13"), "-m", "venv", directory], check=True)
    install = f"'{directory}/bin/python' {PIP_INSTALL} flux-local"
    subprocess.run(["sh", "-c", install], check=True)
    return directory / "bin/flux-local"


def run_twice(command: Command) -> Runs:
    """Run a command with an empty cache, change one release, and run it again."""
    file = Path("apps/team-0/app-1.yaml")
    original = file.read_text()
    with TemporaryDirectory() as cache:
        isolated = ("env", "-u", "CI", f"XDG_CACHE_HOME={cache}", *command)
        first = measure(isolated).cpu_seconds
        file.write_text(original.replace("2Gi", "3Gi"))
        later = measure(isolated).cpu_seconds
    file.write_text(original)
    return Runs(first, later)


def print_table(rounds: list[dict[str, Runs]]) -> None:
    print("| Run | CPU seconds | Baseline | Ratio |\n| --- | --- | --- | --- |")
    for run in Runs._fields:
        own = [getattr(times["memqos"], run) for times in rounds]
        for name in sorted(rounds[0].keys() - {"memqos"}):
            others = [getattr(times[name], run) for times in rounds]
            ratios = format_ratios([a / b for a, b in zip(own, others, strict=True)])
            print(f"| {run.title()} | {median(own):.1f} | {name} | {ratios} |")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--releases", type=int, default=60)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--memory", action="store_true", help="also plan ten times as many")
    options = parser.parse_args()
    for name, package in PROGRAMS.items():
        os.environ["PATH"] = f"{conda_program(name, package).parent}:{os.environ['PATH']}"

    with TemporaryDirectory() as directory:
        small, large = Path(directory, "small"), Path(directory, "large")
        write_repository(small, options.releases)
        flux_local = install_flux_local(Path(directory, "venv"))
        commands: dict[str, Command] = {
            "memqos": (*MEMQOS, "plan-cgroups", "."),
            "flux-local": (flux_local, "build", "all", "--enable-helm", "cluster"),
        }
        if flate := shutil.which("flate"):
            commands["flate"] = (flate, "build", "all", "--path", "cluster")
        with chdir(small):
            for command in commands.values():  # This loads the programs from the disk.
                measure((*command, "--help"))
            rounds = [
                {name: run_twice(command) for name, command in commands.items()}
                for _ in range(options.rounds)
            ]
        print_table(rounds)

        if options.memory:
            write_repository(large, 10 * options.releases)
            peak = measure((*MEMQOS, "plan-cgroups", large)).peak_mebibytes
            print(f"Peak memory for {10 * options.releases:,} releases: {peak:.0f} MiB")


if __name__ == "__main__":
    main()
