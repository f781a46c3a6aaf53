"""The field kubeletStarts and its metric claim no more than the result does."""

import re
import shutil
from pathlib import Path

import pytest

from tests.support.commands.cases import CASES
from tests.support.commands.program import memqos
from tests.support.memory_manager.nodes import KUBELET


pytestmark = pytest.mark.usefixtures("in_tmp_path")


NODES = CASES / "validate-checkpoint"


def starts(*command):
    """Return the exit code, kubeletStarts, and the samples of memqos_kubelet_starts."""
    result = memqos(*command, "--textfile", "memqos.prom", "-o", "json")
    samples = re.findall(r"(?m)^memqos_kubelet_starts (.*)", Path("memqos.prom").read_text())
    return result.code, result.json["kubeletStarts"], list(map(float, samples))


@pytest.mark.parametrize(
    ("node", "code", "field", "samples"),
    [
        ("systemd-refuses-the-unit/node.tar.gz", 1, False, [0]),
        ("systemd-refuses-the-unit/masked.tar.gz", 3, None, []),
        ("edited-flag-behind-a-wrapper/node.tar.gz", 3, None, []),
        ("swap-shows-only-in-meminfo/node", 1, False, [0]),
        ("default-decides-verdict/node", 3, None, []),
        ("cgroup-root-is-unusable/node", 3, None, []),
        ("reserved-cgroup-lacks-a-controller/node", 3, None, []),
    ],
)
def test_repair_passes_but_claims_no_more_than_the_validation(node, code, field, samples):
    assert starts("validate-checkpoint", "--root", NODES / node) == (code, field, samples)
    assert starts("rebaseline-checkpoint", "--root", NODES / node) == (0, field, samples)


def test_pod_that_cannot_see_a_static_configuration_claims_no_start(tmp_path):
    node = shutil.copytree(NODES / "default-decides-verdict/node", tmp_path / "node")
    (node / KUBELET / "pods").mkdir()

    assert starts("validate-checkpoint", "--root", node) == (3, None, [])


def test_pod_that_cannot_see_a_default_configuration_keeps_the_metric(tmp_path):
    node = shutil.copytree(NODES / "default-policy-in-a-partial-view/host", tmp_path / "node")
    (node / KUBELET / "config.yaml").unlink()

    assert starts("validate-checkpoint", "--root", node) == (3, None, [1])
