"""Use an OOMConfig document as a policy, or match an older Talos.

An `OOMPolicy` behaves like the newest supported Talos. The `notes` of the result of
`parse_oom_config` describe the limitations of the version that you pass.
"""

from memqos import Candidate, parse_oom_config, select_victim


# Rank all pods together, instead of killing the lowest QoS class first.
document = "{apiVersion: v1alpha1, kind: OOMConfig, strictCgroupClassOrdering: false}"
config = parse_oom_config(document, talos="1.13.6")
web = Candidate("web", "Burstable", memory_current=900)
batch = Candidate("batch", "BestEffort", memory_current=1)
victim = select_victim([web, batch], config).victim
assert victim is not None and victim.path == "web"
