"""kubelet's flags."""

import pytest

from memqos.errors import InputError
from memqos.kubelet.flags import parse_flags, split_flags


def test_reserved_memory() -> None:
    """Semicolons separate NUMA nodes, commas resources; a repeated flag adds nodes."""
    flags = {"reserved-memory": ["0:memory=1Gi,hugepages-1Gi=2Gi;1:memory=5", "2:memory=1"]}
    assert parse_flags(flags) == {
        "reservedMemory": [
            {"numaNode": 0, "limits": {"memory": "1Gi", "hugepages-1Gi": "2Gi"}},
            {"numaNode": 1, "limits": {"memory": "5"}},
            {"numaNode": 2, "limits": {"memory": "1"}},
        ]
    }


def test_no_reserved_memory() -> None:
    """An empty value is kubelet's default, which its log prints."""
    assert parse_flags({"reserved-memory": [""]}) == {"reservedMemory": []}


@pytest.mark.parametrize(
    "text",
    [
        *("0", "0:", "0:memory", "0:=1", "0:memory=", "0:memory=x", "x:memory=1"),
        *("-1:memory=1", "0:memory=1,memory=2", "0:memory=1;", "\u0661:memory=1"),
        *("2147483648:memory=1", "9" * 5000 + ":memory=1"),
    ],
)
def test_bad_reserved_memory(text: str) -> None:
    """Anything else is an input error."""
    with pytest.raises(InputError):
        parse_flags({"reserved-memory": [text]})


def test_a_comma_between_nodes() -> None:
    """The most frequent slip is named."""
    with pytest.raises(InputError, match="separate NUMA nodes with ';'"):
        parse_flags({"reserved-memory": ["0:memory=1Gi,1:memory=1Gi"]})


def test_fields_that_have_no_flag() -> None:
    """Kubelet stops at them, so they are not passed over."""
    with pytest.raises(InputError, match="no flag --memory-throttling-factor"):
        parse_flags({"memory-throttling-factor": ["0.8"]})


@pytest.mark.parametrize(
    "text",
    [
        "/usr/bin/kubelet\0--kube-reserved=memory=1Gi\0--node-ip\x00192.0.2.1\0",
        "root 812 /usr/bin/kubelet --kube-reserved=memory=1Gi --node-ip 192.0.2.1",
        "# MicroK8s\n--kube_reserved=memory=1Gi\n--node-ip=192.0.2.1\n",
    ],
)
def test_command_lines(text: str) -> None:
    """As /proc, ps and MicroK8s have them."""
    assert split_flags(text) == {"kube-reserved": ["memory=1Gi"], "node-ip": ["192.0.2.1"]}


def test_flags_in_a_flag() -> None:
    """The first counts as the others do, however it is joined."""
    inner = "--kube-reserved=memory=1Gi --node-ip=::1"
    flags = split_flags(f'k0s worker --kubelet-extra-args="{inner}"')
    assert (flags["kube-reserved"], flags["node-ip"]) == (["memory=1Gi"], ["::1"])


def test_a_process_without_a_command_line() -> None:
    """A thread of the kernel has an empty one, and no flag."""
    assert split_flags("") == {}


def test_a_misspelt_flag() -> None:
    """Kubelet stops at it, so it is not passed over; flags that say nothing of memory are."""
    with pytest.raises(InputError, match="--memory-manager-polcy; did you mean --memory-manager-"):
        parse_flags({"memory-manager-polcy": ["Static"]})
    assert parse_flags({"max-pods": ["9"], "node-labels": ["a=1"]}) == {}


def test_empty_list_flag_is_an_empty_list() -> None:
    assert parse_flags({"enforce-node-allocatable": [""]}) == {"enforceNodeAllocatable": []}


def test_empty_item_in_a_map_flag_is_skipped() -> None:
    assert parse_flags({"feature-gates": ["A=true,"]}) == {"featureGates": {"A": True}}
