"""Pass the objects of a Kubernetes client. Run `pip install kubernetes` first."""

from kubernetes.client import V1Container, V1ObjectMeta, V1Pod, V1PodSpec, V1ResourceRequirements

from memqos import plan_cgroups


container = V1Container(name="app", resources=V1ResourceRequirements(requests={"memory": "256Mi"}))
pod = V1Pod(metadata=V1ObjectMeta(name="web"), spec=V1PodSpec(containers=[container]))

plan = plan_cgroups({"memoryReservationPolicy": "TieredReservation"}, pods=pod)
assert plan.cgroups[-1].files["memory.low"] == "268435456"
