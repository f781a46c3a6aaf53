"""Configuration files of a node, and whether kubelet 1.34.3 can decode them.

tests/conformance/test_decoding.py confirms each of them with that kubelet.
"""

import shutil
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

from memqos.adapters import rebaseline_node
from tests.support.paths import ROOT


MAIN = "var/lib/kubelet/config.yaml"
DROP_INS = "etc/kubelet.d"
API_VERSION = "apiVersion: kubelet.config.k8s.io/v1beta1\n"
KIND = "kind: KubeletConfiguration\n"
HEADER = API_VERSION + KIND
JSON = '{"apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration",\n%s}'
_DRIFTED = ROOT / "examples/worker-1/rebooted"


class Rejected(NamedTuple):
    """The main file and the drop-ins, and the place of the fault in the last of them."""

    files: Sequence[str]
    field: str | None
    line: int | None


def _setting(text: str, field: str | None, line: int | None = 3) -> Rejected:
    return Rejected([HEADER + text], field, line)


REJECTED = {
    "quoted number": _setting('maxPods: "110"', "maxPods"),
    "duration as a number": _setting(
        "evictionPressureTransitionPeriod: 300", "evictionPressureTransitionPeriod"
    ),
    "duration in days": _setting("imageMaximumGCAge: 7d", "imageMaximumGCAge"),
    "null duration": _setting("syncFrequency:", "syncFrequency"),
    "scalar for a list": _setting("clusterDNS: 10.96.0.10", "clusterDNS"),
    "list item": _setting("clusterDNS:\n- a\n- 1", "clusterDNS[1]", 5),
    "map value": _setting("kubeReserved:\n  cpu: 1", "kubeReserved.cpu", 4),
    "no for a string": _setting("clusterDomain: no", "clusterDomain"),
    "overflow": _setting("maxPods: 2147483648", "maxPods"),
    "negative unsigned": _setting("logging: {verbosity: -1}", "logging.verbosity"),
    "quantity": _setting(
        "reservedMemory: [{limits: {memory: 1GB}}]", "reservedMemory[0].limits.memory"
    ),
    "variable": _setting("maxPods: ${PODS}", "maxPods"),
    "template": _setting("maxPods: {{ pods }}", None),
    "beside a key that is not a string": _setting("maxPods: a\n1: b", "maxPods"),
    "indentation": _setting("maxPods: 1\n  port: 2", None, 4),
    "tab": _setting("logging:\n\tverbosity: 1", None, 4),
    "zeros": _setting("\0\0", None, None),
    "decimal in JSON": Rejected([JSON % '"maxPods": 110.0'], "maxPods", 2),
    "comma in JSON": Rejected([JSON % '"maxPods": 110,'], None, 2),
    "empty": Rejected([""], "apiVersion", 1),
    "list": Rejected(["- a"], "apiVersion", 1),
    "no apiVersion": Rejected([KIND], "apiVersion", 1),
    "no kind": Rejected([API_VERSION], "kind", 1),
    "other version": Rejected([HEADER.replace("v1beta1", "v1")], "apiVersion", 1),
    "other kind": Rejected([API_VERSION + "kind: KubeletConfig"], "kind", 2),
    "empty first document": Rejected(["--- ~\n---\n" + HEADER], "apiVersion", 1),
    "drop-in without a header": Rejected([HEADER, "maxPods: 1"], "apiVersion", 1),
    "empty drop-in": Rejected([HEADER, "# maxPods: 1"], "apiVersion", 1),
    "lowercase header in a drop-in": Rejected(
        [HEADER, API_VERSION.lower() + KIND], "apiVersion", 1
    ),
    "lowercase field in a drop-in": Rejected([HEADER, HEADER + "maxpods: a"], "maxpods", 3),
    "used field in a drop-in": Rejected([HEADER, HEADER + "evictionHard: 1"], "evictionHard", 3),
    "repeated key in a drop-in": Rejected([HEADER, HEADER + "port: 1\nport: 2"], "port", 4),
    "key after a merge in a drop-in": Rejected(
        [HEADER, HEADER + "<<: {port: 1}\nport: 2"], "<<", 4
    ),
    "merge after a key in a drop-in": Rejected(
        [HEADER, HEADER + "port: 2\n<<: {port: 1}"], "<<", 4
    ),
    "repeated key in a JSON drop-in": Rejected([HEADER, JSON % '"port": 1, "port": 2'], "port", 2),
}
ACCEPTED = {
    "field of a later version": [HEADER + "memoryReservationPolicy: 1\ntlsCurvePreferences: a"],
    "unknown field": [HEADER + "maxPods: 1\nnodeLabels: {a: 1}\nmaxpods: a"],
    "second document": [HEADER + "---\n" + HEADER + "maxPods: a\nmemoryManagerPolicy: Static"],
    "malformed second document": [HEADER + "---\nb: 1\n a: ["],
    "letter case of the header": [API_VERSION.lower() + "Kind: KubeletConfiguration"],
    "tags and quoted infinity": [f"%YAML 1.1\n---\n{HEADER}maxPods: !!int 1\nproviderID: '.inf'"],
    "escaped apostrophe": [HEADER + 'providerID: "a\\\'b"'],
    "colon before a bracket": [HEADER + "maxPods: 1\nunknown: [a:]"],
    "no-break spaces as indentation": [HEADER + "logging:\n\xa0\xa0verbosity: 2"],
    "zero-width space in a drop-in": [HEADER, HEADER + "\u200bmaxPods: a"],
    "no for a boolean": [HEADER + "serializeImagePulls: no"],
    "nulls": [HEADER + "maxPods:\ncpuCFSQuotaPeriod:\nlogging:\nfeatureGates: {MemoryQoS: ~}"],
    "forms of integers": [HEADER + "maxPods: 110.0\nmaxOpenFiles: 1e6\nport: 0x280a"],
    "number as flushFrequency": [HEADER + "logging: {flushFrequency: 0}"],
    "string as flushFrequency": [HEADER + "logging: {flushFrequency: 5s}"],
    "number as a quantity": [HEADER + "reservedMemory: [{limits: {memory: 1048576}}]"],
    "repeated key": [HEADER + "maxPods: a\nmaxPods: 1"],
    "merges": [HEADER + "<<: {port: 1}\nport: 2", HEADER + "<<: {port: 1}\nmaxPods: 2"],
    "byte order mark": ["\ufeff" + HEADER.replace("\n", "\r\n")],
    "null duration in a drop-in": [HEADER, HEADER + "syncFrequency:"],
    "decimal in a JSON drop-in": [HEADER, JSON % '"maxPods": 110.0'],
    "drop-in that a later one corrects": [HEADER, HEADER + "maxPods: a", HEADER + "maxPods: 1"],
}
#: kubelet accepts these files, but memqos cannot read them.
BEYOND_MEMQOS = {
    "key that is not a string": [HEADER + "1: a"],
    "byte order mark on a later line": [HEADER + "\ufeffmaxPods: 1"],
    "letter case of a setting in a drop-in": [HEADER, HEADER + "KubeReserved: {memory: 1Gi}"],
}
#: kubelet rejects these files, and memqos refuses them without a verdict.
REFUSED = {
    "infinity": [HEADER + "providerID: .inf"],
    "NaN in a drop-in": [HEADER, HEADER + "unknown: [.nan]"],
    "NaN in JSON": [JSON % '"maxPods": 1, "unknown": NaN'],
    "escaped slash": [HEADER + 'providerID: "a\\/b"'],
    "wrong tag": [HEADER + "providerID: !!int a"],
    "YAML 1.2": ["%YAML 1.2\n---\n" + HEADER],
    "second spelling of the header": [HEADER + "apiversion: v1"],
}


