"""Tests for what memqos concludes about a Talos node."""

import pytest

from memqos.kubelet.config import with_source
from memqos.kubelet.sources.files.loader import parse_kubelet
from memqos.memory_manager.policy.machine import Machine
from memqos.memory_manager.remediation.talos import TalosNode
from memqos.memory_manager.startup.inputs import ValidationInput, with_coverage


@pytest.mark.parametrize(("size", "is_draft"), [("1536Mi", False), ("1Gi", True), ("1.5Gi", True)])
def test_only_other_settings_make_a_configuration_a_draft(size: str, is_draft: bool) -> None:
    checked = parse_kubelet({"reservedMemory": [{"limits": {"memory": "1536Mi"}}]})
    own = parse_kubelet({"reservedMemory": [{"limits": {"memory": size}}]})
    inputs = ValidationInput(
        machine=Machine((), 0), checkpoint=None, kernel_image=None, config=checked
    )

    inputs = with_coverage(inputs, own_config=with_source(own, shows_flags=True))

    assert TalosNode(None, inputs).may_be_draft is is_draft
