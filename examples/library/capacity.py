"""Print the cgroup values of a node's pods, using the official Kubernetes client.

Usage: python capacity.py NODE [--json]
"""

import json
import sys
from typing import Any

from kubernetes import client, config

from memqos import plan_cgroups


name = sys.argv[1]
config.load_kube_config()  # type: ignore[no-untyped-call]  # the client has no types for it
api = client.CoreV1Api()
node = api.read_node(name)
pods = api.list_pod_for_all_namespaces(field_selector=f"spec.nodeName={name}")
# Without _preload_content, the client turns the JSON into the repr of a dict.
configz: Any = api.connect_get_node_proxy_with_path(name, "configz", _preload_content=False)

plan = plan_cgroups(json.loads(configz.data), node, pods, allow_empty=True)
if "--json" in sys.argv:
    print(json.dumps(plan.to_dict()))
else:
    for cgroup in plan.cgroups:
        print(cgroup.role, *(f"{file}={value}" for file, value in cgroup.files.items()))
    for finding in plan.report.findings:
        print(f"{finding.severity}[{finding.code}] {finding.message}", file=sys.stderr)
