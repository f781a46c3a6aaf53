"""The two fields that kubelet requires in a configuration file."""

KUBELET_TYPE = {"apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration"}
KUBELET_HEADER = "".join(f"{name}: {value}\n" for name, value in KUBELET_TYPE.items())
