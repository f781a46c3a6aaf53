"""Check a Talos OOM policy, and then which pods it can kill.

`parse_oom_config` accepts every trigger that Talos accepts. Only `check_oom_config` also finds one
that would kill pods on a healthy node.
"""

from memqos import Status, check_oom_config, list_killable


# Memory pressure is never negative, so this trigger always fires.
risky = check_oom_config({"triggerExpression": "memory_full_avg10 >= 0.0"})
assert risky.report.status() is Status.FAIL

check = check_oom_config({"strictCgroupClassOrdering": False}, talos="1.14.5")
assert check.report.status() is Status.OK
assert check.config is not None  # It is None if Talos would reject the document.

pods = """
apiVersion: v1
kind: Pod
metadata: {name: db, namespace: shop}
spec:
  containers: [{name: db, resources: {requests: {memory: 1Gi}}}]
---
apiVersion: v1
kind: Pod
metadata: {name: web, namespace: shop}
spec:
  containers: [{name: web, resources: {limits: {memory: 256Mi}}}]
"""
result = list_killable(pods, check.config, protect=["shop/db"])
assert result.report.status() is Status.FAIL
assert [pod.pod for pod in result.pods if pod.eligible] == ["Pod/shop/db"]
for pod in result.pods:
    print(pod.pod, pod.reason)
