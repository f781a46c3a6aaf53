"""Pod lists and journals of the size that large clusters have."""

import json
import random
import time
from collections.abc import Iterable, Iterator
from functools import lru_cache
from itertools import count, cycle, islice
from string import Template
from textwrap import indent

import yaml

from tests.benchmarks._inputs import DEPLOYMENT
from tests.support.paths import ROOT


NODE = ROOT / "examples/worker-1"
PODS_PER_NODE = 30
REPLICAS = (1, 1, 2, 2, 2, 3, 3, 3, 5, 6, 10, 20, 30, 100)
TIME, EPOCH = "2026-03-02T08:00:00Z", 1772438400
KILLED = json.dumps({"terminated": {"exitCode": 137, "reason": "OOMKilled", "finishedAt": TIME}})
CONDITIONS = "PodReadyToStartContainers Initialized Ready ContainersReady PodScheduled"
# What the control plane adds to a pod template.
SPEC_DEFAULTS = """
nodeName: node-$node
dnsPolicy: ClusterFirst
enableServiceLinks: true
priority: 0
restartPolicy: Always
schedulerName: default-scheduler
terminationGracePeriodSeconds: 30
tolerations:
- {effect: NoExecute, key: node.kubernetes.io/not-ready, operator: Exists, tolerationSeconds: 60}
- {effect: NoExecute, key: node.kubernetes.io/unreachable, operator: Exists, tolerationSeconds: 60}
volumes:
- name: kube-api-access-$id
  projected:
    defaultMode: 420
    sources:
    - serviceAccountToken: {expirationSeconds: 3607, path: token}
    - configMap: {name: kube-root-ca.crt, items: [{key: ca.crt, path: ca.crt}]}
    - downwardAPI: {items: [{path: namespace, fieldRef: {fieldPath: metadata.namespace}}]}
"""
KERNEL_NOISE = (
    "cni0: port {0}(veth{0:08x}) entered forwarding state",
    (
        "DROP IN=eth0 OUT= MAC=02:00:00:00:00:01:02:00:00:00:00:02:08:00 SRC=192.0.2.9 "
        "DST=192.0.2.1 LEN=60 TOS=0x00 PREC=0x00 TTL=63 ID={0} DF PROTO=TCP SPT=40000 DPT=8080 "
        "WINDOW=64240 RES=0x00 SYN URGP=0"
    ),
)
CONTAINERD_NOISE = (
    'containerd[812]: time="2026-03-02T08:00:00.000000000Z" level=info msg="StartContainer for '
    '\\"{0:064x}\\" returns successfully"'
)
PROGRAM_NOISE = "job-{1}[7]: finished the request {0:064x}"
AUDIT_NOISE = (
    'kernel: audit: type=1400 audit(1772438400.000:{0}): apparmor="DENIED" operation="open" '
    'profile="cri-containerd.apparmor.d" name="/proc/1/oom_score_adj" pid=7 comm="app"'
)
KUBELET_NOISE = (
    (
        'pod_workers.go:1324] "Error syncing pod, skipping" err="back-off 5m0s restarting failed '
        'container=app" pod="team-0/app-{0}" podUID="00000000-0000-4000-8000-{0:012x}"'
    ),
    (
        'log.go:32] "ContainerStatus from runtime service failed" err="not found" '
        'containerID="{0:064x}"'
    ),
)
# The programs of a node that take turns in its journal, after the prefix's time and host.
MIXED_NOISE = (
    *(f"kubelet[900]: E%m%d %H:%M:%S.000000     900 {message}" for message in KUBELET_NOISE),
    CONTAINERD_NOISE,
    *(f"kernel: {message}" for message in KERNEL_NOISE),
    "systemd[1]: Started cri-containerd-{0:064x}.scope - libcontainer container {0:064x}.",
    "systemd-networkd[640]: cali{0:011x}: Gained carrier",
    "sshd[{1}]: Connection closed by 192.0.2.9 port {1} [preauth]",
)
# How journalctl starts a line, by its options or locale. {0} is a time and {1} the node.
JOURNAL_PREFIXES = {
    "short": "%b %d %H:%M:%S {1}",
    "short-precise": "%b %d %H:%M:%S.000001 {1}",
    "short-iso": "%Y-%m-%dT%H:%M:%S+0000 {1}",
    "short-iso-precise": "%Y-%m-%dT%H:%M:%S.000001+00:00 {1}",
    "short-full": "%a %Y-%m-%d %H:%M:%S UTC {1}",
    "short-monotonic": "[{0:12.6f}] {1}",
    "short-delta": "[{0:12.6f} <    0.000004 >] {1}",
    "short-unix": "17724{0:05}.000001 {1}",
    "no-hostname": "%b %d %H:%M:%S",
    "de_DE": "Mär %d %H:%M:%S {1}",
    "fr_FR": "févr. %d %H:%M:%S {1}",
    "ja_JP": " 3月 %d %H:%M:%S {1}",
}
FAILED_START = (
    (
        'policy_static.go:755] "Memory states for the NUMA node and resource are different" '
        'field="TotalMemSize" TotalMemSize1=68719476736 TotalMemSize2=68677533696'
    ),
    (
        'kubelet.go:1704] "Failed to start ContainerManager" err="start memory manager error: '
        '[memorymanager] the expected machine state is different from the real one"'
    ),
)


