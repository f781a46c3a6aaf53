"""Check only some workloads, by filtering the objects before you pass them.

Remove the workloads that you do not want, and keep everything else. Many other objects, such as
LimitRanges, ConfigMaps and autoscalers, decide whether the sizes of a pod are right.
If no pod is left, the result is UNKNOWN, unless you pass `allow_empty=True`.
You cannot pass the items of `plan.pods`, which do not show mistakes such as a misspelled field.
"""

from pathlib import Path

import yaml

from memqos import plan_cgroups


objects = yaml.safe_load_all(Path("examples/ci/pods.yaml").read_text())
unwanted_kinds = {"CronJob", "Deployment"}
selected = [item for item in objects if item and item["kind"] not in unwanted_kinds]

plan = plan_cgroups({"memoryReservationPolicy": "TieredReservation"}, pods=selected)
assert [pod.path for pod in plan.pods] == ["StatefulSet/shop/db"]
