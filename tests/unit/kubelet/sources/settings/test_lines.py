"""Tests for finding the line that sets one of kubelet's settings."""

import pytest

from memqos.kubelet.sources.settings.lines import find_last_flag, find_last_key


KUBELET = "kubelet:\n  extraArgs:\n    feature-gates: MemoryQoS=true\n"
GATES = "feature-gates: MemoryQoS=true\n"


@pytest.mark.parametrize(
    "other",
    [
        f"cluster:\n  apiServer:\n    image: a\n\n# a comment\n    extraArgs:\n      {GATES}",
        f"controllerManager:\r\n\r\n  extraArgs:\r\n    {GATES}",
        f"kubeScheduler:\n  {GATES}",
        '  "proxy": {\n    "feature-gates": "MemoryQoS=true"\n  }\n',
        "kube-apiserver-arg:\n- feature-gates=MemoryQoS=true\n",
        "kube-cloud-controller-manager-arg:\n- feature-gates=MemoryQoS=true\n",
        "kube-controller-manager-arg+: [feature-gates=MemoryQoS=true]\n",
        f"---\nkind: KubeAPIServerConfig\nextraArgs:\n  {GATES}---\n",
        "---\nfeatureGates: {MemoryQoS: true}\nkind: KubeProxyConfiguration\n---\n",
    ],
)
def test_line_of_another_component_is_skipped(other: str) -> None:
    for before, after in (("", other), (other, "")):
        texts = {"cluster.yaml": before + KUBELET + after}
        expected = ("cluster.yaml", before.count("\n") + 3)

        assert find_last_key("MemoryQoS", texts) == expected
        assert find_last_flag("featureGates", texts) == expected
