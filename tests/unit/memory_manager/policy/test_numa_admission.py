"""Tests for the limits of the admission model. The conformance tests cover its decisions."""

import pytest

from memqos.memory_manager.policy.allocation import summarize_allocation
from memqos.memory_manager.policy.numa_admission import admit_container
from tests.support.memory_manager.static_node import GIB, static_node


@pytest.mark.parametrize(
    ("cpu_policy", "topology_policy", "options", "admitted"),
    [
        ("static", "single-numa-node", {}, None),
        ("static", "restricted", {}, None),
        ("static", "none", {"full-pcpus-only": "true"}, None),
        ("static", "none", {"full-pcpus-only": "false"}, True),
        ("static", "best-effort", {}, True),
        ("none", "single-numa-node", {}, True),
    ],
)
def test_admission_is_unknown_if_exclusive_cpus_can_reject_the_pod(
    cpu_policy: str, topology_policy: str, options: dict[str, str], *, admitted: bool | None
) -> None:
    node = static_node(
        {
            "cpuManagerPolicy": cpu_policy,
            "cpuManagerPolicyOptions": options,
            "topologyManagerPolicy": topology_policy,
        }
    )
    allocation = summarize_allocation(node.resolved.content)

    assert admit_container(allocation, {"memory": GIB}, node.config).admitted is admitted
    assert admit_container(allocation, {"memory": 99 * GIB}, node.config).admitted is False
