"""Made-up nodes that start kubelet as common installers do, and edits of their files.

The process always has the healthy settings. The files have the same settings, or one edit.
"""

import json
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, NamedTuple

from tests.support.kubelet.processes import add_process


# The healthy settings. The reservations and the threshold add up to --reserved-memory: 1024Mi.
POLICY = "--memory-manager-policy=Static"
SYSTEM = "--system-reserved=memory=512Mi"
NUMA = "--reserved-memory=0:memory=512Mi;1:memory=512Mi"
FLAGS = [POLICY, SYSTEM, NUMA]
FIELDS = {"kubeReserved": {"memory": "412Mi"}, "evictionHard": {"memory.available": "100Mi"}}
#: `FIELDS` and `FLAGS` together, as configz shows them.
MERGED_FIELDS = FIELDS | {
    "memoryManagerPolicy": "Static",
    "systemReserved": {"memory": "512Mi"},
    "reservedMemory": [{"numaNode": node, "limits": {"memory": "512Mi"}} for node in (0, 1)],
}
PAUSE = "--pod-infra-container-image=registry.k8s.io/pause:3.10"  # removed in kubelet 1.35


class Edit(NamedTuple):
    """A change of the files, and whether kubelet starts after it."""

    name: str
    starts: bool
    flags: list[str] = FLAGS  # in the files
    fields: dict[str, Any] = FIELDS  # in the configuration file
    running: list[str] = FLAGS  # in the process
    installed: str = "1.35"
    options: tuple[str, ...] = ()  # for memqos
    replaced: bool = False  # whether the program was replaced after the process started


HEALTHY = Edit("no edit", True)
FIELD = Edit("field raised", False, fields={**FIELDS, "kubeReserved": {"memory": "2Gi"}})
RAISED = Edit("flag raised", False, [POLICY, "--system-reserved=memory=2Gi", NUMA])
NO_SUCH_FLAG = Edit("field added as a flag", False, [*FLAGS, "--memory-throttling-factor=0.8"])
DELETED = Edit("flag deleted", False, [POLICY, NUMA])
MISSPELLED = Edit("misspelled flag added", False, [*FLAGS, "--kube-reserverd=cpu=1"])
REMOVED = Edit("removed flag added", False, [*FLAGS, "--container-runtime=remote"])
STRAY = Edit("stray word added", False, [*FLAGS, "--node-labels=a=1,", "b=2"])
UPGRADED = Edit("package upgraded", False, [*FLAGS, PAUSE], running=[*FLAGS, PAUSE], replaced=True)
MOVED = Edit(
    "flag moved to the file",
    True,
    [POLICY, NUMA],
    {**FIELDS, "systemReserved": {"memory": "512Mi"}},
)
PREPARED = Edit(
    "old flag deleted before an upgrade",
    True,
    running=[*FLAGS, PAUSE],
    installed="1.34",
    options=("--kubelet-version", "1.35"),
)
#: For files that show every flag of the next start.
COMPLETE = (FIELD, RAISED, NO_SUCH_FLAG, DELETED, MISSPELLED, REMOVED, MOVED, PREPARED)
#: For files to which something else may add flags. A deleted flag cannot be seen there.
PARTIAL = (FIELD, RAISED, NO_SUCH_FLAG)


class Node(NamedTuple):
    """The files and the process of an installation."""

    files: dict[str, str]  # what an administrator edits
    argv: list[str]
    cgroup: str = "/system.slice/kubelet.service"
    #: What the last start wrote, and the next start will write again.
    generated: dict[str, str] | None = None

    def plus(self, files: dict[str, str]) -> Node:
        """Add or replace files."""
        return self._replace(files={**self.files, **files})


type Layout = Callable[[list[str], str], Node]
type Layouts = dict[Layout, tuple[Edit, ...]]


def layout(table: Layouts, *edits: Edit) -> Callable[[Layout], Layout]:
    """Add a function from (flags, text of the configuration file) to a Node, with its edits."""

    def add(function: Layout) -> Layout:
        table[function] = (HEALTHY, *edits)
        return function

    return add


def config_text(fields: dict[str, Any]) -> str:
    """Format a KubeletConfiguration."""
    header = "apiVersion: kubelet.config.k8s.io/v1beta1\nkind: KubeletConfiguration\n"
    return header + "".join(f"{name}: {json.dumps(value)}\n" for name, value in fields.items())


def service(*lines: str) -> str:
    """Format a unit or a drop-in."""
    return "\n".join(["[Service]", *lines, ""])


def variable(name: str, words: list[str]) -> str:
    """Format a line of an environment file."""
    return f'{name}="{" ".join(words)}"\n'


