"""Test the manifests in examples/kubernetes."""

import re
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from memqos.adapters.oom.watch_outputs import Counters
from memqos_cli.collectors import MetricsCache
from memqos_cli.output.oom.watch import watch_metrics
from tests.support.cluster.schemas import validator
from tests.support.commands.program import memqos
from tests.support.docs.examples import EXAMPLES, KUBERNETES, documents
from tests.support.memory_qos.cgroups import POD as POD_UID
from tests.support.memory_qos.cgroups import make_cgroup_host
from tests.support.tools.programs import run_tool


MANIFESTS = [
    item
    for name in ("namespace", "network-policy", "daemonset")
    for item in documents(KUBERNETES / "base" / f"{name}.yaml")
]
WATCH_MANIFESTS = documents(KUBERNETES / "components/oom-watcher/daemonset.yaml")
POD = next(item for item in MANIFESTS if item["kind"] == "DaemonSet")["spec"]["template"]["spec"]
CONTAINERS = [*POD["initContainers"], *POD["containers"]]
BY_NAME = [pytest.param(container, id=container["name"]) for container in CONTAINERS]


@pytest.mark.sweep
@pytest.mark.parametrize(
    "manifest",
    [*MANIFESTS, *WATCH_MANIFESTS],
    ids=lambda item: f"{item['kind']}-{item['metadata']['name']}",
)
def test_manifest_fits_the_kubernetes_schema(manifest: dict[str, Any]) -> None:
    kind = f"{manifest['apiVersion']}/{manifest['kind']}"

    assert [error.message for error in validator(kind).iter_errors(manifest)] == []


def test_schema_rejects_a_misspelled_field() -> None:
    broken = next(
        item
        for item in documents(KUBERNETES / "base/daemonset.yaml")
        if item["kind"] == "DaemonSet"
    )
    broken["spec"]["template"]["spec"]["containers"][0]["securityContext"]["privilged"] = True

    (error,) = validator("apps/v1/DaemonSet").iter_errors(broken)
    assert "privilged" in error.message


@pytest.mark.parametrize("manifests", [MANIFESTS, WATCH_MANIFESTS])
def test_quota_admits_critical_pods_as_gke_requires(manifests: list[dict[str, Any]]) -> None:
    by_kind = {item["kind"]: item for item in (*MANIFESTS, *manifests)}
    quota, pods = by_kind["ResourceQuota"], by_kind["DaemonSet"]
    (expression,) = quota["spec"]["scopeSelector"]["matchExpressions"]

    assert quota["metadata"]["namespace"] == pods["metadata"]["namespace"]
    assert pods["spec"]["template"]["spec"]["priorityClassName"] in expression["values"]


@pytest.mark.parametrize("container", BY_NAME)
def test_container_has_least_privilege(container: dict[str, Any]) -> None:
    context = container["securityContext"]
    added = ["SYS_ADMIN"] if container["name"] == "iomem" else None

    assert context["readOnlyRootFilesystem"] is True
    assert context["allowPrivilegeEscalation"] is False
    assert context["capabilities"]["drop"] == ["ALL"]
    assert context["capabilities"].get("add") == added
    assert "privileged" not in context


@pytest.mark.parametrize("container", BY_NAME)
def test_container_is_burstable_with_limits(container: dict[str, Any]) -> None:
    requests, limits = container["resources"]["requests"], container["resources"]["limits"]

    assert set(requests) == set(limits) == {"cpu", "memory"}
    assert requests["memory"] != limits["memory"]
    assert requests["cpu"] != limits["cpu"]


def test_pod_shares_nothing_with_the_host_but_volumes() -> None:
    assert not {"hostPID", "hostIPC", "hostNetwork"} & set(POD)
    assert POD["automountServiceAccountToken"] is False
    assert POD["securityContext"]["seccompProfile"] == {"type": "RuntimeDefault"}
    assert POD["tolerations"] == [{"operator": "Exists"}]
    assert POD["priorityClassName"] == "system-node-critical"