def make_node(root: Path, files: Sequence[str], *, has_drift: bool = False) -> Path:
    """Create a node with kubelet 1.34, a main file and drop-ins. Return the last file."""
    shutil.copytree(_DRIFTED, root)
    shutil.rmtree(root / "memqos")
    if not has_drift:
        for state in root.glob("var/lib/kubelet/*_state"):
            state.unlink()
    (root / DROP_INS).mkdir(parents=True)
    flags = f"--config=/{MAIN} --config-dir=/{DROP_INS}"
    names = [MAIN, *(f"{DROP_INS}/{number}.conf" for number in range(1, len(files)))]
    contents = {
        "etc/systemd/system/kubelet.service": f"[Service]\nExecStart=/usr/bin/kubelet {flags}\n",
        "memqos/kubelet-release": "Kubernetes v1.34.3\n",
        **dict(zip(names, files, strict=True)),
    }
    for name, text in contents.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text, encoding="utf-8")
    return root / names[-1]


def static_config() -> str:
    """Return the configuration that the checkpoint of a node with drift was written for."""
    return (_DRIFTED / MAIN).read_text()


def repaired_checkpoint() -> bytes | None:
    """Return the repaired checkpoint of a node with drift whose configuration has no error."""
    return rebaseline_node(_DRIFTED).update.checkpoint
