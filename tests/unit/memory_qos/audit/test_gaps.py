"""Tests for the checks that are skipped because some cgroups lack a file."""

import pytest

from memqos.cgroup.tree import CgroupFiles, CgroupTree
from memqos.memory_qos.audit.gaps import skipped_for_gaps


NEEDS = {"stalls": ["memory.pressure"], "oom-kill": ["memory.events"], "swap": ["memory.swap.max"]}
COMPLETE = dict.fromkeys(("memory.pressure", "memory.events", "memory.current"), "1")


@pytest.mark.parametrize(
    ("files", "checks"),
    [
        pytest.param(COMPLETE, [], id="complete"),
        pytest.param({"memory.pressure": "1"}, [], id="no memory controller"),
        pytest.param({"memory.events": "1"}, ["stalls"], id="cgroup.pressure is 0"),
        pytest.param({**COMPLETE, "memory.events": ""}, ["oom-kill"], id="empty"),
        pytest.param({"memory.current": "1"}, ["stalls", "oom-kill"], id="incomplete"),
    ],
)
def test_only_a_file_that_the_cgroup_should_have_skips_a_check(
    files: dict[str, str], checks: list[str]
) -> None:
    cgroups = {"/": {"memory.stat": "1"}, "/a": COMPLETE, "/a/b": files}
    tree = CgroupTree(cgroups=tuple(CgroupFiles(path, 0, item) for path, item in cgroups.items()))

    assert [item.check for item in skipped_for_gaps(NEEDS, tree)] == checks
