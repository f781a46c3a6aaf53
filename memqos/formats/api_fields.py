"""Detect unknown fields in Kubernetes objects, down to the resources of their containers.

The known fields are those of the newest supported version; see `_api_table`.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from functools import cache

from memqos._util import StrEnum, nearest
from memqos.errors import InputError
from memqos.formats._api_table import API_TYPES
from memqos.formats.fields import is_field_name, member


class Validation(StrEnum):
    """What comes of an unknown field, as with kubectl's ``--validate``."""

    STRICT = "strict"
    WARN = "warn"
    IGNORE = "ignore"


# Types without a Kubernetes OpenAPI schema, in the notation of `API_TYPES`.
_TYPES = {
    **API_TYPES,
    # KEP-6232 proposes this field.
    "KubeletConfiguration": API_TYPES["KubeletConfiguration"] + " memoryManagerPolicyOptions",
    # What stands around a configuration of kubelet at EKS and Talos.
    "NodeConfig.spec.kubelet": "config flags maxPodsExpression",
    "machine.kubelet": """
clusterDNS credentialProviderConfig defaultRuntimeSeccompProfileEnabled disableManifestsDirectory
extraArgs extraConfig extraMounts image nodeIP registerWithFQDN skipNodeRegistration
""",
    # Beside those that memqos.kubelet.flags reads; with those of older releases.
    "kubelet's other flags": """
add-dir-header address allow-privileged allowed-unsafe-sysctls alsologtostderr anonymous-auth
authentication-token-webhook authentication-token-webhook-cache-ttl authorization-mode
authorization-webhook-cache-authorized-ttl authorization-webhook-cache-unauthorized-ttl
azure-container-registry-config boot-id-file bootstrap-kubeconfig cadvisor-port cert-dir
client-ca-file cloud-config cloud-provider cluster-dns cluster-domain cni-bin-dir cni-cache-dir
cni-conf-dir config config-dir container-hints container-log-max-files container-log-max-size
container-runtime container-runtime-endpoint containerd contention-profiling cpu-cfs-quota
cpu-cfs-quota-period cpu-manager-policy cpu-manager-policy-options cpu-manager-reconcile-period
docker-endpoint dynamic-config-dir enable-cadvisor-json-endpoints enable-controller-attach-detach
enable-debugging-handlers enable-server event-burst event-qps event-storage-age-limit
event-storage-event-limit eviction-max-pod-grace-period eviction-minimum-reclaim
eviction-pressure-transition-period eviction-soft eviction-soft-grace-period
exit-on-lock-contention experimental-allocatable-ignore-eviction experimental-mounter-path
file-check-frequency global-housekeeping-interval hairpin-mode healthz-bind-address healthz-port
hostname-override housekeeping-interval http-check-frequency image-credential-provider-bin-dir
image-credential-provider-config image-gc-high-threshold image-gc-low-threshold
image-pull-progress-deadline image-service-endpoint iptables-drop-bit iptables-masquerade-bit
keep-terminated-pod-volumes kernel-memcg-notification kube-api-burst kube-api-content-type
kube-api-qps kubeconfig kubelet-cgroups local-storage-capacity-isolation lock-file log-backtrace-at
log-cadvisor-usage log-dir log-file log-file-max-size log-flush-frequency log-json-info-buffer-size
log-json-split-stream log-text-info-buffer-size log-text-split-stream logging-format logtostderr
machine-id-file make-iptables-util-chains manifest-url manifest-url-header master-service-namespace
max-open-files max-parallel-image-pulls max-pods maximum-dead-containers
maximum-dead-containers-per-container minimum-container-ttl-duration minimum-image-ttl-duration
network-plugin network-plugin-mtu node-ip node-labels node-status-max-images
node-status-update-frequency non-masquerade-cidr one-output oom-score-adj pod-cidr
pod-infra-container-image pod-manifest-path pod-max-pids pods-per-core port protect-kernel-defaults
provider-id qos-reserved read-only-port register-node register-schedulable register-with-taints
registry-burst registry-qps reserved-cpus resolv-conf root-dir rotate-certificates
rotate-server-certificates runonce runtime-cgroups runtime-request-timeout seccomp-default
serialize-image-pulls skip-headers skip-log-headers stderrthreshold storage-driver-buffer-duration
storage-driver-db storage-driver-host storage-driver-password storage-driver-secure
storage-driver-table storage-driver-user streaming-connection-idle-timeout sync-frequency
system-cgroups tls-cert-file tls-cipher-suites tls-min-version tls-private-key-file
topology-manager-policy topology-manager-policy-options topology-manager-scope v version vmodule
volume-plugin-dir volume-stats-agg-period
""",
}


@cache
def _fields(name: str) -> Mapping[str, str]:
    pairs = (word.partition(":") for word in _TYPES[name].split())
    return {field: inner for field, _, inner in pairs}


def has_type(name: str) -> bool:
    """Return whether the fields of a kind or type are known."""
    return name in _TYPES


def knows_any(name: str, body: Mapping[str, object]) -> bool:
    """Return whether an object has a field of its type, beside ``apiVersion`` and ``kind``."""
    return any(field in body for field in _fields(name) if field not in ("apiVersion", "kind"))


def require_known(name: str, body: Mapping[str, object], path: str = "$") -> None:
    """Refuse an object whose fields are all unknown: it is another.

    Raises:
        InputError: it has fields, and none of its type.
    """
    strangers = [field for field in body if field not in ("apiVersion", "kind")]
    if strangers and not knows_any(name, body):
        example = f", only {strangers[0]!r}" if is_field_name(strangers[0]) else ""
        raise InputError(f"no field of a {name} in it{example}", path=path)


def unknown_fields(name: str, body: object, path: str = "$") -> Iterator[InputError]:
    """Yield an error for each field that a type does not have; `path` is the object's."""
    if isinstance(body, list):
        for index, item in enumerate(body):
            yield from unknown_fields(name, item, f"{path}[{index}]")
    if not isinstance(body, dict):
        return
    known = _fields(name)
    for field, value in body.items():
        inner = known.get(field)
        if inner:
            yield from unknown_fields(inner, value, member(path, field))
        elif inner is None:
            near = nearest(str(field), known, 0.8)
            hint = f"; did you mean {near}?" if near else ""
            field_path = member(path, str(field)) if is_field_name(str(field)) else path
            yield InputError(f"unknown field{hint}", path=field_path)