def test_only_the_monitoring_namespace_reaches_the_metrics_ports() -> None:
    policies = [item["spec"] for item in MANIFESTS if item["kind"] == "NetworkPolicy"]
    (policy,) = (item for item in policies if "Ingress" in item["policyTypes"])
    source = {"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "monitoring"}}}

    assert policy["podSelector"] == {}
    assert policy["ingress"] == [{"from": [source], "ports": [{"port": "metrics"}]}]


def test_no_host_mount_is_writable() -> None:
    host = {volume["name"] for volume in POD["volumes"] if "hostPath" in volume}
    writable = {
        mount["name"]
        for container in CONTAINERS
        for mount in container["volumeMounts"]
        if not mount.get("readOnly")
    }

    assert host & writable == set()


def test_secrets_in_the_kubelet_directory_are_masked() -> None:
    mounts = {item["mountPath"]: item["name"] for item in POD["containers"][0]["volumeMounts"]}
    covered = {path for path, name in mounts.items() if name == "empty"}

    assert covered == {f"/host/var/lib/kubelet/{name}" for name in ("pods", "plugins", "pki")}


# Runs memqos, and prints what it opened and listed.
WATCHED = """
import sys
seen = set()
def hook(event, arguments):
    if event in ("open", "os.listdir", "os.scandir") and isinstance(arguments[0], str):
        seen.add(arguments[0])
sys.addaudithook(hook)
from memqos_cli.run import run
run(sys.argv[1:])
print(*sorted(seen), sep="\\n", file=sys.stderr)
"""


# Optional inputs: kubelet flags and the drop-ins that only they name (see the comment in the
# manifest), pod names (unused in metrics), the page size, the capture time, and files that exist
# only in snapshots. The signs of a distribution affect only advice, unless they are in the kubelet
# configuration itself.
NOT_MOUNTED = re.compile(
    r"/host/(proc(/1/\w+)?|proc/(self/smaps|stat|swaps|uptime)|memqos/(captured-at|node-name)"
    r"|(etc|run|lib|usr/(local/)?lib)/systemd/system/.*|etc/default/kubelet"
    r"|run/systemd/generator[.a-z]*/.*"
    r"|etc/sysconfig/kubelet|var/log/(pods|containers)|memqos/kubelet-(release|root-dir|running)"
    r"|memqos/kubelet-arg-source"
    r"|etc/os-release|etc/kubernetes/kubelet.conf|memqos/distribution"
    r"|etc(/kubelet|/kubernetes(/kubelet)?|/openshift/kubelet.conf.d)?"
    r"|etc/rancher/.*|var/snap/microk8s/.*)"
)


@pytest.mark.sweep
@pytest.mark.parametrize("command", ["serve-metrics", "watch-oom"])
def test_each_file_that_is_read_is_mounted(command: str, tmp_path: Path) -> None:
    host = make_cgroup_host(tmp_path / "host")
    (tmp_path / "run/memqos").mkdir(parents=True)
    shutil.copy(host / "proc/iomem", tmp_path / "run/memqos/iomem")
    manifests = WATCH_MANIFESTS if command == "watch-oom" else MANIFESTS
    manifest = next(item for item in manifests if item["kind"] == "DaemonSet")
    (container,) = manifest["spec"]["template"]["spec"]["containers"]
    arguments = [
        argument.replace("$(POD_UID)", POD_UID)
        for argument in container["args"]
        if not argument.startswith(("--listen", "--node"))
    ]
    # serve-metrics collects once, then exits because it cannot bind this address.
    arguments.append("--once" if command == "watch-oom" else "--listen=192.0.2.1:0")
    local_arguments = [re.sub("(^|=)/", rf"\1{tmp_path}/", argument) for argument in arguments]

    process = subprocess.run(
        [sys.executable, "-c", WATCHED, *local_arguments],
        capture_output=True, text=True, check=False, timeout=120,
    )  # fmt: skip

    read = {
        line.removeprefix(str(tmp_path))
        for line in process.stderr.splitlines()
        if line.startswith(str(host))
    }
    mounts = tuple(mount["mountPath"] for mount in container["volumeMounts"])
    assert read
    assert "collector failed" not in process.stderr
    missing = [path for path in read if not path.startswith(mounts)]
    assert [path for path in missing if not NOT_MOUNTED.fullmatch(path)] == []


def test_rules_use_metrics_that_memqos_writes(tmp_path: Path) -> None:
    host = make_cgroup_host(tmp_path / "host")
    for usage in host.glob("sys/fs/cgroup/**/memory.current"):
        usage.with_name("memory.events").write_text("high 1\n")
        fields = "avg10=0.00 avg60=0.00 avg300=0.00 total=1\n"
        usage.with_name("memory.pressure").write_text(f"some {fields}full {fields}")
    outputs = [
        memqos(name, "--root", host, "-o", "prometheus").out
        for name in ("validate-checkpoint", "audit-cgroups")
    ]
    outputs.append(MetricsCache({"audit": str}, int, max_age_ns=0).render())
    lines = "\n".join([*outputs, watch_metrics(Counters())]).splitlines()
    exported = {line.split()[2] for line in lines if line.startswith("# TYPE")}
    used = {
        word
        for path in KUBERNETES.glob("prometheus*-rules.yaml")
        for rule in documents(path)[0]["groups"][0]["rules"]
        for word in re.findall(r"(?<![:\w])(?:memqos|kubelet)_\w+", rule["expr"])
    }

    assert used <= exported
    assert {"memqos_kubelet_starts", "memqos_kernel_image_bytes"} <= used


@pytest.mark.tools
@pytest.mark.parametrize("node", ["corrupt", "drifted", "lost-dimm"])
def test_prometheus_accepts_the_metrics(node: str) -> None:
    root = EXAMPLES / "nodes" / node
    text = memqos("validate-checkpoint", "--root", root, "-o", "prometheus").out

    process = run_tool("promtool", "check", "metrics", input=text)

    assert text != ""
    assert (process.returncode, process.stdout, process.stderr) == (0, "", "")
