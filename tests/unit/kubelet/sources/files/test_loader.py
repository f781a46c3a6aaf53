"""Tests for loading a kubelet configuration from each input format."""

import json
from base64 import b64encode
from gzip import compress
from pathlib import Path
from textwrap import indent
from types import MappingProxyType
from typing import Any
from urllib.parse import quote

import pytest

from memqos.core import parse_iomem
from memqos.errors import InputError
from memqos.formats.api_fields import FieldValidation
from memqos.kubelet.config import same_settings, unknown_reservations
from memqos.kubelet.sources.files.loader import check_passed_types, parse_fragment, parse_kubelet
from memqos.kubelet.sources.settings.effective import effective_config
from memqos.kubelet.sources.settings.merging import apply_overlay


REPORTS = Path(__file__).parents[4] / "data" / "inputs"
CONFIG = {"memoryManagerPolicy": "Static", "kubeReserved": {"memory": "1Gi"}}
TYPED = {"apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration", **CONFIG}
ARGUMENTS = ["memory-manager-policy=Static", "kube-reserved=memory=1Gi"]
TEXT = "kind: KubeletConfiguration\nmemoryManagerPolicy: Static\nkubeReserved: {memory: 1Gi}\n"
MACHINE = {"type": "MachineConfigs.config.talos.dev"}
TALOS = {"version": "v1alpha1", "machine": {"type": "worker", "kubelet": {"extraConfig": CONFIG}}}
DATA_URL = f"data:text/plain;base64,{b64encode(json.dumps(TYPED).encode()).decode()}"
FORMS = {
    "kubelet": TYPED,
    "configz": {"kubeletconfig": CONFIG},
    "configz without its name": {"enableServer": True, **CONFIG},
    "OpenShift": {"kind": "KubeletConfig", "spec": {"kubeletConfig": CONFIG}},
    "HyperShift": {
        "kind": "ConfigMap",
        "data": {
            "config": json.dumps({"kind": "KubeletConfig", "spec": {"kubeletConfig": CONFIG}}),
        },
    },
    "ConfigMap": {"kind": "ConfigMap", "data": {"kubelet": json.dumps(TYPED)}},
    "k0s": {"kind": "ConfigMap", "data": {"a": "{}", "kubeletConfiguration": json.dumps(TYPED)}},
    "kubeadm flags": {
        "kind": "InitConfiguration",
        "nodeRegistration": {
            "kubeletExtraArgs": [
                {"name": "memory-manager-policy", "value": "Static"},
                {"name": "kube-reserved", "value": "memory=1Gi"},
            ]
        },
    },
    "EKS": {"kind": "NodeConfig", "spec": {"kubelet": {"config": CONFIG}}},
    "EKS flags": {
        "kind": "NodeConfig",
        "spec": {"kubelet": {"flags": [f"--{text}" for text in ARGUMENTS]}},
    },
    "Karpenter": {"kind": "EC2NodeClass", "spec": {"kubelet": CONFIG}},
    "Talos": TALOS,
    "Talos patch": {"machine": TALOS["machine"]},
    "talosctl": {"metadata": MACHINE, "spec": json.dumps(TALOS)},
    "KubeletSpec": {"metadata": {}, "spec": {"config": TYPED, "args": ["--node-ip=::1"]}},
    "k3s": {"kubelet-arg": ARGUMENTS, "token": "x"},
}


@pytest.mark.parametrize("form", FORMS)
def test_every_object_format_yields_the_same_settings(form: str) -> None:
    config = effective_config(parse_fragment(json.dumps(FORMS[form]).encode(), "f"), "f")
    assert config.memory_manager_policy == "Static"
    assert config.kube_reserved == {"memory": "1Gi"}


@pytest.mark.parametrize(
    "text",
    [
        'KUBELET_KUBEADM_ARGS="--memory-manager-policy=Static --kube-reserved=memory=1Gi"\n',
        "/usr/bin/kubelet --memory-manager-policy=Static --kube-reserved=memory=1Gi",
        "--memory-manager-policy=Static\n--kube-reserved=memory=1Gi\n",
    ],
)
def test_flags_alone_add_a_note_about_defaults(text: str) -> None:
    fragment = parse_fragment(text.encode(), "f")
    assert effective_config(fragment, "f").kube_reserved == {"memory": "1Gi"}
    assert fragment.notes == (
        "this result assumes kubelet's defaults for settings that the flags do not specify",
    )