def make_pod_list(pods: int) -> Iterator[str]:
    """Yield a list as kubectl prints it, with the pods of `NODE`. One pod in 200 was killed."""
    own = json.loads((NODE / "pods.json").read_text())["items"]
    yield '{\n    "apiVersion": "v1",\n    "items": [\n'
    yield ",\n".join(_format_item({"apiVersion": "v1", "kind": "Pod", **pod}) for pod in own)
    for number, workload in enumerate(islice(_workloads(), pods - len(own))):
        text = _pod_template(workload).substitute(
            id=f"{number:012x}", node=number // PODS_PER_NODE
        )
        yield ",\n" + text.replace('"LAST_STATE"', "{}" if number % 200 else KILLED)
    yield '\n    ],\n    "kind": "List"\n}\n'


def _format_item(pod: object) -> str:
    return indent(json.dumps(pod, indent=4, sort_keys=True), " " * 8)


def _workloads() -> Iterator[int]:
    """Yield the workload of each pod, so that replicas are spread over nodes."""
    rng = random.Random(1)
    for first in count(step=60):
        batch = [each for each in range(first, first + 60) for _ in range(rng.choice(REPLICAS))]
        yield from rng.sample(batch, len(batch))


@lru_cache
def _pod_template(workload: int) -> Template:
    rng = random.Random(workload)
    request = rng.choice([64, 100, 128, 200, 256, 384, 512, 768, 1024, 2048])
    limit = request * rng.choice([1, 2, 2, 4])
    text = DEPLOYMENT.format(number=workload, team=workload % 40, request=request, limit=limit)
    pod = yaml.load(text, yaml.CSafeLoader)["spec"]["template"]
    (app,) = containers = pod["spec"]["containers"]
    if workload % 4 == 0:
        del app["resources"]["limits"]
    elif workload % 8 == 1:
        app["resources"]["limits"] = app["resources"]["requests"]
    if workload % 3 == 0:
        containers.append({**app, "name": "proxy"})
    owner = f"app-{workload}-5d8f7c9b6d"
    pod["metadata"] |= {
        "name": f"{owner}-$id",
        "namespace": f"team-{workload % 40}",
        "uid": "00000000-0000-4000-8000-$id",
        "ownerReferences": [{"kind": "ReplicaSet", "name": owner, "controller": True}],
    }
    defaults = yaml.load(SPEC_DEFAULTS, yaml.CSafeLoader)
    defaults["volumes"] += pod["spec"]["volumes"]
    pod["spec"] |= defaults
    pod["status"] = {
        "phase": "Running",
        "hostIP": "2001:db8::$node",
        "conditions": [
            {"type": name, "status": "True", "lastProbeTime": None, "lastTransitionTime": TIME}
            for name in CONDITIONS.split()
        ],
        "containerStatuses": [
            {
                **{key: container[key] for key in ("name", "image", "resources", "volumeMounts")},
                "allocatedResources": container["resources"]["requests"],
                "containerID": f"containerd://{index:052x}$id",
                "imageID": f"{container['image']}@sha256:{workload:064x}",
                "state": {"running": {"startedAt": TIME}},
                "lastState": "LAST_STATE",
            }
            for index, container in enumerate(containers)
        ],
    }
    return Template(_format_item({"apiVersion": "v1", "kind": "Pod", **pod}))


def make_kernel_journal(size: int, kills: int, *, is_mixed: bool = False) -> Iterator[str]:
    """Yield `size` bytes of unrelated messages, with real OOM reports at even intervals.

    In a mixed journal, a line of containerd follows each unrelated line of the kernel.
    """
    others = [CONTAINERD_NOISE] if is_mixed else []
    noise = tuple(line for text in KERNEL_NOISE for line in (f"kernel: {text}", *others))
    return _make_journal(size, "worker-1", noise, _oom_report(), kills)


def make_kubelet_journal(size: int) -> Iterator[str]:
    """Yield `size` bytes of unrelated messages, followed by a failed start."""
    prefix = "worker-1 kubelet[900]: E%m%d %H:%M:%S.000000     900"
    return _make_journal(size, prefix, KUBELET_NOISE, FAILED_START, 1)


