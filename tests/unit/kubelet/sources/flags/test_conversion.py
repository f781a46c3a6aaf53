"""Tests for parsing kubelet's flags."""

import pytest

from memqos.errors import InputError
from memqos.kubelet.faults import FlagProblem
from memqos.kubelet.sources.flags.arguments import list_flags, split_flags
from memqos.kubelet.sources.flags.conversion import format_flag, parse_flags
from memqos.kubelet.sources.flags.systemd import parse_unit
from memqos.kubelet.sources.node.command_line import CommandLine, check_flags


def test_repeated_reserved_memory_flag_adds_numa_nodes() -> None:
    flags = {"reserved-memory": ["0:memory=1Gi,hugepages-1Gi=2Gi;1:memory=5", "2:memory=1"]}
    assert parse_flags(flags) == {
        "reservedMemory": [
            {"numaNode": 0, "limits": {"memory": "1Gi", "hugepages-1Gi": "2Gi"}},
            {"numaNode": 1, "limits": {"memory": "5"}},
            {"numaNode": 2, "limits": {"memory": "1"}},
        ]
    }


def test_empty_reserved_memory_is_an_empty_list() -> None:
    assert parse_flags({"reserved-memory": [""]}) == {"reservedMemory": []}


@pytest.mark.parametrize(
    "text",
    [
        *("0", "0:", "0:memory", "0:=1", "0:memory=", "0:memory=x", "x:memory=1"),
        *("-1:memory=1", "0:memory=1;", "\u0661:memory=1"),
        *("2147483648:memory=1", "9" * 5000 + ":memory=1"),
    ],
)
def test_malformed_reserved_memory_raises(text: str) -> None:
    with pytest.raises(InputError):
        parse_flags({"reserved-memory": [text]})


def test_comma_between_numa_nodes_suggests_both_valid_forms() -> None:
    with pytest.raises(InputError, match=r"Repeat the flag .* ';'"):
        parse_flags({"reserved-memory": ["0:memory=1Gi,1:memory=1Gi"]})


def test_config_only_field_used_as_a_flag_raises() -> None:
    with pytest.raises(InputError, match="no flag --memory-throttling-factor"):
        parse_flags({"memory-throttling-factor": ["0.8"]})


@pytest.mark.parametrize(
    "text",
    [
        "/usr/bin/kubelet\0--kube-reserved=memory=1Gi\0--node-ip\x00192.0.2.1\0",
        "root 812 /usr/bin/kubelet --kube-reserved=memory=1Gi --node-ip 192.0.2.1",
        "/usr/bin/kubelet --kube-reserved=\\\nmemory=1Gi --node-ip=192.0.2.1",
        "# MicroK8s\n--kube_reserved=memory=1Gi\n--node-ip=192.0.2.1\n",
    ],
)
def test_split_flags_accepts_proc_ps_and_microk8s_formats(text: str) -> None:
    assert split_flags(text) == {"kube-reserved": ["memory=1Gi"], "node-ip": ["192.0.2.1"]}


def test_split_flags_includes_kubelet_extra_args() -> None:
    inner = "--kube-reserved=memory=1Gi --node-ip=::1"
    flags = split_flags(f'k0s worker --kubelet-extra-args="{inner}"')
    assert (flags["kube-reserved"], flags["node-ip"]) == (["memory=1Gi"], ["::1"])


@pytest.mark.parametrize("arguments", ["max-pods=9", ["max-pods=9"], {"max-pods": 9}])
def test_arguments_can_be_a_string_a_list_or_a_map(arguments: object) -> None:
    assert list_flags(arguments) == {"max-pods": ["9"]}


def test_empty_command_line_has_no_flags() -> None:
    assert split_flags("") == {}


def test_misspelled_flag_raises_but_unrelated_flags_are_skipped() -> None:
    with pytest.raises(
        InputError, match=r"--memory-manager-polcy. Did you mean --memory-manager-"
    ):
        parse_flags({"memory-manager-polcy": ["Static"]})
    assert parse_flags({"max-pods": ["9"], "node-labels": ["a=1"]}) == {}


def test_empty_list_flag_is_an_empty_list() -> None:
    assert parse_flags({"enforce-node-allocatable": [""]}) == {"enforceNodeAllocatable": []}


def test_empty_item_in_a_map_flag_is_skipped() -> None:
    assert parse_flags({"feature-gates": ["A=true,"]}) == {"featureGates": {"A": True}}


@pytest.mark.parametrize(
    ("field", "value", "flag"),
    [
        ("enforceNodeAllocatable", ["pods", "none"], "enforce-node-allocatable=pods,none"),
        ("evictionSoft", {"memory.available": "1Gi"}, "eviction-soft=memory.available<1Gi"),
        ("failSwapOn", False, "fail-swap-on=false"),
        ("reservedSystemCPUs", "0-1", "reserved-cpus=0-1"),
        ("qosReserved", None, "qos-reserved="),
    ],
)
def test_format_flag_uses_the_name_and_syntax_of_kubelet(
    field: str, value: object, flag: str
) -> None:
    assert format_flag(field, value) == flag


def test_last_flag_of_a_unit_without_its_value_is_a_fault() -> None:
    text = "[Service]\nExecStart=/usr/bin/kubelet --kube-reserved\n"
    _, (fault,) = check_flags(CommandLine({"kube-reserved": [""]}, {"u": text}, parse_unit(text)))
    assert (fault.problem, fault.flag, fault.line) == (FlagProblem.VALUE, "kube-reserved", 2)