UNIT = """
# /lib/systemd/system/kubelet.service
[Service]
ExecStart=/usr/bin/kubelet
# /etc/systemd/system/kubelet.service.d/10-kubeadm.conf
[Service]
Environment="KUBELET_CONFIG_ARGS=--config=/etc/k.yaml" KUBELET_ROOT=--root-dir=/k
EnvironmentFile=-/etc/default/kubelet
Environment=KUBELET_EXTRA_ARGS='--memory-manager-policy=Static --kube-reserved memory=1Gi'
ExecStart=
ExecStart=/usr/bin/kubelet $KUBELET_CONFIG_ARGS ${KUBELET_ROOT} \\
  $KUBELET_UNKNOWN $KUBELET_EXTRA_ARGS
"""
K3S = "--kubelet-arg=memory-manager-policy=Static --kubelet-arg kube-reserved=memory=1Gi"
NODE_CONFIG = f"---\nkind: NodeConfig\nspec: {json.dumps({'kubelet': {'config': CONFIG}})}\n"
SCRIPT = (
    "#!/bin/bash\nset -e  # this node's own\n/etc/eks/bootstrap.sh mine --kubelet-extra-args "
    "'--memory-manager-policy=Static --kube-reserved=memory=1Gi' --use-max-pods false\n"
)
MIME = f"""MIME-Version: 1.0
Content-Type: multipart/mixed; boundary="//"

--//
Content-Type: text/x-shellscript

echo hello
--//
Content-Type: application/node.eks.aws

{NODE_CONFIG}
--//--
"""
COMPRESSED = b64encode(compress(json.dumps(TYPED).encode())).decode()
FILES = [{"path": "/etc/motd", "content": "hello"}, {"encoding": "gz+b64", "content": COMPRESSED}]
IGNITION = {
    "ignition": {"version": "3.4.0"},
    "storage": {"files": [{"contents": {"source": f"data:,{quote(json.dumps(TYPED))}"}}]},
    "systemd": {"units": [{"name": "docker.service", "contents": "[Service]\nExecStart=/d"}]},
}


@pytest.mark.parametrize(
    ("text", "note"),
    [
        (UNIT, "kubelet also reads /etc/default/kubelet, which was not provided"),
        (UNIT, "kubelet also reads /etc/k.yaml"),
        (f"k3s server {K3S}", "no eviction threshold"),
        (f"[Service]\nExecStart=/usr/local/bin/k3s \\\n    server \\\n  {K3S}\n", "no eviction"),
        (SCRIPT.splitlines()[-1], "this result assumes kubelet's defaults"),
    ],
)
def test_unit_or_launcher_yields_settings_and_assumptions(text: str, note: str) -> None:
    config = effective_config(parse_fragment(text.encode(), "f"), "f")
    assert config.memory_manager_policy == "Static"
    assert config.kube_reserved == {"memory": "1Gi"}
    assert note in " ".join(config.notes)


STATUS = """\
\u25cf kubelet.service - kubelet: The Kubernetes Node Agent
     Loaded: loaded (/lib/systemd/system/kubelet.service; enabled)
     CGroup: /system.slice/kubelet.service
             \u2514\u25007 kubelet --memory-manager-policy=Static --kube-reserved=memory=1Gi

May 17 08:00:01 n1 kubelet[7]: Flag --kube-reserved has been deprecated
"""


OPENSHIFT_UNIT = """[Service]
EnvironmentFile=/etc/node-sizing.env
ExecStart=/usr/bin/kubelet \\
  --config=/etc/kubernetes/kubelet.conf \\
  --system-reserved=memory=${SYSTEM_RESERVED_MEMORY}
"""
MACHINE_CONFIG = f"""kind: MachineConfig
spec:
  config:
    storage:
      files:
      - path: /etc/kubernetes/kubelet.conf
        contents: {{source: '{DATA_URL}'}}
    systemd:
      units:
      - contents: |
{indent(OPENSHIFT_UNIT, " " * 10)}"""


def talosctl_output(**specs: str) -> str:
    """Return what ``talosctl get machineconfig -o yaml`` prints for these resource IDs."""
    return "---\n".join(
        f"node: a\nmetadata: {json.dumps({**MACHINE, 'id': name})}\n"
        f"spec: |\n{indent(spec, '    ')}"
        for name, spec in specs.items()
    )


TALOS_WORKER = "version: v1alpha1\nmachine:\n  type: worker\n"
TALOS_IMAGE = "image: ghcr.io/siderolabs/kubelet:v1.35.2"
TALOS_STAGED = f"{TALOS_WORKER}  kubelet: {{extraConfig: {{memoryThrottlingFactor: 0.5}}}}\n"


