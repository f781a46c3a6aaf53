"""What the user can choose about a plan, apart from its inputs."""

from __future__ import annotations

from attrs import frozen

from memqos.cgroup.drivers import Driver
from memqos.memory_qos.plan.node.what_if import WhatIf


@frozen(kw_only=True)
class Choices:
    """The options of a plan. `plan_cgroups` says more about them.

    Attributes:
        kubelet_version: The current minor version, if the user states one.
        what_if: Settings that override the configuration, or the proposed one of a change. They
            cause no comparison by themselves.
        driver: The cgroup driver, instead of the configured one.
        colocated: Whether all pods of one target and their replicas run on this node.
        allow_empty: Whether to accept that no target defines a pod.
    """

    kubelet_version: int | None = None
    what_if: WhatIf | None = None
    driver: Driver | None = None
    colocated: bool = False
    allow_empty: bool = False


DEFAULT_CHOICES = Choices()
