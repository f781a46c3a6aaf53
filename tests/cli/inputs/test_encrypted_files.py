"""A file is refused if SOPS has encrypted a value that memqos needs, and otherwise read."""

import shutil
from pathlib import Path

import pytest

from memqos import parse_kubelet
from memqos.errors import InputError
from tests.support.commands.program import memqos
from tests.support.repository.repositories import deployment, write_files


pytestmark = pytest.mark.usefixtures("work_tree")

NODE = Path(__file__).parents[3] / "examples" / "worker-1" / "rebooted"
SECRET = '"ENC[AES256_GCM,data:k/u8L9c=,iv:ZeR85tnK,tag:fDIybDCc,type:str]"'
SOPS = f"\nsops: {{mac: {SECRET}, version: 3.13.1}}\n"
KUBELET = "apiVersion: kubelet.config.k8s.io/v1beta1\nkind: KubeletConfiguration\n"
TALOS = "version: v1alpha1\nmachine:\n  type: worker\n"


def save(name: str, text: str) -> str:
    """Write a YAML file in which each ``@`` is an encrypted value."""
    write_files({name: text.replace("@", SECRET) + SOPS})
    return name


@pytest.mark.parametrize(
    "text",
    [
        "apiVersion: @\nkind: @\nmaxPods: @",
        KUBELET + "kubeReserved: {memory: @}",
        KUBELET + "featureGates: {MemoryQoS: @}",
        "version: @\nmachine: {type: @}",
        "version: v1alpha1\nmachine: {type: @}",
        TALOS + "  kubelet: {image: @}\n---\napiVersion: v1alpha1\nkind: OOMConfig",
        "machine: {kubelet: {extraConfig: {memoryManagerPolicy: @}}}",
        "machine: {kubelet: {extraArgs: {kube-reserved: @}}}",
        "apiVersion: v1alpha1\nkind: WorkloadResourceConfig\nreserved: {memory: @}",
        "kubelet-arg: [@]",
        "kind: ConfigMap\ndata: {kubelet: @}",
        "kind: NodeConfig\nspec: {kubelet: {flags: [@]}}",
        "kind: ClusterConfig\nnodeGroups: [{preBootstrapCommands: [@]}]",
        "data: @",  # This is how SOPS stores a text file.
    ],
)
def test_kubelet_configuration_with_a_needed_value_encrypted_is_refused(text: str) -> None:
    result = memqos("validate-checkpoint", "--kubelet-config", save("a.yaml", text))

    assert result.code == 3
    assert result.err.endswith("is encrypted; pass the output of 'sops -d'\n")


def test_mapping_with_an_encrypted_setting_is_refused() -> None:
    with pytest.raises(InputError, match="sops -d"):
        parse_kubelet({"kubeReserved": {"memory": SECRET.strip('"')}})


def test_encrypted_variable_whose_name_promises_flags_is_refused() -> None:
    write_files({"a.env": f"KUBELET_ARGS=--max-pods=9\nKUBELET_OPTS={SECRET}\n"})

    result = memqos("plan-cgroups", "--kubelet-config", "a.env")

    assert (result.code, "sops -d" in result.err) == (3, True)


def test_other_encrypted_variable_is_ignored() -> None:
    write_files({"a.env": f"KUBELET_ARGS=--max-pods=9\nKUBELET_TOKEN={SECRET}\n"})

    assert memqos("plan-cgroups", "--kubelet-config", "a.env").code == 0


@pytest.mark.parametrize(
    "texts",
    [
        [KUBELET + "maxPods: @\nproviderID: @"],
        [TALOS + "  token: @\n  kubelet: {extraArgs: {node-labels: @}}"],
        [TALOS, "cluster: {secret: @}"],
        ["server: @\ntoken: @"],
    ],
)
def test_kubelet_configuration_with_only_other_values_encrypted_passes(texts: list[str]) -> None:
    files = [save(f"{number}.yaml", text) for number, text in enumerate(texts)]

    result = memqos("validate-checkpoint", *(f"--kubelet-config={file}" for file in files))

    assert result.code == 0
    assert "sops" not in result.out + result.err


def test_encrypted_number_is_refused_against_a_node() -> None:
    file = save("a.yaml", KUBELET + "maxPods: @")

    result = memqos("validate-checkpoint", "--root", NODE, "--kubelet-config", file)

    assert (result.code, "sops -d" in result.out + result.err) == (3, True)


def test_plain_mistake_beside_an_encrypted_string_fails_against_a_node() -> None:
    file = save("a.yaml", KUBELET + "maxPods: ten\nproviderID: @")

    result = memqos("validate-checkpoint", "--root", NODE, "--kubelet-config", file)

    assert (result.code, "maxPods is a string" in result.out) == (1, True)


@pytest.mark.parametrize(
    "text",
    [
        "apiVersion: @\nkind: @\nkubeReserved: {memory: @}",
        KUBELET + "kubeReserved: {memory: @}",
        KUBELET + "evictionHard: {memory.available: @}",
        KUBELET + "memoryManagerPolicy: @",
    ],
)
def test_file_that_is_still_encrypted_on_the_node_fails(text: str) -> None:
    shutil.copytree(NODE, "node", symlinks=True)
    save("node/var/lib/kubelet/config.yaml", text)

    result = memqos("validate-checkpoint", "--root", "node")

    assert (result.code, "config.yaml:" in result.out) == (1, True)


@pytest.mark.parametrize(
    ("text", "path"),
    [
        (deployment("@"), "."),
        (deployment("1Gi").replace("{name: web}", "{name: @}"), "."),
        ("resources: {limits: {memory: @}}", "a.yaml"),
    ],
)
def test_manifest_with_a_needed_value_encrypted_is_unknown(text: str, path: str) -> None:
    save("a.yaml", text)

    result = memqos("plan-cgroups", path)

    assert result.code == 3
    assert "sops -d" in " ".join((result.out + result.err).split())


def test_encrypted_secrets_and_unused_values_do_not_fail_a_repository() -> None:
    write_files({"web.yaml": deployment("1Gi")})
    save("secret.yaml", "apiVersion: v1\nkind: Secret\nmetadata: {name: a}\ndata: {key: @}")
    save("values.yaml", "password: @\nresources: {limits: {memory: @}}")

    assert memqos("plan-cgroups", ".").code == 0