@pytest.mark.parametrize("saved", [{}, {"persistent": TALOS_STAGED}])
@pytest.mark.parametrize(
    "kubelet",
    [
        f"  kubelet:\n    {TALOS_IMAGE}\n    extraConfig: {json.dumps(CONFIG)}\n",
        f"---\napiVersion: v1alpha1\nkind: KubeletConfig\n{TALOS_IMAGE}\nconfig: {CONFIG}\n",
    ],
)
def test_talosctl_output_is_read_like_its_active_configuration(
    kubelet: str, saved: dict[str, str]
) -> None:
    config = parse_kubelet(talosctl_output(**saved, v1alpha1=TALOS_WORKER + kubelet))
    assert (config.source.minor_version, config.memory_manager_policy) == (35, "Static")
    assert config == parse_kubelet(TALOS_WORKER + kubelet)


def test_error_in_talosctl_output_has_its_line_in_the_file() -> None:
    text = talosctl_output(v1alpha1=f"{TALOS_WORKER}  kubelet:\n    extraConfig: [1]\n")
    with pytest.raises(InputError) as raised:
        parse_kubelet(text)
    assert raised.value.line == 8


def test_machine_config_with_any_drop_in_for_kubelet_is_refused() -> None:
    drop_in = {"name": "20-sizes.conf", "contents": "[Service]\nEnvironmentFile=/etc/sizes\n"}
    spec = {"config": {"systemd": {"units": [{"name": "kubelet.service", "dropins": [drop_in]}]}}}
    text = f"kind: MachineConfig\nspec: {json.dumps(spec)}\n---\n{TEXT}"

    with pytest.raises(InputError, match=r"systemd\.units\[0\]"):
        parse_fragment(text.encode(), "f")


def test_unrelated_objects_are_ignored() -> None:
    text = f"kind: MachineConfig\nspec: {{}}\n---\nkind: ConfigMap\n---\n{TEXT}"
    assert (
        effective_config(parse_fragment(text.encode(), "f"), "f").memory_manager_policy == "Static"
    )


@pytest.mark.parametrize("flags", ["$KUBELET_ARGS", "--node-ip=${IP}"])
def test_unread_environment_file_is_named_and_leaves_an_overlay(flags: str) -> None:
    unit = f"[Service]\nEnvironmentFile=/etc/k.env\nExecStart=/usr/bin/kubelet {flags}\n"
    config = effective_config(parse_fragment(unit.encode(), "f"), "f")
    assert "/etc/k.env" in " ".join(config.notes)
    assert (config.source.is_overlay, config.source.missing_files) == (True, ("/etc/k.env",))


def test_empty_feature_gates_flag_keeps_the_gates_of_the_file() -> None:
    unit = parse_fragment(b"[Service]\nExecStart=kubelet --v=2 --feature-gates=${G}\n", "u")
    file = parse_fragment(b"kind: KubeletConfiguration\nfeatureGates: {A: true}\n", "f")
    assert effective_config(apply_overlay(file, unit), "f").feature_gates == {"A": True}


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("", "f: the file is empty. Pass a valid KubeletConfiguration"),
        ("# nothing\n", "f: the file is empty"),
        ("memoryThrottlingFactor: 0.9\n", "and 'kind: KubeletConfiguration'"),
        (
            "kubelet-arg: {max-pods: 5}\n",
            "f: line 1: $['kubelet-arg']: the value must be a list of NAME=VAL",
        ),
        ("kind: KubeletConfigurations\n", "did you mean KubeletConfiguration?"),
        ("kind: Pod\n", "kind 'Pod'. Pass a valid KubeletConfiguration"),
        (
            "kubeletconfig: {1: 2, maxPods: 3}\n",
            "f: line 1: $.kubeletconfig: the key 1 is the number",
        ),
        ("[1]", "neither an object nor kubelet's flags"),
        ("kind: KubeletConfig\nspec: {}\n", "f: the KubeletConfig has no spec.kubeletConfig"),
        (
            "kind: PerformanceProfile\nmetadata: {name: x}\n",
            "kubeletconfig/performance-NAME",
        ),
        ("kubelet-arg: [resreved-memory=0:memory=1]\n", "Did you mean --reserved-memory?"),
        ("--frobnicate --all", "no kubelet flags"),
        ("kubelet-arg: [frobnicate=1]\n", "f: kubelet has no flag --frobnicate"),
        ("kind: KubeletConfiguration\nfoo: 1\n", "has no KubeletConfiguration fields"),
        (
            "kind: KubeletConfiguration\napiVersion: v1\n",
            "f: line 2: $.apiVersion: the API version must be kubelet",
        ),
        ("kind: KubeletConfiguration\n---\nkind: KubeletConfiguration\n", "2 KubeletConfig"),
    ],
)
def test_invalid_input_raises_with_a_description(text: str, message: str) -> None:
    with pytest.raises(InputError) as caught:
        effective_config(parse_fragment(text.encode(), "f"), "f")
    assert message in str(caught.value)


