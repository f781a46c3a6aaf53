"""Compare memqos with the validator of Talos: python -m tests.conformance.compare_talos_config.

Each case is a configuration that Talos generates, and random patches. All that the patches set
concerns memory or the CPUs of pods, so memqos must fail exactly if Talos rejects the result.
"""

import json
import subprocess
import sys
import tempfile
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from random import Random
from typing import Any, NamedTuple

import yaml

from memqos.base.quantity import MIB
from tests.conformance.build import TALOS_CONFIG, build_talos_config
from tests.support.commands.program import memqos


GENERATED = 600
GIB = 1024 * MIB
DELETE = {"$patch": "delete"}
CAPACITIES = (2 * GIB, 16 * GIB, 64 * GIB - 1_234_944, 300 * MIB)

SIZES = ("384Mi", "1GiB", "1.5 GiB", "2g", "512m", "1,500MB", 2**30, "1.1Gi", "12GiB", "50MiB", "")
BAD_SIZES = ("0", 0, "-1GiB", "2 gigs", "1e9", " 1GiB", "1..5Gi", "20EiB", True, ["1GiB"], "10%")
PERCENTAGES = ("1%", "10%", "25%", "33%", "50%", "75%", "100%", "+40%")
BAD_LIMITS = ("0%", "62.5%", "50.0%", "150%", "-5%", "50 %", "%", 75, 0.5, "8EiB", *BAD_SIZES[:-1])
CPU_LISTS = ("2-7", "1,3", 2)
BAD_CPU_LISTS = ("", "2 - 7", "7-2", "1000", "all")
CGROUPS = (
    "/system",
    "/podruntime",
    "/kubepods",
    "taloscontainers/",
    "/virtualmachines.partition",
    "/system/extensions",
)
#: Settings that kubelet accepts. Talos rejects some of them beside some documents.
FIELDS: tuple[dict[str, Any], ...] = (
    {"systemReserved": {"memory": "256Mi"}},
    {"systemReserved": {"cpu": "100m"}},
    {"kubeReserved": {"memory": "128Mi"}},
    {"kubeReserved": {"cpu": "100m"}},
    {"evictionHard": {"memory.available": "5%"}},
    {"evictionHard": {"memory.available": "1Gi"}},
    {"evictionHard": {"nodefs.available": "5%"}},
    {"cgroupDriver": "cgroupfs"},
    {"cgroupDriver": "systemd"},
    {"cgroupsPerQOS": False, "enforceNodeAllocatable": ["none"]},
    {"enforceNodeAllocatable": ["none"]},
    {"enforceNodeAllocatable": ["pods"]},
    {"memoryManagerPolicy": "None"},
    {"memoryManagerPolicy": "Static", "reservedMemory": [{"limits": {"memory": "484Mi"}}]},
    {"cpuManagerPolicy": "static"},
    {"cpuManagerPolicy": "none"},
    {"reservedSystemCPUs": "0"},
    {"maxPods": 200},
)
FLAGS = {
    "system-reserved": "memory=256Mi",
    "kube-reserved": "cpu=100m",
    "kube_reserved": "memory=128Mi",
    "system-reserved-cgroup": "/system",
    "kube-reserved-cgroup": "/taloscontainers",
    "enforce-node-allocatable": "pods",
    "cgroups-per-qos": "true",
    "cgroup-root": "/",
    "cgroup-driver": "cgroupfs",
    "memory-manager-policy": "None",
    "reserved-memory": "0:memory=484Mi",
    "eviction-hard": "memory.available<200Mi",
    "config-dir": "/var/kubelet.d",
    "cpu-manager-policy": "none",
    "reserved-cpus": "0",
    "max-pods": "200",
}


class Case(NamedTuple):
    """A query for the oracle."""

    files: list[str]
    capacity: int


def rarely(random: Random, usual: Any, *others: Any) -> Any:
    """Return `usual`, or else one of the `others`."""
    return random.choice(others) if random.random() < 0.07 else usual


def workload_document(random: Random) -> dict[str, Any]:
    """Return a WorkloadResourceConfig."""
    body: dict[str, Any] = {}
    if random.random() < 0.4:
        size = rarely(random, random.choice(SIZES), *BAD_SIZES, DELETE)
        body["reserved"] = rarely(random, {"memory": size}, {"memroy": size}, "1GiB", DELETE, {})
    for root, chance in (("kubepods", 0.6), ("taloscontainers", 0.2), ("virtualMachines", 0.3)):
        if random.random() < chance:
            limit = rarely(random, random.choice(PERCENTAGES * 2 + SIZES), *BAD_LIMITS, DELETE)
            memory = rarely(random, {"limit": limit}, limit, {"max": limit}, {}, DELETE)
            body[root] = rarely(random, {"memory": memory}, {}, None, DELETE, {"limit": limit})
    body = rarely(random, body, DELETE, {**body, "kubePods": {}}, {**body, "apiVersion": "v1"})
    return {"apiVersion": "v1alpha1", "kind": "WorkloadResourceConfig", **body}


