"""Nodes whose kubelet starts or not because of how systemd or kubelet reads their files.

`tests/guest/test_unit_starts.py` confirms each outcome with systemd 252 and kubelet 1.34.
"""

import json
import os
from pathlib import Path
from typing import NamedTuple

from tests.support.kubelet.header import KUBELET_TYPE
from tests.support.kubelet.installations import HEALTHY, Node, config_text, service, write_node


UNIT = "etc/systemd/system/kubelet.service"
DROP_IN = f"{UNIT}.d/20-local.conf"
ENVIRONMENT = "etc/default/kubelet"
CONFIG = "var/lib/kubelet/config.yaml"
CONFIG_DROP_IN = "var/lib/kubelet/conf.d/10-local.conf"
PROGRAM = "/run/bin/kubelet"
START = f"ExecStart={PROGRAM} --config=/{CONFIG} $ARGS"
FIELDS = {
    "authentication": {"webhook": {"enabled": False}},
    "authorization": {"mode": "AlwaysAllow"},
    "memoryManagerPolicy": "Static",
    "systemReserved": {"memory": "924Mi"},
    "reservedMemory": [{"numaNode": node, "limits": {"memory": "512Mi"}} for node in (0, 1)],
}
LOADS = f"EnvironmentFile=-/{ENVIRONMENT}"
HEALTHY_FILES = {
    UNIT: service(LOADS, START),
    ENVIRONMENT: "# No flags\n",
    CONFIG: config_text(FIELDS),
}
#: kubelet rejects this flag, so its exit shows that systemd has passed it.
BAD = "--fail-swap-on=maybe"
SETS_BAD = service(f"Environment=ARGS={BAD}")
CLEARS = service("Environment=ARGS=")
WITH_DROP_INS = {ENVIRONMENT: "ARGS=--config-dir=/var/lib/kubelet/conf.d\n"}

#: kubelet logs this once it has accepted its flags and files.
STARTS = "Kubelet version"
GETS_BAD = "strconv.ParseBool"
BAD_UNIT = "bad unit file setting"
LOCKED = "feature is locked"


class UnitNode(NamedTuple):
    """The files that differ from `HEALTHY_FILES`, and what becomes of kubelet."""

    files: dict[str, str]
    log: str  # a part of what systemctl or kubelet prints
    status: str  # of validate-checkpoint
    codes: tuple[str, ...] = ()


def starts(files: dict[str, str], *codes: str) -> UnitNode:
    """Describe a node on which kubelet starts."""
    return UnitNode(files, STARTS, "OK", codes)


def bad_flag(files: dict[str, str], log: str = GETS_BAD) -> UnitNode:
    """Describe a node on which kubelet rejects its flags."""
    return UnitNode(files, log, "FAIL", ("flag-invalid",))


def refused(files: dict[str, str], log: str = BAD_UNIT) -> UnitNode:
    """Describe a node on which systemd does not start kubelet."""
    return UnitNode(files, log, "FAIL", ("unit-invalid",))


def bad_gate(files: dict[str, str], log: str = LOCKED) -> UnitNode:
    """Describe a node on which kubelet rejects a feature gate that is overridden later."""
    return UnitNode(files, log, "FAIL", ("overridden-gate-invalid",))


def undecodable(config: str, log: str) -> UnitNode:
    """Describe a node whose kubelet cannot decode its main configuration file."""
    return UnitNode({CONFIG: config}, log, "FAIL", ("config-undecodable",))


def gates(**values: bool | None) -> str:
    """Format the healthy configuration with feature gates."""
    return config_text({**FIELDS, "featureGates": values})


def utf_16(text: str) -> str:
    """Return what PowerShell saves for a text, with a surrogate for each invalid byte."""
    return os.fsdecode(text.encode("utf-16"))