@pytest.mark.parametrize(
    ("text", "line"),
    [
        ('// From the first node\n{"kubeletconfig": {"maxPods": 10}}', 1),
        ('{ /* Edited */ "kubeletconfig": {"maxPods": 10}}', 1),
        ('{"kubeletconfig": {"maxPods": 10,\n// Edited\n"memoryThrottlingFactor": 90}}', 2),
        ('{"kubeletconfig": {"maxPods": 10}}\n\n//Edited', 3),
    ],
)
def test_comment_in_json_is_refused_at_its_line(text, line):
    with pytest.raises(InputError, match="comment") as caught:
        parse_fragment(text.encode(), "f")

    assert (caught.value.source, caught.value.line) == ("f", line)


def test_slashes_in_a_json_string_are_no_comment():
    text = json.dumps({"kubeletconfig": {"maxPods": 10, "providerID": "a // /* b"}})

    assert parse_fragment(text.encode(), "f").fields["maxPods"] == 10


@pytest.mark.parametrize(
    "text",
    [
        "# Flags\n--memory-manager-policy=Static\n--kube-reserved=memory=1Gi\n",
        "kubelet \\\n  --memory-manager-policy=Static \\\n  --kube-reserved=memory=1Gi\n",
        "# Flags\nKUBELET_A=--memory-manager-policy=Static\nOPTS=--kube-reserved=memory=1Gi\n",
    ],
)
def test_flags_can_have_lines_that_end_in_a_bare_carriage_return(text):
    config = parse_kubelet(text.replace("\n", "\r"))

    assert config.memory_manager_policy == "Static"
    assert same_settings(config, parse_kubelet(text))


def test_error_in_a_nested_config_has_the_line_of_the_file() -> None:
    text = "kind: KubeletConfig\nspec:\n  kubeletConfig:\n    evictionHard: 5\n"
    with pytest.raises(InputError, match=r"^f: line 4: \$\.evictionHard: "):
        effective_config(parse_fragment(text.encode(), "f"), "f")


def test_unknown_field_follows_the_validation_mode() -> None:
    text = "kind: KubeletConfiguration\nmemoryThrotlingFactor: 0.9\nmaxPods: 5\n"
    fragment = parse_fragment(text.encode(), "f")
    assert effective_config(fragment, "f").source.misspelled_fields == {
        "memoryThrotlingFactor": "memoryThrottlingFactor"
    }
    assert effective_config(fragment, "f", FieldValidation.IGNORE).source.misspelled_fields == {}
    with pytest.raises(InputError, match=r"^f: line 2: \$\.memoryThrotlingFactor: unknown"):
        effective_config(fragment, "f", FieldValidation.STRICT)


def test_mistakes_in_the_wrapping_object_are_reported() -> None:
    text = b"version: v1alpha1\nmachine: {kubelet: {image: x, extraconfig: {maxPods: 5}}}"
    assert "did you mean extraConfig?" in " ".join(parse_fragment(text, "f").notes)
    with pytest.raises(InputError, match="kind: the kind must be KubeletConfiguration"):
        parse_fragment(b'{"kubeletconfig": {"kind": "Pod", "maxPods": 5}}', "f")


def test_drop_in_merges_maps_but_flag_replaces_them() -> None:

    def read(**fields: object) -> bytes:
        return json.dumps({"kind": "KubeletConfiguration", **fields}).encode()

    base = parse_fragment(
        read(kubeReserved={"memory": "1Gi", "cpu": "1"}, cgroupRoot="/a"), "base"
    )
    drop_in = parse_fragment(
        read(kubeReserved={"cpu": None, "pid": "9"}, evictionHard={"nodefs.available": "5%"}), "d"
    )
    merged = effective_config(apply_overlay(base, drop_in), "f")
    assert merged.kube_reserved == {"memory": "1Gi", "pid": "9"}
    assert merged.cgroup_root == "/a"
    assert merged.memory_available == "100Mi"
    flags = parse_fragment(b"--kube-reserved=memory=2Gi", "flags")
    assert effective_config(apply_overlay(base, flags), "f").kube_reserved == {"memory": "2Gi"}


def test_process_list_needs_exactly_one_kubelet() -> None:
    server = "root 7 kube-apiserver --kubelet-client-key=x --feature-gates=MemoryQoS=false"
    kubelet = "root 8 /usr/bin/kubelet --kube-reserved=memory=1Gi"
    config = effective_config(parse_fragment(f"{server}\n{kubelet}\n".encode(), "f"), "f")
    assert (dict(config.kube_reserved), dict(config.feature_gates)) == ({"memory": "1Gi"}, {})
    with pytest.raises(InputError, match="2 kubelets"):
        parse_fragment(f"{kubelet}\n{kubelet}\n".encode(), "f")