def kubelet_arg(flags: list[str]) -> str:
    """Format the configuration of k3s or RKE2."""
    return "kubelet-arg:\n" + "".join(f'  - "{flag[2:]}"\n' for flag in flags)


ORDINARY: Layouts = {}
TRAPS: Layouts = {}
UNIT = "etc/systemd/system/kubelet.service"
WANTS = "etc/systemd/system/multi-user.target.wants"
CONFIG = "var/lib/kubelet/config.yaml"
KUBELET = ["/usr/bin/kubelet", "--kubeconfig=/etc/kubernetes/kubelet.conf", f"--config=/{CONFIG}"]
START = "ExecStart=" + " ".join(KUBELET)
RUNTIME = "--container-runtime-endpoint=unix:///run/containerd/containerd.sock"
RANCHER_DEFAULTS = config_text({"evictionHard": {"nodefs.available": "5%"}, "failSwapOn": False})


# Ordinary nodes


def kubeadm_files(
    config: str, own_flags: Sequence[str] = (), extra_file: str = "/etc/default/kubelet"
) -> dict[str, str]:
    """Return the files that kubeadm and its package write."""
    return {
        "usr/lib/systemd/system/kubelet.service": service("ExecStart=/usr/bin/kubelet"),
        "usr/lib/systemd/system/kubelet.service.d/10-kubeadm.conf": service(
            f'Environment="KUBELET_KUBECONFIG_ARGS={KUBELET[1]}"',
            f'Environment="KUBELET_CONFIG_ARGS={KUBELET[2]}"',
            "EnvironmentFile=-/var/lib/kubelet/kubeadm-flags.env",
            f"EnvironmentFile=-{extra_file}",
            "ExecStart=",
            "ExecStart=/usr/bin/kubelet $KUBELET_KUBECONFIG_ARGS $KUBELET_CONFIG_ARGS "
            "$KUBELET_KUBEADM_ARGS $KUBELET_EXTRA_ARGS",
        ),
        "var/lib/kubelet/kubeadm-flags.env": variable(
            "KUBELET_KUBEADM_ARGS", [RUNTIME, *own_flags]
        ),
        CONFIG: config,
    }


@layout(ORDINARY, *COMPLETE, STRAY, UPGRADED)
def kubeadm_deb(flags: list[str], config: str) -> Node:
    files = {**kubeadm_files(config), "etc/default/kubelet": variable("KUBELET_EXTRA_ARGS", flags)}
    return Node(files, [*KUBELET, RUNTIME, *flags])


@layout(ORDINARY, *COMPLETE)
def kubeadm_rpm(flags: list[str], config: str) -> Node:
    """/etc/sysconfig has no file for kubelet, so $KUBELET_EXTRA_ARGS is not set."""
    files = {
        **kubeadm_files(config, flags, "/etc/sysconfig/kubelet"),
        "etc/sysconfig/network": "\n",
    }
    return Node(files, [*KUBELET, RUNTIME, *flags])


@layout(ORDINARY, *COMPLETE)
def kubespray(flags: list[str], config: str) -> Node:
    """The unit uses variables that nothing sets."""
    words = [KUBELET[1], "--config=/etc/kubernetes/kubelet-config.yaml", *flags]
    files = {
        UNIT: service(
            "EnvironmentFile=-/etc/kubernetes/kubelet.env",
            "ExecStart=/usr/local/bin/kubelet $KUBE_LOG_LEVEL $KUBELET_PORT "
            "$KUBELET_ARGS $DOCKER_SOCKET",
        ),
        "etc/kubernetes/kubelet.env": 'KUBE_LOG_LEVEL="--v=2"\nKUBELET_ARGS="'
        + " \\\n".join(words)
        + '"\n',
        "etc/kubernetes/kubelet-config.yaml": config,
    }
    return Node(files, ["/usr/local/bin/kubelet", "--v=2", *words], "/kube.slice/kubelet.service")


@layout(ORDINARY, *COMPLETE)
def eks(flags: list[str], config: str) -> Node:
    main = "etc/kubernetes/kubelet/config.json"
    words = [
        "--kubeconfig=/var/lib/kubelet/kubeconfig",
        f"--config=/{main}",
        f"--config-dir=/{main}.d",
        *flags,
    ]
    files = {
        UNIT: service(
            "EnvironmentFile=/etc/eks/kubelet/environment",
            "ExecStart=/usr/bin/kubelet $NODEADM_KUBELET_ARGS",
        ),
        "etc/eks/kubelet/environment": variable("NODEADM_KUBELET_ARGS", words),
        main: config_text({}),
        f"{main}.d/40-nodeadm.conf": config,
    }
    return Node(files, ["/usr/bin/kubelet", *words], "/runtime.slice/kubelet.service")


