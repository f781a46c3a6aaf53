"""Compare the CPU time of whole commands, start-up included, with a baseline.

Prints the figures of "Commands" in docs/benchmarks.md. Needs micromamba.
"""

import argparse
import json
import os
import shutil
import sys
from collections.abc import Callable, Iterable
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

from tests.benchmarks._inputs import (
    make_manifests,
    make_node,
    make_node_root,
    make_peaks,
    make_pinned_node,
    make_recording,
    make_workloads,
)
from tests.benchmarks._large_inputs import (
    AUDIT_NOISE,
    KUBELET_NOISE,
    PROGRAM_NOISE,
    as_json,
    as_k0s,
    make_crash_loop,
    make_kernel_journal,
    make_kubelet_journal,
    make_mixed_journal,
    make_node_journal,
    make_pod_list,
    with_prefix,
)
from tests.benchmarks.timing import Command, compare, format_ratios, measure
from tests.support.cluster.control_plane import VERSION
from tests.support.tools.programs import KUSTOMIZE, conda_program


ROOT = Path(__file__).parents[2]
MEMQOS = (sys.executable, "-m", "memqos_cli")
KUBELET_CONFIG = {
    "apiVersion": "kubelet.config.k8s.io/v1beta1",
    "kind": "KubeletConfiguration",
    "memoryReservationPolicy": "TieredReservation",
    "memoryThrottlingFactor": 0.9,
}


class Case(NamedTuple):
    """A command to measure. `prepare` writes input of `size` and returns the command line."""

    label: str
    prepare: Callable[[Path, int], Command]
    size: int = 1

    def __str__(self) -> str:
        return self.label.format(f"{self.size:,}")


def write_config(directory: Path) -> Path:
    path = directory / "kubelet.json"
    path.write_text(json.dumps(KUBELET_CONFIG))
    return path


def write_deployments(directory: Path, count: int) -> Path:
    path = directory / "deployments.yaml"
    path.write_text("".join(make_manifests(count)))
    return path


def plan_cgroups(directory: Path, deployments: int) -> Command:
    options = ("--kubelet-config", write_config(directory), "--capacity", "memory=64Gi")
    return (*MEMQOS, "plan-cgroups", "-f", write_deployments(directory, deployments), *options)


def plan_with_peaks(directory: Path, deployments: int) -> Command:
    path = directory / "peaks.json"
    path.write_text(make_peaks(make_workloads(deployments)))
    return (*plan_cgroups(directory, deployments), "--peaks", path)


def write_kustomizations(directory: Path, count: int) -> Path:
    """Write overlays that each have their own base with two Deployments."""
    manifests = make_manifests(2 * count)
    for number in range(count):
        files = {
            "base/apps.yaml": next(manifests) + next(manifests),
            "base/kustomization.yaml": "resources: [apps.yaml]",
            "production/kustomization.yaml": "resources: [../base]\nnamePrefix: production-",
        }
        for name, text in files.items():
            path = directory / f"apps/{number}/{name}"
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text)
    return directory / "apps"


def with_kustomize(script: str, directory: Path, overlays: int) -> Command:
    """Return a script that gets the overlays' directory as $0, and the plan command as $@."""
    path = f"PATH={conda_program('kustomize', KUSTOMIZE).parent}:{os.environ['PATH']}"
    options = ("--kubelet-config", write_config(directory), "--capacity", "memory=64Gi")
    apps = write_kustomizations(directory, overlays)
    return ("env", path, "sh", "-c", script, apps, *MEMQOS, "plan-cgroups", *options)


def plan_repository(directory: Path, overlays: int) -> Command:
    return with_kustomize('"$@" "$0"', directory, overlays)


def render_and_pipe(directory: Path, overlays: int) -> Command:
    script = 'for app in "$0"/*/production; do kustomize build "$app"; echo ---; done | "$@" -'
    return with_kustomize(script, directory, overlays)


def kubectl_read(path: str | Path) -> Command:
    """Return a kubectl command that only reads the objects in a file."""
    kubectl = shutil.which("kubectl") or conda_program("kubectl", f"kubernetes-client={VERSION}")
    return (kubectl, "label", "--local", "-f", path, "a=b", "-o", "name")


def kubectl_label(directory: Path, deployments: int) -> Command:
    return kubectl_read(write_deployments(directory, deployments))


def validate_checkpoint(_directory: Path, _size: int) -> Command:
    return (*MEMQOS, "validate-checkpoint", "--root", ROOT / "examples/nodes/drifted")


def validate_pinned_node(directory: Path, pods: int) -> Command:
    return (*MEMQOS, "validate-checkpoint", "--root", make_pinned_node(directory, 8, pods))