def test_only_bare_flags_are_an_overlay() -> None:
    flags = parse_fragment(b"--kube-reserved=memory=1Gi", "f")
    assert effective_config(flags, "f").source.is_overlay
    command = parse_fragment(b"/usr/bin/kubelet --kube-reserved=memory=1Gi", "f")
    assert not effective_config(command, "f").source.is_overlay
    complete = parse_fragment(json.dumps({"kubeletconfig": {"maxPods": 5}}).encode(), "f")
    assert not effective_config(apply_overlay(complete, flags), "f").source.is_overlay


def test_k3s_plus_key_appends_to_kubelet_arg() -> None:
    text = b"kubelet-arg: [kube-reserved=memory=1Gi]\nkubelet-arg+: memory-manager-policy=Static"
    config = effective_config(parse_fragment(text, "f"), "f")
    assert (config.kube_reserved, config.memory_manager_policy) == ({"memory": "1Gi"}, "Static")


def test_k3s_plus_key_above_kubelet_arg_is_refused() -> None:
    text = b"kubelet-arg+: [kube-reserved=memory=1Gi]\nkubelet-arg: [memory-manager-policy=Static]"

    with pytest.raises(InputError) as refusal:
        parse_fragment(text, "f")

    assert refusal.value.line == 1


def test_kubelet_config_in_a_list_is_read() -> None:
    config = {"kind": "KubeletConfig", "spec": {"kubeletConfig": CONFIG}}
    text = json.dumps({"kind": "List", "items": [{"kind": "ConfigMap", "data": {}}, config]})
    parsed = effective_config(parse_fragment(text.encode(), "f"), "f")
    assert parsed.memory_manager_policy == "Static"


UNKNOWN_FIELDS = {"a": 1, "b": {"c": True}}


@pytest.mark.parametrize(
    "form",
    [
        UNKNOWN_FIELDS,
        {"kind": "KubeletConfiguration", **UNKNOWN_FIELDS},
        {"kubeletconfig": UNKNOWN_FIELDS},
        {"kind": "KubeletConfig", "spec": {"kubeletConfig": UNKNOWN_FIELDS}},
        {"kind": "Other", "spec": UNKNOWN_FIELDS},
        {"kind": "EC2NodeClass", "spec": {"kubelet": UNKNOWN_FIELDS}},
        {"kind": "NodeConfig", "spec": {"kubelet": UNKNOWN_FIELDS}},
        {"kind": "NodeConfig", "spec": {"kubelet": {"config": UNKNOWN_FIELDS}}},
        {"machine": {"kubelet": UNKNOWN_FIELDS}},
        {"kubelet-arg": ["a=1"]},
        {"kind": "JoinConfiguration", "nodeRegistration": {"kubeletExtraArgs": UNKNOWN_FIELDS}},
    ],
)
def test_config_without_any_known_field_raises(form: dict[str, Any]) -> None:
    with pytest.raises(InputError):
        effective_config(parse_fragment(json.dumps(form).encode(), "f"), "f")


def test_many_blank_lines_do_not_hang_the_parsers() -> None:
    assert parse_fragment(b" \n" * 500_000 + b"--v=2 --node-ip=::1", "f").is_partial
    assert parse_iomem(" \n" * 500_000).size_bytes is None


FLAG_LOG = """\
I1110 10:00:00.1  1042 flags.go:64] FLAG: --config="{}"
I1110 10:00:00.1  1042 flags.go:64] FLAG: --memory-manager-policy="Static"
I1110 10:00:00.1  1042 flags.go:64] FLAG: --system-reserved="memory=1Gi"
"""


def test_logged_flags_are_accepted_only_without_a_config_file() -> None:
    config = effective_config(parse_fragment(FLAG_LOG.format("").encode(), "f"), "f")
    assert (config.memory_manager_policy, config.system_reserved) == ("Static", {"memory": "1Gi"})
    with pytest.raises(InputError, match="logs flag defaults"):
        parse_fragment(FLAG_LOG.format("/k.yaml").encode(), "f")


def test_file_after_flags_is_not_treated_as_a_drop_in() -> None:
    flags = parse_fragment(b"--kube-reserved=memory=1Gi", "f")
    file = parse_fragment(b"kind: KubeletConfiguration\nevictionHard: {pid.available: 1%}", "f")
    config = effective_config(apply_overlay(flags, file), "f")
    assert (config.memory_available, config.kube_reserved) == (None, {"memory": "1Gi"})


