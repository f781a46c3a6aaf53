"""Check the NodeConfig in the user data of an EC2NodeClass, as docs/distributions.md describes."""

import shutil
from pathlib import Path

import pytest
import yaml

from tests.support.docs.examples import EXAMPLES
from tests.support.docs.snippets import run_shell, snippet, verdicts
from tests.support.repository.repositories import deployment


RECIPE = snippet("docs/distributions.md", "split_node_class.py")


def bare_config(config: str) -> str:
    """Return a NodeConfig with these kubelet settings."""
    return f"""\
apiVersion: node.eks.aws/v1alpha1
kind: NodeConfig
spec:
  kubelet:
    config: {config}
"""


def node_config(config: str) -> str:
    """Return a MIME part with these kubelet settings."""
    return f"Content-Type: application/node.eks.aws\n\n---\n{bare_config(config)}"


def script(command: str) -> str:
    """Return a MIME part that runs this command."""
    return f'Content-Type: text/x-shellscript; charset="us-ascii"\n\n#!/bin/bash\n{command}\n'


def node_class(*parts: str, name: str = "default", **spec: object) -> dict[str, object]:
    """Return an EC2NodeClass whose user data has these MIME parts."""
    header = 'MIME-Version: 1.0\nContent-Type: multipart/mixed; boundary="//"\n\n'
    user_data = header + "".join(f"--//\n{part}" for part in parts) + "--//--\n"
    return {
        "apiVersion": "karpenter.k8s.aws/v1",
        "kind": "EC2NodeClass",
        "metadata": {"name": name},
        "spec": {"userData": user_data, **spec},
    }


def run_recipe(directory: Path, *objects: object, exit_code: int) -> str:
    """Run the recipe in a shell that does not stop at an error, and return all of its output."""
    shutil.copy(EXAMPLES / "ci/split_node_class.py", directory)
    (directory / "karpenter.yaml").write_text(yaml.safe_dump_all(objects))
    (directory / "web.yaml").write_text(deployment())
    preamble = f"set +e; exec 2>&1; export TMPDIR='{directory}/.tmp'; mkdir \"$TMPDIR\""
    return run_shell(f"{preamble}\n{RECIPE}", directory, exit_code=exit_code)


def test_recipe_checks_only_the_named_class(tmp_path: Path) -> None:
    pool = {"apiVersion": "karpenter.sh/v1", "kind": "NodePool", "metadata": {"name": "default"}}
    other = node_class(node_config("{memoryThrottlingFactor: 90}"), name="gpu")
    default = node_class(script("echo hello"), node_config("{memoryThrottlingFactor: 0.75}"))

    output = run_recipe(tmp_path, pool, other, default, None, exit_code=0)

    assert verdicts(output) == ["OK"]
    assert "0.75" in output


def test_recipe_finds_a_mistake_in_the_node_config(tmp_path: Path) -> None:
    default = node_class(node_config("{memoryThrottlingFactor: 90}"), script("echo hello"))

    assert "error[factor-range]" in run_recipe(tmp_path, default, exit_code=1)


@pytest.mark.parametrize(("factor", "exit_code"), [("0.75", 0), ("90", 1)])
def test_recipe_checks_a_node_config_without_mime(
    factor: str, exit_code: int, tmp_path: Path
) -> None:
    default = node_class(userData=bare_config(f"{{memoryThrottlingFactor: {factor}}}"))

    assert factor in run_recipe(tmp_path, default, exit_code=exit_code)


def test_kubelet_settings_of_the_class_override_the_node_config(tmp_path: Path) -> None:
    # This is valid by itself: 1Gi and the default eviction threshold add up to 1124Mi.
    config = node_config(
        "{memoryManagerPolicy: Static, kubeReserved: {memory: 1Gi}, "
        "reservedMemory: [{numaNode: 0, limits: {memory: 1124Mi}}]}"
    )
    default = node_class(config, kubelet={"kubeReserved": {"memory": "2Gi"}})

    output = run_recipe(tmp_path, default, exit_code=1)

    assert "error[reserved-memory-invalid]" in output
    assert "2148Mi" in output


@pytest.mark.parametrize(
    ("default", "error"),
    [
        pytest.param(node_class(script("echo hello")), "found 0", id="no NodeConfig"),
        pytest.param(node_class(userData=None), "found 0", id="null user data"),
        pytest.param(node_class() | {"spec": {}}, "found 0", id="no user data"),
        pytest.param(
            node_class(userData=f"#!/bin/sh\ncat >config <<END\n{bare_config('{}')}END"),
            "found 0",
            id="NodeConfig in a script",
        ),
        pytest.param(node_class(node_config("{}"), node_config("{}")), "found 2", id="two"),
        pytest.param(
            node_class(node_config("{}"), name="gpu"), "no EC2NodeClass", id="another name"
        ),
        pytest.param(
            node_class("Content-Type: application/node.eks.aws\n\n"), "is empty", id="empty part"
        ),
        pytest.param(
            node_class(node_config("{}"), script("echo --kube-reserved=memory=1Gi >> flags")),
            "is set in user data",
            id="setting in a script",
        ),
    ],
)
def test_recipe_fails_unless_one_node_config_has_the_settings(
    default: object, error: str, tmp_path: Path
) -> None:
    output = run_recipe(tmp_path, default, exit_code=3)

    assert error in output
    assert "Traceback" not in output
