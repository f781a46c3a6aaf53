"""The kubelet configuration: files, drop-ins, flags and feature gates."""

from typing import TYPE_CHECKING

from memqos._util import load_on_demand


if TYPE_CHECKING:
    from memqos.kubelet.config import KubeletConfig, MemoryReservation
    from memqos.kubelet.feature_gates import FeatureGates
    from memqos.kubelet.loader import parse_kubelet
    from memqos.quantity import Quantity, QuantityFormat


__all__ = [
    "FeatureGates",
    "KubeletConfig",
    "MemoryReservation",
    "Quantity",
    "QuantityFormat",
    "parse_kubelet",
]

if not TYPE_CHECKING:
    __getattr__, __dir__ = load_on_demand(
        __name__,
        {
            ".quantity": "Quantity QuantityFormat",
            "config": "KubeletConfig MemoryReservation",
            "feature_gates": "FeatureGates",
            "loader": "parse_kubelet",
        },
    )
