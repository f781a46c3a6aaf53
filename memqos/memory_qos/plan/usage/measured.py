"""A container's planned values, together with what it is known to have used."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from memqos.memory_qos.plan.node.throttled import Consumer
from memqos.memory_qos.plan.usage.readings import Sample
from memqos.memory_qos.usage_table import HEADROOM, UsageSource


class Measured(NamedTuple):
    """A container with its samples.

    Attributes:
        has_ambiguous_peaks: See `ContainerPeaks.is_ambiguous`.
        current_high: The memory.high under which it runs now, if it is known to have one.
        killed_pod: See `WorkloadPeaks.kills`.
    """

    consumer: Consumer
    samples: Sequence[Sample]
    has_ambiguous_peaks: bool
    current_high: int | None
    killed_pod: str | None

    @property
    def has_peak(self) -> bool:
        """Whether any sample is a peak."""
        return any(sample.source is UsageSource.PEAK for sample in self.samples)

    @property
    def readings(self) -> list[Sample]:
        """The samples that are no peak, of which there is at most one."""
        return [sample for sample in self.samples if sample.source is UsageSource.READING]

    @property
    def largest(self) -> Sample:
        """The sample with the most anonymous memory."""
        return max(self.samples, key=lambda sample: sample.usage.anon_bytes)

    @property
    def working_set_bytes(self) -> int:
        """The largest working set."""
        return max(sample.usage.working_set_bytes for sample in self.samples)


def is_near(usage: int, limit: int) -> bool:
    """Return whether some usage leaves too little headroom below a limit."""
    return usage > limit * (1 - HEADROOM)
