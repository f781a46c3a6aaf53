"""Tests that unsupported input is rejected, secrets stay hidden, and formatting is irrelevant."""

import json
from pathlib import Path
from random import Random
from typing import Any

import pytest
import yaml
from hypothesis import given, settings
from hypothesis import strategies as st

from memqos import plan_cgroups
from memqos.kubelet.config import same_settings
from memqos.kubelet.sources.files.loader import parse_kubelet
from memqos.manifests.reader import parse_manifests
from memqos.oom.config_loader import find_configs
from tests.support.commands.program import CommandResult, memqos
from tests.support.docs.examples import EXAMPLES
from tests.support.kubelet.header import KUBELET_HEADER, KUBELET_TYPE


DATA = Path(__file__).parents[2] / "data"
CONTAINER = {"name": "main", "resources": {"limits": {"cpu": "2", "memory": "4Gi"}}}
POD = {"kind": "Pod", "metadata": {"name": "db"}, "spec": {"containers": [CONTAINER]}}
POD_YAML = yaml.safe_dump(POD)
PLAN = ("plan-cgroups", "--capacity", "memory=64Gi")
PODS = ("-f", DATA / "manifests" / "burstable.yaml")
UNSUPPORTED = {
    "describe pod": (DATA / "manifests" / "described.txt").read_text(),
    "describe node": (DATA / "inputs" / "memory-qos" / "described-nodes.txt").read_text(),
    "prompt": f"$ kubectl get pod db -o yaml\n{POD_YAML}",
    "trailing prompt": f"{json.dumps(POD)}\n[root@node ~]# ",
    "fence": f"```yaml\n{POD_YAML}```\n",
    "helm release": f"NAME: db\nREVISION: 1\nMANIFEST:\n---\n{POD_YAML}",
    "helm notes": f"---\n{POD_YAML}NOTES:\nThanks for installing.\n",
    "dump": f"{json.dumps(POD)}\n==== START logs for a ====\n==== END logs for a ====\n",
    "variable": POD_YAML.replace("4Gi", "${MEMORY}"),
    "template": POD_YAML.replace("4Gi", "{{ .Values.memory }}"),
    "template name": POD_YAML.replace("db", "'{{ .Release.Name }}'"),
}


@pytest.mark.parametrize("name", UNSUPPORTED)
def test_unsupported_manifest_format_exits_3_and_names_a_command(name: str) -> None:
    result = memqos(*PLAN, "-f", "-", stdin=UNSUPPORTED[name].encode())
    assert result.code == 3
    assert "kubectl get -o yaml" in result.err or "helm template" in result.err


def test_directory_scan_skips_other_files_but_not_broken_manifests(tmp_path: Path) -> None:
    """Skipping a manifest with a syntax error would let its workload bypass a CI gate."""
    (tmp_path / "pod.yaml").write_text(POD_YAML)
    (tmp_path / "README.md").write_text("# Manifests\n")
    (tmp_path / "tasks.yaml").write_text("- name: {{ item }}\n")
    result = memqos(*PLAN, "-f", tmp_path, "-v")
    assert result.code == 0
    assert "README.md" in result.err
    assert "tasks.yaml" in result.err
    (tmp_path / "broken.yaml").write_text(POD_YAML + "\t[")
    assert memqos(*PLAN, "-f", tmp_path).code == 3


@pytest.mark.parametrize("name", ["a;b", "*", "--all", "a/b", "a\nb", "a b", "a" * 254])
@pytest.mark.parametrize("field", ["name", "generateName", "namespace", "container"])
def test_invalid_object_name_is_rejected(field: str, name: str) -> None:
    """Invalid names are rejected, because names end up in paths and suggested commands."""
    pod = {**POD, "metadata": {"generateName": "db", field: name}}
    if field == "container":
        pod = {**POD, "spec": {"containers": [{"name": name}]}}
    result = memqos(*PLAN, "-f", "-", stdin=json.dumps(pod).encode())
    assert result.code == (1 if field == "container" else 3)
    assert "invalid name" in " ".join((result.out + result.err).split())
    assert name not in result.out


