"""QoS classes and Memory QoS policies, which the parsers and the calculator share."""

from enum import StrEnum


class QOSClass(StrEnum):
    """Kubernetes' quality of service classes."""

    GUARANTEED = "Guaranteed"
    BURSTABLE = "Burstable"
    BEST_EFFORT = "BestEffort"


class ReservationPolicy(StrEnum):
    """The values of ``memoryReservationPolicy``."""

    NONE = "None"
    TIERED = "TieredReservation"
    HARD = "Hard"
    SOFT = "Soft"


#: The policies that need the NodeMemoryReservationPolicy feature gate.
GATED_POLICIES = (ReservationPolicy.HARD, ReservationPolicy.SOFT)
#: The default of memoryThrottlingFactor while MemoryQoS was alpha.
ALPHA_FACTOR = 0.9
#: The advised ratio of request to limit, which leaves room to reclaim and to throttle.
ADVISED_RATIO = 0.9