JSON_HEADER = json.dumps(KUBELET_TYPE).removesuffix("}")
NODES = {
    "healthy": starts({}),
    # Words
    "substitution": bad_flag({ENVIRONMENT: "ARGS=--node-ip=$(hostname -i)\n"}, "shorthand flag"),
    "backticks": bad_flag(
        {UNIT: service(LOADS, f"{START} --node-ip=`cat /ip`")}, "unknown command"
    ),
    "single quotes": bad_flag(
        {ENVIRONMENT: "ARGS='--v=2 \\\n --max-pods=9'\n"}, "unknown command"
    ),
    "CR LF": bad_flag({ENVIRONMENT: 'ARGS="--v=2 \\\r\n --max-pods=9"\r\n'}, "unknown command"),
    "double quotes": starts({ENVIRONMENT: 'ARGS="--v=2 \\\n --max-pods=9"\n'}),
    "Windows line ends": starts({ENVIRONMENT: 'ARGS="--v=2"\r\n'}),
    "comment after flags": bad_flag({ENVIRONMENT: "ARGS=--v=2 # more\n"}, "unknown command"),
    "no-break space": bad_flag(
        {ENVIRONMENT: "ARGS=--fail-swap-on=false\xa0--v=2\n"}, "invalid argument"
    ),
    "no-break space after a switch": bad_flag(
        {ENVIRONMENT: "ARGS=--enable-server\xa0--v=2\n"}, "unknown flag"
    ),
    "no-break indent": bad_flag(
        {UNIT: service(LOADS, f"{START} \\", "\xa0--v=2")}, "unknown command"
    ),
    "no-break space in an unparsed value": UnitNode(
        {ENVIRONMENT: "ARGS=--max-pods=9\xa0--v=2\n"}, "invalid argument", "UNKNOWN"
    ),
    "percentages": starts(
        {
            UNIT: service(
                LOADS, f"{START} --eviction-hard=nodefs.available<5%,memory.available<100Mi"
            )
        }
    ),
    "removed flag": bad_flag({ENVIRONMENT: "ARGS=--container-runtime=remote\n"}, "unknown flag"),
    # Which files and lines systemd reads
    "marked drop-in": bad_flag({DROP_IN: f"\ufeff{SETS_BAD}"}),
    "hidden drop-in": starts({f"{UNIT}.d/.20-old.conf": SETS_BAD}),
    "drop-in for all": bad_flag({"etc/systemd/system/service.d/20-local.conf": SETS_BAD}),
    "own drop-in wins": starts(
        {
            "etc/systemd/system/service.d/20-local.conf": SETS_BAD,
            "run/systemd/system/kubelet.service.d/20-local.conf": CLEARS,
        }
    ),
    "drop-in in UTF-16": starts({DROP_IN: utf_16(SETS_BAD)}, "flag-edited"),
    "drop-in with a broken header": starts({DROP_IN: f"[Unit] # a\n{SETS_BAD}"}, "flag-edited"),
    "wildcard": bad_flag(
        {
            DROP_IN: service("EnvironmentFile=/etc/kubelet.d/*.env"),
            "etc/kubelet.d/10.env": "ARGS=--v=2\n",
            "etc/kubelet.d/20.env": f"ARGS={BAD}\n",
        }
    ),
    "marked variable": starts({ENVIRONMENT: f"\ufeffARGS={BAD}\n"}, "flag-edited"),
    "marked comment": bad_flag({ENVIRONMENT: f"\ufeff# a\nARGS={BAD}\n"}),
    "variables in UTF-16": starts({ENVIRONMENT: utf_16(f"ARGS={BAD}\n")}, "flag-edited"),
    "comment in Latin-1": bad_flag({ENVIRONMENT: f"# caf\udce9\nARGS={BAD}\n"}),
    "continued comment": UnitNode(
        {ENVIRONMENT: "# a \\\nARGS=--fail-swap-on=false\n"}, STARTS, "UNKNOWN", ("flag-edited",)
    ),
    "continued comment before another flag": starts({ENVIRONMENT: "# a \\\nARGS=--v=2\n"}),
    # Units that systemd refuses
    "second command": refused({DROP_IN: service(START)}),
    "semicolon": refused({UNIT: service(f"ExecStart=/bin/true ; {START.partition('=')[2]}")}),
    "no command": refused({DROP_IN: service("ExecStart=")}),
    "unit in Latin-1": refused(
        {UNIT: f"[Unit]\nDescription=caf\udce9\n{service(START)}"}, "Invalid argument"
    ),
    "broken header": refused({UNIT: f"[Unit] # a\n{service(START)}"}, "Bad message"),
    "unknown specifier": refused({UNIT: service("ExecStartPre=/bin/date +%F", START)}),
    "open quote": refused({UNIT: service("ExecStartPre=/bin/echo it's", START)}),
    "relative program": refused({UNIT: service(START.replace("=/run/", "=run/", 1))}),
    "required variables in Latin-1": refused(
        {DROP_IN: service(f"EnvironmentFile=/{ENVIRONMENT}"), ENVIRONMENT: "A=caf\udce9\n"},
        "unavailable resources",
    ),
    "required file is absent": UnitNode(
        {DROP_IN: service("EnvironmentFile=/etc/absent/kubelet")},
        "unavailable resources",
        "UNKNOWN",
        ("flag-edited",),
    ),
    # kubelet's files
    "locked gate below a drop-in": bad_gate(
        WITH_DROP_INS
        | {CONFIG: gates(MemoryManager=False), CONFIG_DROP_IN: gates(MemoryManager=True)}
    ),
    "unknown gate below a drop-in": bad_gate(
        WITH_DROP_INS | {CONFIG: gates(Gone=True), CONFIG_DROP_IN: gates(Gone=None)},
        "unrecognized feature gate",
    ),
    "locked gate below a flag": bad_gate(
        {
            CONFIG: gates(MemoryManager=False),
            ENVIRONMENT: "ARGS=--feature-gates=MemoryManager=true",
        }
    ),
    "locked gate between drop-ins": starts(
        WITH_DROP_INS
        | {
            CONFIG_DROP_IN: gates(MemoryManager=False),
            CONFIG_DROP_IN.replace("10", "20"): gates(MemoryManager=True),
        }
    ),
    "locked gate between a drop-in and a flag": bad_gate(
        {
            CONFIG_DROP_IN: gates(MemoryManager=False),
            ENVIRONMENT: "ARGS=--config-dir=/var/lib/kubelet/conf.d "
            "--feature-gates=MemoryManager=true",
        }
    ),
    "no apiVersion": undecodable("kind: KubeletConfiguration\n", "apiVersion"),
    "trailing comma": undecodable(JSON_HEADER + ",}\n", "invalid character"),
    "JSON with a comment": undecodable(JSON_HEADER + " # a\n}\n", "invalid character"),
    "JSON with a bare key": undecodable(JSON_HEADER + ", maxPods: 9}\n", "invalid character"),
    "JSON in single quotes": undecodable(str(KUBELET_TYPE), "invalid character"),
    "JSON drop-in with a trailing comma": UnitNode(
        WITH_DROP_INS | {CONFIG_DROP_IN: JSON_HEADER + ",}\n"},
        "invalid character",
        "FAIL",
        ("config-undecodable",),
    ),
    "marked JSON": starts({CONFIG: "\ufeff" + json.dumps(KUBELET_TYPE | FIELDS)}),
}


def write_unit_node(root: Path, node: UnitNode, *, is_running: bool = False) -> Path:
    """Write a node with kubelet 1.34. If it runs, it was started with the healthy files."""
    healthy = Node(HEALTHY_FILES, [PROGRAM, f"--config=/{CONFIG}"])
    write_node(root, lambda *_: healthy, HEALTHY._replace(installed="1.34"), is_running=is_running)
    for path, text in node.files.items():
        (root / path).parent.mkdir(parents=True, exist_ok=True)
        (root / path).write_bytes(os.fsencode(text))
    return root