@layout(ORDINARY, *COMPLETE)
def aks(flags: list[str], config: str) -> Node:
    """A script runs first, and some flags are followed by a space."""
    words = [
        "/usr/local/bin/kubelet",
        "--enable-server",
        "--kubeconfig",
        "/var/lib/kubelet/kubeconfig",
    ]
    words += ["--config", "/etc/default/kubeletconfig.json"]
    files = {
        UNIT: service(
            "EnvironmentFile=/etc/default/kubelet",
            "ExecStartPre=/bin/bash /opt/azure/containers/kubelet.sh",
            "ExecStart="
            + " ".join(words)
            + ' --node-labels="${KUBELET_NODE_LABELS}" $KUBELET_FLAGS',
        ),
        "etc/default/kubelet": f"KUBELET_FLAGS={' '.join(flags)}\n"
        "KUBELET_NODE_LABELS=agentpool=a\n",
        "etc/default/kubeletconfig.json": config,
    }
    return Node(files, [*words, "--node-labels=agentpool=a", *flags])


@layout(ORDINARY, *COMPLETE)
def gke(flags: list[str], config: str) -> Node:
    words = [
        "--kubeconfig=/var/lib/kubelet/kubeconfig",
        "--config",
        "/home/kubernetes/kubelet-config.yaml",
        *flags,
    ]
    files = {
        UNIT: service(
            "EnvironmentFile=/etc/default/kubelet",
            "ExecStart=/home/kubernetes/bin/kubelet $KUBELET_OPTS",
        ),
        "etc/default/kubelet": variable("KUBELET_OPTS", words),
        "home/kubernetes/kubelet-config.yaml": config,
    }
    return Node(files, ["/home/kubernetes/bin/kubelet", *words])


@layout(ORDINARY, *COMPLETE)
def openshift(flags: list[str], config: str) -> Node:
    """Kubenswrapper adds no flags. The unset variable is in a flag that memqos does not read."""
    words = [
        "/usr/bin/kubelet",
        "--config=/etc/kubernetes/kubelet.conf",
        "--kubeconfig=/var/lib/kubelet/kubeconfig",
        *flags,
    ]
    files = {
        UNIT: service(
            "EnvironmentFile=-/etc/kubernetes/kubelet-env",
            " \\\n  ".join(
                ["ExecStart=/usr/local/bin/kubenswrapper", *words, "--node-ip=${KUBELET_NODE_IP}"]
            ),
        ),
        "etc/kubernetes/kubelet.conf": config
        + "authentication:\n  x509:\n    clientCAFile: /etc/kubernetes/kubelet-ca.crt\n",
    }
    return Node(files, [*words, "--node-ip="])


@layout(ORDINARY, *COMPLETE)
def rke2(flags: list[str], config: str) -> Node:
    """At each start, RKE2 copies the file in `config=`, and does not pass that flag on."""
    drop_ins = "var/lib/rancher/rke2/agent/etc/kubelet.conf.d"
    files = {
        "usr/local/lib/systemd/system/rke2-agent.service": service(
            "EnvironmentFile=-/etc/default/%N",
            "EnvironmentFile=-/etc/sysconfig/%N",
            "ExecStart=/usr/local/bin/rke2 agent",
        ),
        "etc/rancher/rke2/config.yaml": kubelet_arg(
            ["--config=/etc/rancher/rke2/kubelet.yaml", *flags]
        ),
        "etc/rancher/rke2/kubelet.yaml": config,
    }
    own = [f"--config-dir=/{drop_ins}", "--containerd=/run/k3s/containerd/containerd.sock"]
    own += ["--kubeconfig=/var/lib/rancher/rke2/agent/kubelet.kubeconfig"]
    copies = {
        f"{drop_ins}/00-rke2-defaults.conf": RANCHER_DEFAULTS,
        f"{drop_ins}/10-cli-config.conf": config,
    }
    return Node(files, ["kubelet", *own, *flags], "/system.slice/rke2-agent.service", copies)


