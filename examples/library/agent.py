"""A node agent that repairs the Memory Manager checkpoint or audits the cgroups, and prints JSON.

Usage: python agent.py repair|audit ROOT [--write]
"""

import argparse
import json
import sys

from memqos import Status
from memqos.adapters import audit_node, rebaseline_node
from memqos.errors import MemqosError


parser = argparse.ArgumentParser()
parser.add_argument("task", choices=["repair", "audit"])
parser.add_argument("root", help="/, a mounted host or a snapshot")
parser.add_argument("--write", action="store_true", help="replace the checkpoint")
arguments = parser.parse_args()

try:
    result = (
        # This saves a backup, and refuses to write while kubelet is running.
        rebaseline_node(arguments.root, write=arguments.write)
        if arguments.task == "repair"
        else audit_node(arguments.root)
    )
except MemqosError as error:
    sys.exit(f"cannot check the node: {error}")
print(json.dumps(result.to_dict()))
sys.exit(0 if result.report.status() is Status.OK else 1)
