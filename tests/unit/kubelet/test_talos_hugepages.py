"""Tests for the hugepages that a Talos machine configuration and its patches set aside."""

import pytest

from memqos.base.quantity import MIB
from memqos.errors import InputError
from memqos.kubelet.sources.files.loader import parse_fragment
from memqos.kubelet.sources.settings.merging import apply_overlay
from memqos.kubelet.talos_hugepages import hugepage_bytes


SYSCTL = "sysctls: {vm.nr_hugepages: '1024'}"
SYSFS = "sysfs: {kernel.mm.hugepages.hugepages-1048576kB.nr_hugepages: '3'}"
NUMA_POOL = "devices.system.node.node{}.hugepages.hugepages-2048kB.nr_hugepages"


def arguments(text):
    return f"install: {{extraKernelArgs: [{text}]}}"


def pool_bytes(settings, *patches):
    machine = f"version: v1alpha1\nmachine: {{type: worker, {settings}}}"
    config = parse_fragment(machine.encode(), "worker.yaml")
    for patch in patches:
        config = apply_overlay(config, parse_fragment(patch.encode(), "patch", follows_talos=True))
    return hugepage_bytes(config.talos_pools)


@pytest.mark.parametrize(
    ("settings", "mebibytes"),
    [
        (SYSCTL, 2048),
        (SYSFS, 3072),
        (f"{SYSCTL}, {SYSFS}", 5120),
        (arguments("hugepages=512"), 1024),
        (arguments("hugepagesz=1G, hugepages=4, hugepagesz=2M, hugepages=512"), 5120),
        (arguments("default_hugepagesz=1G, 'hugepages=0:2,1:1'"), 3072),
        (arguments("hugepages=512") + f", {SYSCTL}", 2048),
        (arguments("default_hugepagesz=1G") + ", sysctls: {vm.nr_hugepages: '2'}", 2048),
        (f"sysfs: {{{NUMA_POOL.format(0)}: '8', {NUMA_POOL.format(1)}: '8'}}", 32),
    ],
)
def test_pools_of_all_sizes_add_up_and_a_later_count_replaces_an_earlier_one(settings, mebibytes):
    assert pool_bytes(settings) == mebibytes * MIB


@pytest.mark.parametrize(
    ("patch", "expected"),
    [
        ("machine: {sysctls: {vm.nr_hugepages: '8'}}", 16 * MIB),
        ("machine: {sysctls: {vm.swappiness: '1'}}", 2048 * MIB),
        ("machine: {sysctls: {vm.nr_hugepages: {$patch: delete}}}", None),
        ("machine: {sysctls: {$patch: delete}}", None),
        ("apiVersion: v1alpha1\nkind: SysctlConfig\nparams: {vm.nr_hugepages: '4'}", 8 * MIB),
    ],
)
def test_patch_resizes_or_deletes_a_pool(patch, expected):
    assert pool_bytes(SYSCTL, patch) == expected


@pytest.mark.parametrize("settings", ["sysctls: {vm.nr_hugepages: $N}", arguments("hugepages=$N")])
def test_pool_of_an_unknown_size_is_refused(settings):
    with pytest.raises(InputError, match="hugepages"):
        pool_bytes(settings)