def validate_rejected_gates(directory: Path, count: int) -> Command:
    node = shutil.copytree(ROOT / "examples/nodes/drifted", directory / "node")
    with (node / "var/lib/kubelet/config.yaml").open("a") as config:
        config.write("featureGates:\n")
        config.writelines(f"  VendorNetworkFeature{number}: true\n" for number in range(count))
    return (*MEMQOS, "validate-checkpoint", "--root", node)


def import_dependencies(_directory: Path, _size: int) -> Command:
    return (sys.executable, "-c", "import attrs, click, json, yaml")


def audit_cgroups(directory: Path, pods: int) -> Command:
    cgroup_root, pod_list = make_node(directory, pods)
    options = ("-f", pod_list, "--kubelet-config", write_config(directory))
    return (*MEMQOS, "audit-cgroups", "--cgroup-root", cgroup_root, *options)


def audit_node(directory: Path, pods: int) -> Command:
    return (*MEMQOS, "audit-cgroups", make_node_root(directory, pods))


def doctor(directory: Path, pods: int) -> Command:
    return (*MEMQOS, "doctor", make_node_root(directory, pods))


def doctor_with_kills(directory: Path, pods: int) -> Command:
    return (*doctor(directory, pods), "--kernel-log", ROOT / "examples/dmesg.txt")


def explain_oom(directory: Path, kills: int) -> Command:
    path = directory / "dmesg.txt"
    path.write_text((ROOT / "tests/data/oom-logs/own-limit.log").read_text() * kills)
    return (*MEMQOS, "explain-oom", path)


def write_mixed_journal(directory: Path, megabytes: int) -> Path:
    path = directory / "journal.txt"
    with path.open("w") as file:
        file.writelines(make_mixed_journal(megabytes * 10**6))
    return path


def explain_journal(directory: Path, megabytes: int) -> Command:
    return (*MEMQOS, "explain-oom", write_mixed_journal(directory, megabytes))


def validate_journal(directory: Path, megabytes: int) -> Command:
    return (*MEMQOS, "validate-checkpoint", write_mixed_journal(directory, megabytes))


def split_journal(directory: Path, megabytes: int) -> Command:
    script = "import sys\nfor line in open(sys.argv[1]): line.split()"
    return (sys.executable, "-c", script, write_mixed_journal(directory, megabytes))


def write_json_journal(directory: Path, megabytes: int) -> Path:
    path = directory / "journal.json"
    text_size = megabytes * 10**6 * 38 // 100  # The rest is the other fields of each record.
    with path.open("w") as file:
        file.writelines(as_json(make_kernel_journal(text_size, 1)))
    return path


def explain_json_journal(directory: Path, megabytes: int) -> Command:
    return (*MEMQOS, "explain-oom", write_json_journal(directory, megabytes))


def decode_json_journal(directory: Path, megabytes: int) -> Command:
    script = "import json, sys\nfor line in open(sys.argv[1]): json.loads(line)"
    return (sys.executable, "-c", script, write_json_journal(directory, megabytes))


def replay_oom(directory: Path, samples: int) -> Command:
    path = directory / "recording.jsonl"
    path.write_text("".join(make_recording(samples, cgroups=250)))
    return (*MEMQOS, "replay-oom", path)


def versus_kubectl(deployments: int) -> tuple[Case, Case]:
    """Pair a plan with a kubectl command that only reads the same file."""
    return (
        Case("`plan-cgroups`, {} Deployments", plan_cgroups, deployments),
        Case("`kubectl label --local` on the same file", kubectl_label, deployments),
    )


