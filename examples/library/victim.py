"""Print the cgroup that the Talos OOM handler would kill on a node.

Usage: python victim.py ROOT [--json]
"""

import json
import sys

from memqos.adapters import select_node_victim


selection = select_node_victim(sys.argv[1])  # Pass config= to test your own OOMConfig.
if "--json" in sys.argv:
    print(json.dumps(selection.to_dict()))
elif selection.victim is not None:
    print(f"would kill {selection.victim.path} (score {selection.victim.score})")
elif selection.report.is_conclusive:
    print("no cgroup can be killed")
else:
    sys.exit("\n".join(note.message for note in selection.report.unchecked))