def make_node_journal(size: int, noise: str) -> Iterator[str]:
    """Yield `size` bytes of one unrelated message, followed by an OOM report."""
    return _make_journal(size, "worker-1", (noise,), _oom_report(), 1)


def make_mixed_journal(size: int) -> Iterator[str]:
    """Yield `size` bytes in which programs take turns, then an OOM report and a failed start."""
    header = "kubelet[900]: E%m%d %H:%M:%S.000000     900"
    faults = (*_oom_report(), *(f"{header} {message}" for message in FAILED_START))
    return _make_journal(size, "worker-1", MIXED_NOISE, faults, 1)


def make_crash_loop(size: int) -> Iterator[str]:
    """Yield `size` bytes of the example's failed start, which systemd repeats every 12 seconds."""
    lines = (NODE / "kubelet.log").read_text().splitlines()
    messages = [line.split(maxsplit=3)[3] for line in lines]
    for number in count():
        now, pid = time.gmtime(EPOCH + 12 * number), 1000 + number
        head = time.strftime("%b %d %H:%M:%S worker-1", now)
        clock = time.strftime("%m%d %H:%M:%S", now)
        text = f"{head} systemd[1]: Started kubelet.service.\n"
        text += f"{head} kubelet[{pid}]: Flag --cgroup-driver has been deprecated\n"
        for index, message in enumerate(messages):
            text += f"{head} kubelet[{pid}]: I{clock}.{index:06} {pid:7} {message}\n"
        yield text
        size -= len(text)
        if size < 0:
            return


def with_prefix(journal: Iterable[str], style: str) -> Iterator[str]:
    """Give the lines of a journal one of the `JOURNAL_PREFIXES`."""
    for piece in journal:
        for line in piece.splitlines(keepends=True):
            _, _, clock, node, rest = line.split(" ", 4)
            yield f"{_prefix(style, clock, node)} {rest}"


@lru_cache
def _prefix(style: str, clock: str, node: str) -> str:
    now = time.strptime(f"2026-03-11 {clock}", "%Y-%m-%d %H:%M:%S")
    seconds = now.tm_hour * 3600 + now.tm_min * 60 + now.tm_sec
    return time.strftime(JOURNAL_PREFIXES[style].format(seconds, node), now)


def as_k0s(journal: Iterable[str]) -> Iterator[str]:
    """Convert a journal of kubelet to that of k0s, with a line of containerd after each line."""
    for piece in journal:
        for line in piece.splitlines():
            head, _, rest = line.partition(" kubelet[")
            start = f'{head} k0s[236]: time="2026-03-02 08:00:00" level=info msg='
            yield f"{start}{json.dumps(rest.partition(': ')[2])} component=kubelet stream=stderr\n"
            yield f'{start}"StartContainer returns" component=containerd stream=stderr\n'


def as_json(journal: Iterable[str]) -> Iterator[str]:
    """Convert a journal from text to the format of journalctl -o json."""
    rng = random.Random(0)
    lines = (line for piece in journal for line in piece.splitlines())
    for number, line in enumerate(lines):
        _, _, _, node, writer, message = line.split(" ", 5)
        program, _, pid = writer.rstrip("]:").partition("[")
        record = {
            "__CURSOR": f"s={1:032x};i={number:x};b={2:032x};m={number:x};x={number:016x}",
            "__REALTIME_TIMESTAMP": str((EPOCH + number // 20) * 10**6),
            "_BOOT_ID": f"{2:032x}",
            "_HOSTNAME": node,
            "_TRANSPORT": "stdout" if pid else "kernel",
            "_PID": pid,
            "SYSLOG_IDENTIFIER": program,
            "MESSAGE": message,
        }
        # journalctl takes the fields from a hash table, so each record has another order.
        shuffled = dict(rng.sample(list(record.items()), len(record)))
        yield json.dumps(shuffled, separators=(",", ":")) + "\n"


def _oom_report() -> tuple[str, ...]:
    log = (ROOT / "tests/data/oom-logs/own-limit.log").read_text()
    return tuple(f"kernel: {line.partition('] ')[2]}" for line in log.splitlines())


def _make_journal(
    size: int, prefix: str, noise: tuple[str, ...], fault: tuple[str, ...], faults: int
) -> Iterator[str]:
    written = 0
    head = f"%b %d %H:%M:%S {prefix}"
    programs = cycle(range(10_000))
    for number in range(1, faults + 1):
        while written < size * number // faults:
            now = time.gmtime(EPOCH + written // 4000)
            lines = (f"{head} {line.format(written, next(programs))}\n" for line in noise)
            text = time.strftime("".join(lines), now)
            written += len(text)
            yield text
        yield from (time.strftime(f"{head} {line}\n", now) for line in fault)