NODE_CONFIG = "kind: NodeConfig\nspec: {kubelet: %s}"
ALL_RESERVATIONS = ["systemReserved", "kubeReserved", "evictionHard"]
REGISTRATION = "nodeRegistration: {kubeletExtraArgs: {cpu-manager-policy: static}}"
OPENSHIFT_FILE = """\
kind: KubeletConfiguration
authentication: {x509: {clientCAFile: /etc/kubernetes/kubelet-ca.crt}}
"""
UNKNOWN_RESERVATIONS = [
    (NODE_CONFIG % "{config: {maxPods: 9}}", ["kubeReserved"]),
    (NODE_CONFIG % "{config: {kubeReserved: {cpu: '1'}}}", ["kubeReserved"]),
    (NODE_CONFIG % "{config: {kubeReserved: {memory: 1Gi}}}", []),
    (NODE_CONFIG % "{flags: [--kube-reserved=cpu=1]}", []),
    (
        NODE_CONFIG % "{config: {evictionHard: {nodefs.available: 5%}}}",
        ["kubeReserved", "evictionHard"],
    ),
    ("apiVersion: node.eks.aws/v1alpha1\nkind: NodeConfig", ["kubeReserved"]),
    ("kind: EC2NodeClass\nspec: {kubelet: {maxPods: 9}}", ["kubeReserved"]),
    ("kind: NodePool\nspec: {template: {spec: {kubelet: {maxPods: 9}}}}", ["kubeReserved"]),
    ("nodeGroups: [{kubeletExtraConfig: {maxPods: 9}}]", ["kubeReserved"]),
    ("/etc/eks/bootstrap.sh c --kubelet-extra-args --cpu-manager-policy=static", ["kubeReserved"]),
    ("kind: KubeletConfig\nspec: {kubeletConfig: {maxPods: 9}}", ["systemReserved"]),
    ("kind: KubeletConfig\nspec: {kubeletConfig: {systemReserved: {memory: 1Gi}}}", []),
    ("machine: {kubelet: {extraConfig: {maxPods: 9}}}", ["systemReserved"]),
    ("machine: {type: worker, kubelet: {extraConfig: {maxPods: 9}}}", []),
    ("kubelet --config=k.yaml --kube-reserved=memory=1Gi", ["systemReserved", "evictionHard"]),
    ("KUBELET_EXTRA_ARGS=--memory-manager-policy=Static", ALL_RESERVATIONS),
    (f"kind: JoinConfiguration\n{REGISTRATION}", ALL_RESERVATIONS),
    (f"kind: InitConfiguration\n{REGISTRATION}", []),
    ("kubelet-arg: [config=k.yaml]", ALL_RESERVATIONS),
    (OPENSHIFT_FILE, ["systemReserved"]),
    (f"{OPENSHIFT_FILE}systemReserved: {{memory: 1Gi}}", []),
    ("kubelet-arg: [cpu-manager-policy=static]", []),
    ("kind: KubeletConfiguration\nmaxPods: 9", []),
]


@pytest.mark.parametrize(("text", "names"), UNKNOWN_RESERVATIONS)
def test_reservation_that_a_tool_adds_is_unknown_unless_stated(
    text: str, names: list[str]
) -> None:
    assert (
        list(unknown_reservations(effective_config(parse_fragment(text.encode(), "f"), "f")))
        == names
    )


VARIABLE = "[Service]\nEnvironment=A=" + "a" * 60_000 + "\nExecStart=kubelet "


