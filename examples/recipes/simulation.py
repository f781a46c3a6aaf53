"""Try a change without touching the node: read its data, modify a copy, and check the copy.

The data classes of memqos are immutable attrs classes, so `attrs.evolve` makes the copy.
"""

from attrs import evolve

from memqos import audit_cgroups, rebaseline, validate_checkpoint
from memqos.adapters import read_cgroups, read_validation_input


# Would kubelet start with an updated checkpoint?
inputs = read_validation_input("examples/worker-1/rebooted")
assert not validate_checkpoint(inputs).starts
update = rebaseline(inputs)
if update.refusal is not None:
    raise SystemExit(f"The checkpoint cannot be updated: {update.refusal}")
if update.checkpoint is not None:  # In a ValidationInput, None means that there is no file.
    inputs = evolve(inputs, checkpoint=update.checkpoint)
assert validate_checkpoint(inputs).starts

# Would the current cgroup values be a problem with Memory QoS turned off?
tree = read_cgroups("examples/worker-1/before.tar.gz")
audit = audit_cgroups(tree, {"featureGates": {"MemoryQoS": False}}, kubelet_version="1.34")
assert audit.report.failures(fail_on=["warning"])