@layout(ORDINARY, *COMPLETE)
def k3s(flags: list[str], config: str) -> Node:
    """Kubelet is a part of k3s, which hides its arguments."""
    drop_ins = "var/lib/rancher/k3s/agent/etc/kubelet.conf.d"
    files = {
        "etc/systemd/system/k3s.service": service(
            "EnvironmentFile=-/etc/default/%N", "ExecStart=/usr/local/bin/k3s server"
        ),
        "etc/rancher/k3s/config.yaml": kubelet_arg(
            ["--config=/etc/rancher/k3s/kubelet.yaml", *flags]
        ),
        "etc/rancher/k3s/kubelet.yaml": config,
    }
    copies = {
        f"{drop_ins}/00-k3s-defaults.conf": RANCHER_DEFAULTS,
        f"{drop_ins}/10-cli-config.conf": config,
    }
    return Node(files, ["/usr/local/bin/k3s", "server"], "/system.slice/k3s.service", copies)


@layout(ORDINARY, RAISED, NO_SUCH_FLAG, DELETED, MISSPELLED, REMOVED, PREPARED)
def k0s(flags: list[str], config: str) -> Node:
    """The configuration file comes from the cluster, so only the flags can be edited."""
    start = "ExecStart=/usr/local/bin/k0s worker --kubelet-root-dir=/var/lib/kubelet"
    start += " --kubelet-extra-args="
    own = [
        "--root-dir=/var/lib/kubelet",
        "--config=/run/k0s/kubelet/config.yaml",
        "--kubeconfig=/var/lib/k0s/kubelet.conf",
    ]
    files = {"etc/systemd/system/k0sworker.service": service(start + r"\x20".join(flags))}
    argv = ["/var/lib/k0s/bin/kubelet", *own, *flags]
    return Node(
        files, argv, "/system.slice/k0sworker.service", {"run/k0s/kubelet/config.yaml": config}
    )


# Traps: healthy nodes with files that do not describe the next start, or only a part of it

OLD_KUBEADM = kubeadm_files(config_text({}), ["--network-plugin=cni"])


@layout(TRAPS, FIELD, DELETED)
def rke2_after_kubeadm(flags: list[str], config: str) -> Node:
    return rke2(flags, config).plus(OLD_KUBEADM)


@layout(TRAPS, FIELD, DELETED)
def k3s_after_kubeadm(flags: list[str], config: str) -> Node:
    return k3s(flags, config).plus(OLD_KUBEADM)


@layout(TRAPS, NO_SUCH_FLAG, DELETED)
def kubeadm_after_k3s(flags: list[str], config: str) -> Node:
    old = service("ExecStart=/usr/local/bin/k3s agent --kubelet-arg=system-reserved=memory=3Gi")
    return kubeadm_deb(flags, config).plus({"etc/systemd/system/k3s-agent.service": old})


@layout(TRAPS, *PARTIAL)
def script_adds_a_flag(flags: list[str], config: str) -> Node:
    script = "/opt/bin/start-kubelet"
    files = {
        UNIT: service(
            "EnvironmentFile=/etc/default/kubelet",
            " ".join([f"ExecStart={script}", *KUBELET[1:], "$ARGS"]),
        ),
        script[1:]: f'#!/bin/sh\nexec /usr/bin/kubelet "$@" {POLICY}\n',
        "etc/default/kubelet": variable("ARGS", [flag for flag in flags if flag != POLICY]),
        CONFIG: config,
    }
    return Node(files, [*KUBELET, *flags])


@layout(TRAPS, FIELD)
def started_by_another_unit(flags: list[str], config: str) -> Node:
    """The package's unit is disabled. It has the same program and kubeconfig."""
    node = kubeadm_deb([], config).plus(
        {"etc/systemd/system/node-agent.service": service(" ".join([START, *flags]))}
    )
    return Node(node.files, [*KUBELET, *flags], "/system.slice/node-agent.service")


@layout(TRAPS, FIELD)
def set_environment(flags: list[str], config: str) -> Node:
    unit = service(
        "ExecStartPre=/bin/sh -c 'systemctl set-environment "
        'KUBELET_EXTRA_ARGS="$$(/opt/bin/sizes)"\''
    )
    return kubeadm_deb(flags, config).plus(
        {"etc/default/kubelet": "\n", f"{UNIT}.d/20-sizes.conf": unit}
    )


@layout(TRAPS, FIELD)
def environment_not_mounted(flags: list[str], config: str) -> Node:
    """Memqos runs in a container that does not see /etc/default."""
    return Node(kubeadm_files(config), [*KUBELET, RUNTIME, *flags])


@layout(TRAPS, FIELD, RAISED)
def specifier_in_a_path(flags: list[str], config: str) -> Node:
    start = " ".join(
        ["ExecStart=/usr/bin/kubelet", KUBELET[1], "--config=%S/kubelet/config.yaml", *flags]
    )
    return Node({UNIT: service(start), CONFIG: config}, [*KUBELET, *flags])