KUBELET = "/usr/bin/kubelet --kube-reserved=memory=1Gi"
OTHER = "--system-reserved=memory=8Gi"
EXTRA = 'KUBELET_EXTRA_ARGS="--kube-reserved=memory=1Gi"'
SUPPORTED = {
    "systemctl status": STATUS,
    "ps": f"UID PID CMD\nroot 8 {KUBELET}\nroot 9 grep kubelet\n",
    "cmdline": KUBELET.replace(" ", "\0") + "\0",
    "CRLF command": "kubelet --v=2 \\\r\n  --kube-reserved \\\r\n memory=1Gi\r\n",
    "CRLF unit": "[Service]\r\nExecStart=kubelet \\\r\n --kube-reserved=memory=1Gi\r\n",
    "CRLF env file": f"A=1\r\n{EXTRA}\r\n",
    "hash in a value": "kubelet --node-labels=a#b --kube-reserved=memory=1Gi",
    "flag in a value": f"{KUBELET} --node-labels='a: b {OTHER}'",
    "switch": f"{KUBELET} --fail-swap-on -v 2",
    "unneeded variables": f"{KUBELET} --node-ip $IP --hostname-override=$(hostname -f)",
    "command comments": f"# it's {OTHER} \\\n{KUBELET} # {OTHER}\n",
    "reassigned": f"KUBELET_EXTRA_ARGS={OTHER}\nexport {EXTRA} # {OTHER}\n",
    "emptied": f"KUBELET_ARGS='{OTHER}'\n{EXTRA}\nKUBELET_ARGS=\n",
    "multi-line variable": 'KUBELET_ARGS="--v=2 \\\n--kube-reserved=memory=1Gi"\n',
    "unit semicolon": f"[Service]\nExecStart={KUBELET} \\\n ; {OTHER} \\\n --v=2\n",
    "unit comment continues": f"[Service]\n# {OTHER} \\\nExecStart = {KUBELET}\n",
    "unit section": f"[Service]\nExecStart={KUBELET}\n[X-Old]\nExecStart=kubelet --v=2\n",
    "unit unset variables": f"[Service]\nExecStart={KUBELET} $A ${{B}} --system-reserved=${{C}}",
    "unit unset": f"[Service]\nEnvironment=A={OTHER}\nUnsetEnvironment=A\nExecStart={KUBELET} $A",
    "NUMA separator": f"{KUBELET} --reserved-memory=0:memory=1Gi;1:memory=1Gi",
    "unrelated strings": f"{TEXT}---\nmetadata: $a\n---\nservices: $b\n",
    "unrelated list": f"{TEXT}---\nkind: AllowList\nitems: a\n",
    "unrelated ConfigMap": (
        "kubelet-arg: [kube-reserved=memory=1Gi]\n---\nkind: ConfigMap\n"
        "data: {config: '{kind: KubeletConfiguration, kubeReserved: {memory: 8Gi}}'}"
    ),
    "unit percent": f"[Service]\nExecStart={KUBELET} --eviction-hard=memory.available<5%%",
    "unit drop-in": f"[Service]\nEnvironment={EXTRA}\n",
    "k0s": "k0s worker --kubelet-extra-args='--v=2 --kube-reserved=memory=1Gi'",
    "YAML comments": f"# cat <<EOF\n# kubelet {OTHER}\n{TEXT}# ```\n",
}


@pytest.mark.parametrize("name", SUPPORTED)
def test_supported_text_yields_only_the_active_flags(name: str) -> None:
    """Flags are ignored if they are commented out, overridden or inside another flag's value."""
    config = parse_kubelet(SUPPORTED[name])
    assert (config.kube_reserved, config.system_reserved) == ({"memory": "1Gi"}, {})


UNSUPPORTED = {
    "script": SCRIPT,
    "script without shebang": f"{EXTRA}\nif big; then\nKUBELET_EXTRA_ARGS={OTHER}\nfi\n",
    "two commands": f"{KUBELET}\nkubelet {OTHER}\n",
    "command list": f"{KUBELET} || kubelet {OTHER}",
    "conditional assignment": f"{EXTRA}; big && KUBELET_EXTRA_ARGS={OTHER}",
    "semicolon in a word": f"{KUBELET} --v=2;kubelet {OTHER}",
    "pipe in a word": f"{KUBELET} --v=2|other {OTHER}",
    "end of flags": f"{KUBELET} -- {OTHER}",
    "drop-in variable": "[Service]\nExecStart=\nExecStart=kubelet --kube-reserved=${A}",
    "pipeline": f"curl -sfL https://get.k3s.io | sh -s - server {K3S}",
    "interrupted command": f"{KUBELET} \\\n# --v=2 \\\n {OTHER}",
    "variable flags": f"{KUBELET} $RESERVED",
    "variable after a switch": f"{KUBELET} --rotate-certificates $RESERVED",
    "variable before flags": "kubelet $RESERVED --v=2",
    "variable k3s flags": f"k3s server {K3S} --kubelet-arg=$MORE",
    "variable value": "kubelet --memory-manager-policy=$POLICY",
    "variable field": TEXT.replace("Static", "${POLICY}"),
    "appended variable": 'KUBELET_EXTRA_ARGS="$KUBELET_EXTRA_ARGS --v=2"',
    "conflicting variables": f"{EXTRA}\nKUBELET_ARGS=--kube-reserved=memory=2Gi",
    "variable from an unread file": OPENSHIFT_UNIT,
    "template field": TEXT.replace("1Gi", "'{{ size }}'"),
    "template flags": f"[Service]\nExecStart={KUBELET} {{{{ more }}}}",
    "template line": f"[Service]\n{{% if big %}}\nExecStart={KUBELET}\n{{% endif %}}",
    "MIME": MIME.replace("application/node.eks.aws", "text/plain"),
    "cloud-init": f"#cloud-config\nwrite_files: {json.dumps(FILES)}\n",
    "Ignition": json.dumps(IGNITION),
    "MachineConfig": f"{MACHINE_CONFIG}---\n{TEXT}",
    "Ansible": json.dumps([{"name": "configure", "copy": {"content": TEXT}}]),
    "prompt": f"[root@worker ~]# cat config.yaml\n{TEXT}",
    "prompt above a separator": f"$ cat config.yaml\n---\n{TEXT}",
    "prompt before a command": f"$ {KUBELET}",
    "fence": f"```yaml\n{TEXT}```\n",
    "other program": "kube-apiserver --feature-gates=A=true",
    "other process": "/bin/kube-proxy\0--feature-gates=A=true\0",
    "other unit": "[Service]\nExecStart=/bin/kube-proxy --feature-gates=A=true",
    "k3s without kubelet flags": "k3s server --disable traefik",
    "open quote": "[Service]\nExecStart=/usr/bin/kubelet '--x\n",
    "long word": f"--v={'x' * 200_000}",
    "long expansion": f"{VARIABLE}{'${A}' * 1000}",
    "many expansions": f"{VARIABLE}{'$A ' * 1000}",
    **{
        name: (REPORTS / "node-setups" / name).read_text()
        for name in ("butane.yaml", "configmap.txt", "script.sh")
    },
}


