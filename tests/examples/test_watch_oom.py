"""Test the DaemonSet that runs watch-oom."""

import json
import re
from pathlib import Path

import yaml

from tests.support.cluster.schemas import validator
from tests.support.commands.program import memqos
from tests.support.docs.examples import KUBERNETES, SYSTEMD, check_command, commands, documents


FILE = KUBERNETES / "components/oom-watcher/daemonset.yaml"
MANIFESTS = {item["kind"]: item for item in documents(FILE)}
POD = MANIFESTS["DaemonSet"]["spec"]["template"]["spec"]
(CONTAINER,) = POD["containers"]
ARGUMENTS: list[str] = CONTAINER["args"]
UID = "5f0c9a1e-0004-4b6d-9c3a-0d2e6f7a0004"


def option(name: str) -> str:
    """Return the value of an option on the container's command line."""
    (value,) = (item.partition("=")[2] for item in ARGUMENTS if item.startswith(f"{name}="))
    return value


def expanded(arguments: list[str]) -> list[str]:
    """Substitute $(POD_UID), as kubelet does."""
    return [item.replace("$(POD_UID)", UID) for item in arguments]


def test_command_line_parses() -> None:
    check_command(expanded(ARGUMENTS))


def test_pod_cannot_kill_as_shipped() -> None:
    assert "--kill" not in ARGUMENTS
    assert POD["volumes"] == [
        {"name": "cgroup", "hostPath": {"path": "/sys/fs/cgroup", "type": "Directory"}}
    ]
    assert [mount["readOnly"] for mount in CONTAINER["volumeMounts"]] == [True]


def test_following_the_manifest_comments_enables_kills() -> None:
    text = FILE.read_text(encoding="utf-8")
    text, options = re.subn(r"# - --kill  # to kill, .*", "- --kill", text)
    text, mounts = re.subn("readOnly: true  # to kill, .*", "readOnly: false", text)
    changed = {item["kind"]: item for item in yaml.safe_load_all(text)}["DaemonSet"]
    (container,) = changed["spec"]["template"]["spec"]["containers"]

    assert (options, mounts) == (1, 1)
    assert container["args"] == [*ARGUMENTS, "--kill"]
    check_command(expanded(container["args"]))
    assert [mount["readOnly"] for mount in container["volumeMounts"]] == [False]
    assert list(validator("apps/v1/DaemonSet").iter_errors(changed)) == []


def test_container_has_least_privilege() -> None:
    context = CONTAINER["securityContext"]

    assert context["readOnlyRootFilesystem"] is True
    assert context["allowPrivilegeEscalation"] is False
    assert context["capabilities"] == {"drop": ["ALL"], "add": ["IPC_LOCK"]}
    assert "privileged" not in context


def test_pod_shares_the_processes_of_the_host_and_nothing_else() -> None:
    assert POD["hostPID"] is True
    assert not {"hostIPC", "hostNetwork"} & set(POD)
    assert POD["automountServiceAccountToken"] is False
    assert MANIFESTS["ServiceAccount"]["automountServiceAccountToken"] is False
    assert POD["securityContext"]["seccompProfile"] == {"type": "RuntimeDefault"}
    assert POD["securityContext"]["runAsUser"] == 0


def test_pod_is_critical_and_tolerates_all_taints() -> None:
    resources = CONTAINER["resources"]

    assert set(resources["requests"]) == set(resources["limits"]) == {"cpu", "memory"}
    assert POD["priorityClassName"] == "system-node-critical"
    assert POD["tolerations"] == [{"operator": "Exists"}]


def test_probe_and_network_policy_use_the_metrics_port() -> None:
    (port,) = CONTAINER["ports"]
    policy = documents(KUBERNETES / "base/network-policy.yaml")[0]["spec"]
    (rule,) = policy["ingress"]
    probe = CONTAINER["livenessProbe"]

    assert option("--listen") == f"0.0.0.0:{port['containerPort']}"
    assert probe["httpGet"] == {"path": "/metrics", "port": port["name"]}
    assert probe["periodSeconds"] * probe["failureThreshold"] >= 180
    assert rule["ports"] == [{"port": port["name"]}]
    assert policy["podSelector"] == {}
    assert policy["policyTypes"] == ["Ingress", "Egress"]
    assert "egress" not in policy


def test_pod_never_chooses_itself(tmp_path: Path) -> None:
    assert option("--protect-uid") == "$(POD_UID)"
    assert CONTAINER["env"] == [
        {"name": "POD_UID", "valueFrom": {"fieldRef": {"fieldPath": "metadata.uid"}}}
    ]
    (mount,) = CONTAINER["volumeMounts"]
    assert option("--cgroup-root") == mount["mountPath"]
    pods = f"{mount['mountPath']}/kubepods.slice/kubepods-besteffort.slice"
    other = UID.replace("0004", "0001").replace("-", "_")
    for uid, size in ((UID.replace("-", "_"), 9), (other, 5)):
        directory = tmp_path / pods.lstrip("/") / f"kubepods-besteffort-pod{uid}.slice"
        directory.mkdir(parents=True)
        (directory / "memory.current").write_text(f"{size}\n")
        (directory / "memory.max").write_text("max\n")
    config = tmp_path / "oom.json"
    fields = {"triggerExpression": "true", "sampleInterval": "20ms"}
    config.write_text(json.dumps({"apiVersion": "v1alpha1", "kind": "OOMConfig", **fields}))
    local_arguments = [
        item.replace("/host/", f"{tmp_path}/host/").replace(option("--listen"), "127.0.0.1:0")
        for item in expanded(ARGUMENTS)
        if item != "--protect-self"  # It would affect the test process.
    ]

    result = memqos(*local_arguments, "--once", "--config", config)

    assert result.code == 1
    line, skipped = dict.fromkeys(result.out.splitlines()[:-1])
    assert skipped.startswith("  skipped ")
    assert UID.replace("-", "_") in skipped
    assert line.startswith("trigger fired: would kill ")
    assert line.endswith(f"/kubepods-besteffort-pod{other}.slice (score 5)")


def test_unit_and_daemonset_use_the_same_policy_options() -> None:
    ((_, *unit),) = commands((SYSTEMD / "memqos-watch-oom.service").read_text(encoding="utf-8"))
    location_options = {"--actions", "--listen", "--cgroup-root", "--protect-uid"}
    names = {item.partition("=")[0] for item in (*unit, *ARGUMENTS) if item.startswith("--")}

    assert {item for item in unit if item.startswith("--")} - location_options == {
        item for item in ARGUMENTS if item.startswith("--") and "=" not in item
    }
    assert location_options < names
