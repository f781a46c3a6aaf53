"""Tests for finding throttled pods."""

import pytest

from memqos.cgroup.tree import CgroupFiles, CgroupTree
from memqos.memory_qos.audit.throttling import ThrottledPod, throttled_pods


@pytest.mark.parametrize(("local_events", "in_pod"), [(False, 7), (True, 0)])
def test_container_events_count_once_for_their_pod(local_events: bool, in_pod: int) -> None:
    averages = "avg10=0.00 avg60=0.00 avg300=0.00"
    pressure = f"some {averages} total=2500\nfull {averages} total=0"
    files = {
        "/kubepods": {"memory.events": f"high {in_pod}"},
        "/kubepods/poda": {"memory.events": f"high {in_pod}", "memory.pressure": pressure},
        f"/kubepods/poda/{'c' * 64}": {"memory.events": "high 7"},
        "/kubepods/podb": {"memory.events": "high 0", "memory.pressure": pressure},
    }
    cgroups = tuple(CgroupFiles(path, 0, content) for path, content in files.items())

    pods = throttled_pods(CgroupTree(cgroups=cgroups, local_events=local_events))

    assert pods == (ThrottledPod("a", 7, 2500),)