@pytest.mark.parametrize("name", UNSUPPORTED)
def test_unsupported_text_raises_and_names_configz(name: str) -> None:
    """Ambiguous input is rejected instead of producing a guessed configuration."""
    with pytest.raises(InputError, match="proxy/configz"):
        parse_kubelet(UNSUPPORTED[name])


@pytest.mark.parametrize("newline", ["\n", "\r\n"], ids=["LF", "CRLF"])
def test_eks_user_data_raises_and_names_its_node_config(newline: str) -> None:
    with pytest.raises(InputError, match="Copy its NodeConfig"):
        parse_kubelet(MIME.replace("\n", newline))


def test_parse_kubelet_accepts_mappings() -> None:
    """A mapping produces the same configuration as its text, with or without a kind."""
    for mapping in (TYPED, CONFIG, MappingProxyType({"kubeletconfig": MappingProxyType(CONFIG)})):
        assert same_settings(parse_kubelet(mapping), parse_kubelet(TEXT))
    with pytest.raises(InputError, match="kind 'Pod'"):
        parse_kubelet({"kind": "Pod"})


def test_drop_in_over_mistyped_eviction_thresholds_raises() -> None:
    text = f"{TEXT}evictionHard: 5\nmergeDefaultEvictionSettings: true"
    base = parse_fragment(text.encode(), "f")
    with pytest.raises(InputError, match="evictionHard"):
        apply_overlay(base, base)


def test_flags_from_several_variables_add_a_note() -> None:
    (note,) = parse_kubelet(f"{EXTRA}\nOLD_KUBELET_ARGS={OTHER}").notes
    assert note.endswith("KUBELET_EXTRA_ARGS, OLD_KUBELET_ARGS")


def test_talosctl_spec_can_be_an_object() -> None:
    text = f"metadata: {json.dumps(MACHINE)}\nspec:\n{indent(TALOS_STAGED, '  ')}"
    assert parse_kubelet(text).memory_throttling_factor == 0.5
    with pytest.raises(InputError) as raised:
        parse_kubelet(text.replace("0.5", "high"))
    assert raised.value.line == 6


def test_config_map_beside_a_configuration_is_ignored_with_a_note() -> None:
    config = parse_kubelet(f"{TEXT.replace('1Gi', '2Gi')}---\n{json.dumps(FORMS['ConfigMap'])}")
    assert config.kube_reserved == {"memory": "2Gi"}
    assert "ConfigMap" in config.notes[0]


def test_json_patch_after_a_talos_configuration_is_refused() -> None:
    with pytest.raises(InputError, match="JSON Patch"):
        parse_fragment(b"[{op: remove, path: /machine/kubelet}]", "f", follows_talos=True)


def test_talos_patch_does_not_hide_a_value_of_the_wrong_type() -> None:
    text = b"machine: {kubelet: {extraConfig: {maxPods: %b}}}"
    base = check_passed_types(parse_fragment(text % b"many", "base"), "base")
    patch = parse_fragment(text % b"110", "patch", follows_talos=True)

    (fault,) = apply_overlay(base, patch).faults

    assert (fault.file, fault.field) == ("base", "maxPods")
