"""Compare the time to plan one pod in a warm process with that of another installation.

Usage: python -m tests.benchmarks.plan_one_pod OTHER_PYTHON
"""

import subprocess
import sys

from tests.benchmarks.timing import format_ratios


PROGRAM = """
import time, timeit
from memqos import plan_cgroups

config = {"memoryReservationPolicy": "TieredReservation", "memoryThrottlingFactor": 0.9}
resources = {"requests": {"memory": "256Mi"}, "limits": {"memory": "512Mi"}}
spec = {"containers": [{"name": "app", "resources": resources}]}
pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "web"}, "spec": spec}
times = timeit.repeat(lambda: plan_cgroups(config, pods=pod), timer=time.process_time, number=100)
print(min(times) / 100)
"""


def cpu_seconds(python: str) -> float:
    """Return the CPU time of one call, with the memqos that an interpreter has installed."""
    return float(subprocess.check_output([python, "-I", "-c", PROGRAM]))


def main() -> None:
    ratios = [cpu_seconds(sys.executable) / cpu_seconds(sys.argv[1]) for _ in range(5)]
    print(f"Planning one pod, relative to the other installation: {format_ratios(ratios)}")


if __name__ == "__main__":
    main()