@layout(TRAPS, NO_SUCH_FLAG, MOVED)
def vendor_flags(flags: list[str], config: str) -> Node:
    """This build runs with a flag that looks misspelled, and with one that upstream removed."""
    return kubeadm_deb(
        ["--reserved-memory-ex=1", "--cloud-config=/etc/cloud.conf", *flags], config
    )


@layout(TRAPS)
def rke2_started_by_hand(flags: list[str], config: str) -> Node:
    """The flags were typed after `rke2 agent`."""
    return rke2(flags, config)._replace(
        files=rke2([], config).files, cgroup="/user.slice/user-0.slice/session-4.scope"
    )


@layout(TRAPS, FIELD, DELETED)
def rke2_file_named_in_environment(flags: list[str], config: str) -> Node:
    """%N in the unit stands for rke2-agent."""
    node = rke2(flags, config)
    return node.plus(
        {
            "etc/default/rke2-agent": "RKE2_CONFIG_FILE=/etc/node/rke2.yaml\n",
            "etc/node/rke2.yaml": node.files["etc/rancher/rke2/config.yaml"],
            "etc/rancher/rke2/config.yaml": "debug: false\n",
        }
    )


@layout(TRAPS, FIELD)
def without_systemd(flags: list[str], config: str) -> Node:
    files = {
        "etc/conf.d/kubelet": variable("command_args", [*KUBELET[1:], *flags]),
        CONFIG: config,
    }
    return Node(files, [*KUBELET, *flags], "/openrc.kubelet")


def _machine_files() -> dict[str, str]:
    """Two NUMA nodes, and a checkpoint in which each has 512Mi reserved."""

    def table(total: int, reserved: int) -> dict[str, int]:
        free = total - reserved
        return {
            "total": total,
            "systemReserved": reserved,
            "allocatable": free,
            "reserved": 0,
            "free": free,
        }

    files, state = {}, {}
    for number, kibibytes in enumerate([32654432, 33054432]):
        directory = f"sys/devices/system/node/node{number}"
        files[f"{directory}/meminfo"] = f"Node {number} MemTotal: {kibibytes} kB\n"
        files[f"{directory}/cpulist"] = f"{8 * number}-{8 * number + 7}\n"
        for size in (2048, 1048576):
            files[f"{directory}/hugepages/hugepages-{size}kB/nr_hugepages"] = "0\n"
        memory = {
            "hugepages-1Gi": table(0, 0),
            "hugepages-2Mi": table(0, 0),
            "memory": table(kibibytes << 10, 512 << 20),
        }
        state[number] = {"numberOfAssignments": 0, "memoryMap": memory, "cells": [number]}
    checkpoint = {"policyName": "Static", "machineState": state, "checksum": 2894847275}
    return {
        **files,
        "var/lib/kubelet/memory_manager_state": json.dumps(checkpoint, separators=(",", ":")),
        "sys/devices/system/cpu/online": "0-15\n",
        "proc/iomem": "00100000-7ffd6fff : System RAM\n  3b600000-3c5fffff : Kernel code\n"
        "  3c600000-3d0a7fff : Kernel rodata\n"
        "  3d200000-3d472c7f : Kernel data\n  3dcd6000-3e1fffff : Kernel bss\n",
        "proc/meminfo": "MemTotal: 65708864 kB\nSwapTotal: 0 kB\n",
        "proc/sys/kernel/osrelease": "6.12.40\n",
    }


def enable(root: Path, unit: str) -> None:
    """Make systemd start a unit at boot."""
    (root / WANTS).mkdir(parents=True, exist_ok=True)
    (root / WANTS / unit).symlink_to(f"../{unit}")


def write_node(root: Path, make: Layout, edit: Edit, *, is_running: bool = True) -> Path:
    """Write the process and the generated files from before an edit, and the rest from after."""
    before = make(edit.running, config_text(FIELDS))
    after = make(edit.flags, config_text(edit.fields))
    release = {"memqos/kubelet-release": f"Kubernetes v{edit.installed}.1\n"}
    for path, text in (
        _machine_files() | (before.generated or {}) | after.files | release
    ).items():
        (root / path).parent.mkdir(parents=True, exist_ok=True)
        (root / path).write_text(text)
    enable(root, Path(before.cgroup).name)
    add_process(root, 1, "/usr/lib/systemd/systemd", cgroup="0::/init.scope\n")
    if is_running:
        process = add_process(root, 900, *before.argv, cgroup=f"0::{before.cgroup}\n")
        (process / "exe").symlink_to(before.argv[0] + (" (deleted)" if edit.replaced else ""))
    return root
