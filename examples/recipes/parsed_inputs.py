"""Parse a configuration and manifests once, and check them many times.

If the API server would reject a pod's resources, such as a request above its limit,
`parse_manifests` raises `InputError`. To get an `invalid-workload` finding instead, pass the
manifests directly to `plan_cgroups`.
"""

from pathlib import Path

from memqos import parse_kubelet, parse_manifests, plan_cgroups


config = parse_kubelet(Path("examples/ci/kubelet-next.yaml").read_text())
manifests = parse_manifests(Path("examples/ci/pods.yaml").read_text())
for version in ("1.37", "1.38"):
    assert plan_cgroups(config, pods=manifests, kubelet_version=version).kubelet_starts
