"""Random kubelet settings, both valid and invalid."""

from random import Random
from typing import Any


_AMOUNTS = ("100Mi", "1Gi", "0", "-1Mi", "1.1Gi", "1GB", "64Gi", "", "1e8")
_THRESHOLDS = (*_AMOUNTS, "5%", "0%", "0.0%", "100%", "101%", "-1%", ".5%", "1e3%", "+0%", "x%")
#: Pairs of an eviction threshold and the same amount in reservedMemory.
_NOTATIONS = [("1.5Gi", "1.5Gi"), ("1.5Gi", "1536Mi"), ("1.5G", "1.5G"), ("1.1Gi", "1181116007")]
_SIGNAL = "memory.available"
_WEIGHTS = ("", "cpu=3, memory=0,", "a.io/gpu=1", "gpu=1", "cpu=101", "cpu=1,cpu=2", "cpu")
_OPTIONS = {
    "max-allowable-numa-nodes": ("7", "8", "9", "+16", "many"),
    "prefer-closest-numa-nodes": ("true", "yes"),
    "numa-allocation-strategy": ("most-allocated", "packed"),
    "numa-score-weights": _WEIGHTS,
    "unknown": ("true",),
}
_SETTINGS: dict[str, list[Any]] = {
    "memoryManagerPolicy": ["Static", "static", "none", "BestEffort"],
    "reservedMemory": [
        *([{"limits": {"memory": amount}}] for amount in ("1124Mi", "0", "-1Mi", "100.0Mi")),
        [{"limits": {"memory": "50Mi"}}] * 2,
        [{"limits": {"memory": "100Mi", "hugepages-2Mi": "2Mi"}}],
        [{"limits": {"cpu": "1"}}],
    ],
    "systemReserved": [{"memory": amount} for amount in _AMOUNTS],
    "evictionHard": [{}, {"memory": "1Gi"}, *({_SIGNAL: text} for text in _THRESHOLDS)],
    "evictionSoft": [{_SIGNAL: text} for text in _THRESHOLDS],
    "evictionSoftGracePeriod": [{_SIGNAL: text} for text in ("1m", "0", "90", "-1s")],
    "evictionMinimumReclaim": [{_SIGNAL: text} for text in _THRESHOLDS],
    "qosReserved": [{"cpu": "5%"}, *({"memory": text} for text in _THRESHOLDS)],
    "topologyManagerPolicy": ["best-effort", "single-numa-node", "Restricted"],
    "topologyManagerScope": ["pod", "Pod"],
    "cpuManagerPolicy": ["none", "None"],
    "reservedSystemCPUs": ["0", "0-1,3", "0, 1", "1-0", "0,", "all"],
    "cgroupRoot": ["/my_root", "/edge"],
    "cgroupsPerQOS": [False],
    "enforceNodeAllocatable": [[], ["pod"], ["pods", "system-reserved"]],
    "systemReservedCgroup": ["/system.slice"],
    "memoryThrottlingFactor": [0.8, 0, 80],
    "memoryReservationPolicy": ["TieredReservation", "Hard", "tiered"],
    "memorySwap": [{"swapBehavior": name} for name in ("LimitedSwap", "UnlimitedSwap")],
}


def random_settings(rng: Random) -> dict[str, Any]:
    """Generate KubeletConfiguration fields whose validity depends at most on the capacity."""
    settings: dict[str, Any] = {"cgroupDriver": "systemd"}
    if rng.random() < 0.4:
        threshold, reserved = rng.choice([("100Mi", "100Mi")] * 4 + _NOTATIONS)
        settings["memoryManagerPolicy"] = "Static"
        settings["evictionHard"] = {_SIGNAL: threshold}
        settings["reservedMemory"] = [{"limits": {"memory": reserved}}]
    if rng.random() < 0.4:
        option = rng.choice(sorted(_OPTIONS))
        settings["topologyManagerPolicy"] = "restricted"
        settings["topologyManagerPolicyOptions"] = {option: rng.choice(_OPTIONS[option])}
        settings["featureGates"] = {"TopologyManagerPolicyAlphaOptions": rng.random() < 0.8}
    for name in rng.sample(sorted(_SETTINGS), rng.choice((0, 1, 1, 1, 2))):
        settings[name] = rng.choice(_SETTINGS[name])
    return settings