def test_parse_manifests_accepts_mappings() -> None:
    """Decoded objects produce the same result as their text."""
    expected = plan_cgroups(None, pods=POD_YAML)
    assert plan_cgroups(None, pods=parse_manifests(POD)) == expected
    assert plan_cgroups(None, pods=parse_manifests([POD])) == expected


@pytest.mark.parametrize(
    "text",
    [
        "CANARY0123",
        "microk8s join 192.0.2.1/CANARY0123 --worker",
        "curl -u CANARY0123 -H Accept: json",
        "TOKEN=CANARY0123\njoin CANARY0123",
        "token: 'CANARY0123\n",
        "token: *CANARY0123\n",
        "[Service]\nExecStart=k3s agent --token 'CANARY0123",
        "[settings.kubernetes]\nbootstrap-token = CANARY0123",
        KUBELET_HEADER + "kubeReserved: CANARY0123",
        KUBELET_HEADER + "memoryManagerPolicy: Static\n join CANARY0123",
        KUBELET_HEADER + "memoryReservationPolicy: None\n join CANARY0123",
        KUBELET_HEADER + "evictionSoftGracePeriod: {a: 1m join CANARY0123}",
        "kubelet-arg: ['kube-reserved=memory=1Gi --token CANARY0123']",
        "kubelet-arg: ['token CANARY0123']",
        "kind: Pod\nmetadata: {name: a}\nspec: CANARY0123",
    ],
)
def test_error_does_not_echo_file_content(text: str) -> None:
    """Errors must not leak secrets, because CI logs are often public."""
    node = ("--root", Path(__file__).parents[3] / "examples" / "nodes" / "drifted")
    commands: list[tuple[str | Path, ...]] = [
        (*PLAN, "-f"),
        (*PLAN, *PODS, "--kubelet-config"),
        (*PLAN, *PODS, "--node-file"),
        (*PLAN, *PODS, "--baseline"),
        ("validate-checkpoint", *node),
        ("validate-checkpoint", *node, "--machine-info"),
        ("validate-checkpoint", *node, "--iomem"),
        ("check-oom-config",),
        ("replay-oom",),
        ("explain-oom",),
    ]
    for command in commands:
        result = memqos(*command, "-", stdin=text.encode())
        assert result.code != 2, command
        assert "CANARY" not in result.out + result.err, command


def query_prometheus(url: str, directory: Path) -> CommandResult:
    """Run a comparison of two measurements that sends a query to `url`."""
    before, after = (EXAMPLES / f"worker-1/{name}.tar.gz" for name in ("before", "after"))
    command = ("measure-events", before, after)
    earlier = directory / "earlier.json"
    earlier.write_text(memqos(*command, "-o", "json").out)
    return memqos(*command, "--diff", earlier, "--query", "rate=up", "--prometheus", url)


@pytest.mark.parametrize(
    "url",
    ["http://me:CANARY@localhost", "http://me:a@/CANARY@localhost", "http://[::1]/?k=CANARY"],
)
@pytest.mark.parametrize("command", [(*PLAN, "-f"), ("version",)])
def test_error_does_not_echo_url_credentials(command: tuple[str, ...], url: str) -> None:
    """Both input errors and usage errors redact credentials."""
    result = memqos(*command, url)
    assert result.code in (2, 3)
    assert "CANARY" not in result.out + result.err


@pytest.mark.parametrize(
    "url",
    [
        "localhost:9090?token=CANARY",
        "http:/localhost/?token=CANARY",
        "http://localhost/?a=b c&token=CANARY",
        "http://localhost/a b?token=CANARY",
        "http://localhost/#token=CANARY",
        "http://me:a@/CANARY@localhost",
    ],
)
def test_error_does_not_echo_the_query_of_a_prometheus_url(url: str, tmp_path: Path) -> None:
    result = query_prometheus(url, tmp_path)
    assert result.code == 3
    assert "Prometheus URL" in result.err
    assert "CANARY" not in result.out + result.err


