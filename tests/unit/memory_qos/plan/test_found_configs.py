"""Tests for the kubelet configurations that are among the manifests."""

import pytest

from memqos import Status, plan_cgroups


POD = {"kind": "Pod", "metadata": {"name": "web"}, "spec": {"containers": [{"name": "web"}]}}
KUBEADM = {"apiVersion": "kubeadm.k8s.io/v1beta3", "kind": "InitConfiguration"}


def kubelet(**settings):
    header = {"apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration"}
    return {**header, **settings}


def openshift(name, **spec):
    header = {"apiVersion": "machineconfiguration.openshift.io/v1", "kind": "KubeletConfig"}
    return {**header, "metadata": {"name": name}, "spec": spec}


def reserving(memory):
    return openshift(memory.lower(), kubeletConfig={"systemReserved": {"memory": memory}})


STATIC = kubelet(
    memoryManagerPolicy="Static", reservedMemory=[{"numaNode": 0, "limits": {"memory": "1124Mi"}}]
)
FLAG = {"nodeRegistration": {"kubeletExtraArgs": {"kube-reserved": "memory=1Gi"}}}


@pytest.mark.parametrize(
    ("objects", "without_config", "with_config"),
    [
        ([kubelet(memoryThrottlingFactor=90)], Status.FAIL, Status.FAIL),
        ([kubelet(memoryThrotlingFactor=0.9)], Status.FAIL, Status.FAIL),
        ([kubelet(memoryThrottlingFactor=0.9)], Status.UNKNOWN, Status.OK),
        ([kubelet(kubeReserved={"memory": "${SIZE}"})], Status.UNKNOWN, Status.UNKNOWN),
        ([reserving("1Gi"), reserving("2Gi")], Status.UNKNOWN, Status.OK),
        ([STATIC], Status.FAIL, Status.FAIL),
        ([{**KUBEADM, **FLAG}, STATIC], Status.UNKNOWN, Status.OK),
        ([KUBEADM], Status.OK, Status.OK),
        ([openshift("auto", autoSizingReserved=True)], Status.OK, Status.OK),
    ],
)
def test_configuration_is_checked_by_itself_and_is_open_if_the_plan_has_none(
    objects, without_config, with_config
):
    assert plan_cgroups(None, pods=[POD, *objects]).report.status() is without_config
    assert plan_cgroups({}, pods=[POD, *objects]).report.status() is with_config


def test_error_of_another_pool_does_not_affect_the_plan():
    plan = plan_cgroups({}, pods=[POD, kubelet(memoryThrottlingFactor=90)])

    (error,) = plan.report.failures()
    assert (error.code, error.evidence["reason"]) == ("invalid-kubelet-config", "factor-range")
    assert plan.kubelet_starts