def versus_tenth(case: Case) -> tuple[Case, Case]:
    """Pair a case with a baseline that has 10% of its input, to check for linear scaling."""
    return case, case._replace(size=case.size // 10)


AUDIT_OF_NODE = Case("`audit-cgroups` on the same node", audit_node, 110)
IMPORTS = Case("Python importing attrs, click, json and PyYAML", import_dependencies)
SPLIT_JOURNAL = Case("Python splitting each line into words", split_journal, 200)
COMPARISONS = (
    versus_kubectl(100),
    versus_kubectl(3000),
    (
        Case("`plan-cgroups --peaks`, {} Deployments", plan_with_peaks, 5000),
        Case("The same plan without peaks", plan_cgroups, 5000),
    ),
    (
        Case("`plan-cgroups`, {} kustomizations", plan_repository, 50),
        Case("`kustomize build` for each, piped into one plan", render_and_pipe, 50),
    ),
    (Case("`validate-checkpoint`, 2 NUMA nodes and 2 pods", validate_checkpoint), IMPORTS),
    (Case("`validate-checkpoint`, 8 NUMA nodes and {} pods", validate_pinned_node, 250), IMPORTS),
    (
        Case("`validate-checkpoint`, {} rejected feature gates", validate_rejected_gates, 120),
        Case("The same node with one rejected gate", validate_rejected_gates),
    ),
    (Case("`doctor`, {} pods", doctor, 110), AUDIT_OF_NODE),
    (Case("`doctor`, {} pods and 2 OOM kills", doctor_with_kills, 110), AUDIT_OF_NODE),
    (Case("`explain-oom`, {} MB of a mixed journal", explain_journal, 200), SPLIT_JOURNAL),
    (
        Case("`validate-checkpoint`, {} MB of a mixed journal", validate_journal, 200),
        SPLIT_JOURNAL,
    ),
    (
        Case("`explain-oom`, {} MB of a journal in JSON", explain_json_journal, 100),
        Case("Python calling `json.loads` on each line", decode_json_journal, 100),
    ),
    versus_tenth(Case("`audit-cgroups`, {} pods", audit_cgroups, 250)),
    versus_tenth(Case("`explain-oom`, {} kills", explain_oom, 1000)),
    versus_tenth(Case("`replay-oom`, {} samples", replay_oom, 500)),
)


def print_peaks_for_long_logs(selected: str) -> None:
    """Print the peak memory of the selected commands for journals of about 100 MB."""
    size = 100 * 10**6
    node = ROOT / "examples/worker-1/before.tar.gz"
    explain: list[Command] = [("explain-oom",)]
    with_doctor = [*explain, ("doctor", node, "--kernel-log")]
    with_validate = [*explain, ("validate-checkpoint",)]
    kubelet_noise = f"kubelet[900]: E0302 08:00:00.000000 900 {KUBELET_NOISE[0]}"
    journals: dict[str, tuple[Iterable[str], list[Command]]] = {
        "kernel lines": (make_kernel_journal(size, 1), with_doctor),
        "kernel lines as JSON": (as_json(make_kernel_journal(size * 38 // 100, 1)), explain),
        "kernel and containerd lines": (make_kernel_journal(size, 1, is_mixed=True), with_doctor),
        "a mixed journal": (make_mixed_journal(size), with_validate),
        "a mixed journal in German": (with_prefix(make_mixed_journal(size), "de_DE"), explain),
        "audit lines": (make_node_journal(size, AUDIT_NOISE), explain),
        "10,000 programs": (make_node_journal(size, PROGRAM_NOISE), explain),
        "kubelet lines and a kill": (make_node_journal(size, kubelet_noise), explain),
        "kubelet lines and a failed start": (make_kubelet_journal(size), with_validate),
        "k0s lines and a failed start": (
            as_k0s(make_kubelet_journal(size * 48 // 100)),
            with_validate,
        ),
        "a pod list": (make_pod_list(size // 12_300), explain),
        "a crash loop": (make_crash_loop(size), with_validate),
        "a crash loop as JSON": (as_json(make_crash_loop(size * 44 // 100)), with_validate),
    }
    for content, (pieces, readers) in journals.items():
        commands = [argv for argv in readers if selected in f"`{argv[0]}`"]
        if not commands:
            continue
        with TemporaryDirectory() as directory:
            path = Path(directory, "journal.txt")
            with path.open("w", encoding="utf-8") as file:
                file.writelines(pieces)
            megabytes = path.stat().st_size / 10**6
            for argv in commands:
                seconds, _, peak = measure((*MEMQOS, *argv, path))
                label = f"Peak memory of `{argv[0]}`, {megabytes:.0f} MB of {content}"
                print(f"{label}: {peak:.0f} MiB, in {seconds:.1f} CPU seconds", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("command", nargs="?", default="", help="measure only this command")
    parser.add_argument("--rounds", type=int, default=5)
    options = parser.parse_args()
    print("| Command | CPU seconds | Baseline | CPU time ratio (range) |")
    print("| --- | --- | --- | --- |")
    for case, baseline in COMPARISONS:
        if options.command not in case.label:
            continue
        with TemporaryDirectory() as case_dir, TemporaryDirectory() as baseline_dir:
            seconds, ratios = compare(
                case.prepare(Path(case_dir), case.size),
                baseline.prepare(Path(baseline_dir), baseline.size),
                options.rounds,
            )
        print(f"| {case} | {seconds:.2f} | {baseline} | {format_ratios(ratios)} |", flush=True)
    if options.command in "`doctor`":
        with TemporaryDirectory() as directory:
            peak = measure(doctor_with_kills(Path(directory), 110)).peak_mebibytes
        print(f"\nPeak memory of `doctor`, 110 pods and 2 OOM kills: {peak:.0f} MiB")
    print_peaks_for_long_logs(options.command)


if __name__ == "__main__":
    main()