#: Text that resembles other input formats.
DECOYS = [
    "requests << limits",
    "cat <<EOF",
    "```",
    "$ kubectl get pods",
    "{{ .Values.a }} ${B}",
    "[Service]\nExecStart=kubelet --kube-reserved=memory=9Gi",
    "[settings.kubernetes]",
    "==== START logs for a ====",
    "NAME: a\nREVISION: 1\nNOTES:",
    "Data\n====",
    "kind: OOMConfig\ntriggerExpression: 'true'",
    KUBELET_HEADER + "memoryThrottlingFactor: 0.1",
    # With a memory limit, the text next to this pod would cause invalid-embedded-yaml.
    POD_YAML.replace("memory", "ephemeral-storage"),
]
STRINGS = st.lists(st.sampled_from(DECOYS) | st.text(), min_size=1, max_size=3).map("\n".join)
CONFIGS = st.fixed_dictionaries(
    {
        **{name: st.just(value) for name, value in KUBELET_TYPE.items()},
        "featureGates": st.fixed_dictionaries({"MemoryQoS": st.booleans()}),
        "memoryThrottlingFactor": st.sampled_from([0.5, 0.9]),
        "memoryReservationPolicy": st.sampled_from(["None", "TieredReservation"]),
        "kubeReserved": st.just({"memory": "1Gi", "cpu": "1"}),
    }
)


def shuffled(value: Any, random: Random) -> Any:
    """Reorder the keys of every mapping."""
    if isinstance(value, dict):
        return {key: shuffled(value[key], random) for key in random.sample([*value], len(value))}
    return [shuffled(item, random) for item in value] if isinstance(value, list) else value


def disguised(document: object, noise: str, random: Random) -> str:
    """Serialize a document among unrelated ones, in a random style."""
    unrelated = [
        {"kind": "ConfigMap", "data": {"config": noise, "README": noise}},
        {"apiVersion": "example.com/v1", "kind": "Note", "spec": {"userData": noise}},
    ]
    documents = shuffled(random.sample([document, *unrelated], 3), random)
    lines = []
    if random.random() < 0.3:
        lines = [json.dumps(item, indent=1) for item in documents]
    else:
        comments = [f"# {line}" for line in noise.splitlines() if line.isprintable()]
        for item in documents:
            style = random.choice(["|", "'", None]) if item != document else None
            lines += [*comments, "---"]
            for line in yaml.safe_dump(item, sort_keys=False, default_style=style).splitlines():
                lines += [line, *comments] if item == document else [line]
    return "\n".join(lines).replace("\n", random.choice(["\n", "\r\n"]))


@pytest.mark.sweep
@pytest.mark.parametrize("examples", [4, 40])
def test_presentation_never_changes_a_verdict_or_value(examples: int, tmp_path: Path) -> None:
    """Comments, key order, CRLF, YAML or JSON, and unrelated documents make no difference."""
    path = tmp_path / "disguised-kubelet"

    @settings(max_examples=examples)
    @given(config=CONFIGS, noise=STRINGS, random=st.randoms(use_true_random=True))
    def check(config: dict[str, Any], noise: str, random: Random) -> None:
        def plan(config_text: str, manifests: str) -> CommandResult:
            assert same_settings(parse_kubelet(config_text), parse_kubelet(config))
            path.write_bytes(config_text.encode())
            options = ("--kubelet-config", path, "--fail-on", "warning", "-o", "json")
            return memqos(*PLAN, "-f", "-", *options, stdin=manifests.encode())

        expected = plan(json.dumps(config), POD_YAML)
        actual = plan(disguised(config, noise, random), disguised(POD, noise, random))
        assert actual.code == expected.code
        document = json.loads(actual.out)
        assert document["skippedChecks"].pop()["check"] == "unknown-kinds"  # for the Note
        wanted = json.loads(expected.out)
        for item in (document, wanted):
            del item["notes"]  # they name the ignored input
            for finding in item["findings"]:
                del finding["location"]
        assert document == wanted

    check()


@pytest.mark.sweep
@pytest.mark.parametrize("examples", [4, 40])
def test_presentation_never_changes_an_oom_config(examples: int) -> None:
    config = {"apiVersion": "v1alpha1", "kind": "OOMConfig", "triggerExpression": "false"}

    @settings(max_examples=examples)
    @given(noise=STRINGS, random=st.randoms(use_true_random=True))
    def check(noise: str, random: Random) -> None:
        assert find_configs(disguised(config, noise, random)) == [config]

    check()
