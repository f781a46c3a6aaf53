"""Versions that stay newer than memqos when a release is added."""

from memqos.base.versions import NEWEST_KUBELET, NEWEST_TALOS


NEXT_RELEASE = f"1.{NEWEST_KUBELET + 1}"
NEXT_TALOS = f"1.{NEWEST_TALOS + 1}"