def partition_document(random: Random) -> dict[str, Any]:
    """Return a CPUPartitionConfig."""
    body: dict[str, Any] = {"system": {"cpus": "0-1"}}
    if random.random() < 0.7:
        cpus = rarely(random, random.choice(CPU_LISTS), *BAD_CPU_LISTS)
        body["kubepods"] = rarely(random, {"cpus": cpus}, {}, {"cpu": cpus}, DELETE)
    return {"apiVersion": "v1alpha1", "kind": "CPUPartitionConfig", **rarely(random, body, DELETE)}


def kubelet_document(random: Random) -> dict[str, Any]:
    """Return a KubeletConfig."""
    fields, flags = dict(random.choice(FIELDS)), {}
    if random.random() < 0.3:
        name = random.choice(("system", "kube"))
        enforced = f"{name}-reserved{random.choice(('', '', '-compressible'))}"
        fields["enforceNodeAllocatable"] = ["pods", enforced]
        fields[f"{name}ReservedCgroup"] = random.choice(CGROUPS)
    if random.random() < 0.35:
        flags = dict([random.choice(list(FLAGS.items()))])
    return {
        "apiVersion": "v1alpha1",
        "kind": "KubeletConfig",
        "config": fields,
        "extraArgs": flags,
    }


def random_case(random: Random, bases: list[str]) -> Case:
    """Return a generated configuration with one or more patches."""
    documents = [workload_document(random) for _ in range(random.choice((0, 1, 1, 1, 2)))]
    if random.random() < 0.25:
        documents.append(partition_document(random))
    if random.random() < 0.15:
        documents.append({"apiVersion": "v1alpha1", "kind": "WorkloadResourceConfig", **DELETE})
    if random.random() < 0.6 or not documents:
        documents.append(kubelet_document(random))
    base, patches = random.choice(bases), [yaml.safe_dump(document) for document in documents]
    layouts = [[base, *patches]] * 20 + [[base, "---\n".join(patches)]] * 5
    if documents[0]["kind"] != "KubeletConfig":  # People append a patch to the generated file.
        layouts.append([f"{base}---\n{patches[0]}", *patches[1:]])
    return Case(random.choice(layouts), random.choice(CAPACITIES))


def report(directory: Path, files: list[str], *arguments: str) -> Any:
    """Return the JSON report of a memqos command for these files."""
    paths = [directory / f"{index}.yaml" for index in range(len(files))]
    for path, text in zip(paths, files, strict=True):
        path.write_text(text, encoding="utf-8")
    return memqos(*arguments, *(f"--kubelet-config={path}" for path in paths), "-o", "json").json


def differences(directory: Path, case: Case, files: list[str], talos: Any) -> Iterator[str]:
    """Describe each wrong answer for `files`, which are those of `case` or their merged form."""
    check = report(directory, files, "validate-checkpoint")
    blames_talos = any(finding["code"] == "config-undecodable" for finding in check["findings"])
    if blames_talos != ("refused" in talos) or (blames_talos and check["status"] != "FAIL"):
        yield f"validate-checkpoint: {check}"
    if "refused" in talos:
        return

    patches = "".join(case.files[1:])
    if check["status"] == "UNKNOWN" and "config-dir" not in patches:  # Drop-ins are not passed.
        yield f"validate-checkpoint: {check}"

    plan = report(directory, files, "plan-cgroups", f"--capacity={case.capacity}")
    blames_limit = any("limits kubepods" in finding["message"] for finding in plan["findings"])
    if blames_limit != ("failed" in talos):
        yield f"plan-cgroups: {plan}"
    # Without a limit, kubelet's own settings can replace the reservation, or add to it.
    knows_reservation = talos["hasLimit"] or "KubeletConfig" not in patches
    allocatable = case.capacity - talos["reserved"]
    has_values = knows_reservation and plan["status"] != "FAIL"
    if has_values and plan["nodeAllocatableBytes"] != allocatable:
        yield f"allocatable memory is not {allocatable}: {plan}"


def compare_configurations(seed: int = 1) -> int:
    """Print each wrong result and a summary; return the number of wrong results."""
    program = build_talos_config()
    roles = ("worker", "controlplane")
    bases = [subprocess.check_output([program, role], text=True) for role in roles]
    random = Random(seed)
    cases = [random_case(random, bases) for _ in range(GENERATED)]
    queries = "".join(f"{json.dumps(case._asdict())}\n" for case in cases)
    responses = subprocess.check_output([program], input=queries, text=True).splitlines()

    counts = Counter(wrong=0)
    with tempfile.TemporaryDirectory() as directory:
        for case, talos in zip(cases, map(json.loads, responses), strict=True):
            merged = talos.pop("merged", None)
            wrong = list(differences(Path(directory), case, case.files, talos))
            if merged:
                wrong += differences(Path(directory), case, [merged], talos)
            outcome = next(iter(talos.keys() & {"refused", "failed"}), "accepted")
            counts["wrong" if wrong else outcome] += 1
            if wrong:
                print(*case.files[1:], f"Talos: {talos}", *wrong, sep="\n", flush=True)
    print(f"Talos {TALOS_CONFIG}, {len(cases)} configurations: {dict(counts)}", flush=True)
    return counts["wrong"]


if __name__ == "__main__":
    sys.exit(1 if compare_configurations() else 0)
