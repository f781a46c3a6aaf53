"""The kubelet configuration: files, drop-ins, flags and feature gates."""

from typing import TYPE_CHECKING

from memqos._util import load_on_demand


if TYPE_CHECKING:
    from memqos.kubelet.config import KubeletConfig
    from memqos.kubelet.loader import parse_kubelet


__all__ = ["KubeletConfig", "parse_kubelet"]

if not TYPE_CHECKING:
    __getattr__, __dir__ = load_on_demand(
        __name__, {"config": "KubeletConfig", "loader": "parse_kubelet"}
    )
