"""Detect unknown fields in Kubernetes objects, down to the resources of their containers.

The known fields are those of the newest supported version; see `_api_table`.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from functools import cache, lru_cache

from memqos.base._util import StrEnum
from memqos.base.wording import nearest
from memqos.errors import InputError
from memqos.formats._api_table import API_TYPES
from memqos.formats.fields import is_field_name, member


#: The keys that lead to the pod spec in each built-in kind of workload.
POD_SPECS = {
    **dict.fromkeys(
        ("DaemonSet", "Deployment", "Job", "ReplicaSet", "ReplicationController", "StatefulSet"),
        ("spec", "template", "spec"),
    ),
    "CronJob": ("spec", "jobTemplate", "spec", "template", "spec"),
    "Pod": ("spec",),
}


class FieldValidation(StrEnum):
    """How to handle unknown fields, like kubectl's ``--validate``."""

    STRICT = "strict"
    WARN = "warn"
    IGNORE = "ignore"


class UnknownFieldError(InputError):
    """An object has a field that its type lacks.

    Attributes:
        name: The name of the field.
        similar: The known field that it resembles, or None.
    """

    def __init__(self, path: str, name: str, similar: str | None) -> None:
        hint = f"; did you mean {similar}?" if similar else ""
        super().__init__(f"unknown field{hint}", path=path)
        self.name = name
        self.similar = similar


# Types without a Kubernetes OpenAPI schema, in the notation of `API_TYPES`.
_TYPES = {
    **API_TYPES,
    # KEP-6232 proposes this field.
    "KubeletConfiguration": API_TYPES["KubeletConfiguration"] + " memoryManagerPolicyOptions",
    # The objects that wrap a kubelet configuration in EKS and Talos.
    "NodeConfig.spec.kubelet": "config flags maxPodsExpression",
    "machine.kubelet": """
clusterDNS credentialProviderConfig defaultRuntimeSeccompProfileEnabled disableManifestsDirectory
extraArgs extraConfig extraMounts image nodeIP registerWithFQDN skipNodeRegistration
""",
    "Talos KubeletConfig": """
apiVersion clusterDNS config defaultRuntimeSeccompProfileEnabled extraArgs image kind
""",
    # The flags that memqos.kubelet.sources.flags does not parse, including removed ones.
    "kubelet's other flags": """
add-dir-header address allow-privileged allowed-unsafe-sysctls alsologtostderr anonymous-auth
application-metrics-count-limit authentication-token-webhook authentication-token-webhook-cache-ttl
authorization-mode authorization-webhook-cache-authorized-ttl
authorization-webhook-cache-unauthorized-ttl azure-container-registry-config boot-id-file
bootstrap-kubeconfig cadvisor-port cert-dir client-ca-file cloud-config cloud-provider cluster-dns
cluster-domain cni-bin-dir cni-cache-dir cni-conf-dir config config-dir container-hints
container-log-max-files container-log-max-size container-runtime container-runtime-endpoint
containerd containerd-namespace contention-profiling cpu-cfs-quota cpu-cfs-quota-period
cpu-manager-policy cpu-manager-policy-options cpu-manager-reconcile-period docker-endpoint
dynamic-config-dir enable-cadvisor-json-endpoints enable-controller-attach-detach
enable-debugging-handlers enable-load-reader enable-server event-burst event-qps
event-storage-age-limit event-storage-event-limit eviction-max-pod-grace-period
eviction-minimum-reclaim eviction-pressure-transition-period eviction-soft
eviction-soft-grace-period exit-on-lock-contention experimental-allocatable-ignore-eviction
experimental-mounter-path file-check-frequency global-housekeeping-interval hairpin-mode
healthz-bind-address healthz-port hostname-override housekeeping-interval http-check-frequency
image-credential-provider-bin-dir image-credential-provider-config image-gc-high-threshold
image-gc-low-threshold image-pull-progress-deadline image-service-endpoint iptables-drop-bit
iptables-masquerade-bit keep-terminated-pod-volumes kernel-memcg-notification kube-api-burst
kube-api-content-type kube-api-qps kubeconfig kubelet-cgroups local-storage-capacity-isolation
lock-file log-backtrace-at log-cadvisor-usage log-dir log-file log-file-max-size
log-flush-frequency log-json-info-buffer-size log-json-split-stream log-text-info-buffer-size
log-text-split-stream logging-format logtostderr machine-id-file make-iptables-util-chains
manifest-url manifest-url-header master-service-namespace max-open-files
max-pods maximum-dead-containers maximum-dead-containers-per-container
minimum-container-ttl-duration minimum-image-ttl-duration network-plugin network-plugin-mtu node-ip
node-labels node-status-max-images node-status-update-frequency non-masquerade-cidr one-output
oom-score-adj pod-cidr pod-infra-container-image pod-manifest-path pod-max-pids pods-per-core port
protect-kernel-defaults provider-id qos-reserved read-only-port register-node register-schedulable
register-with-taints registry-burst registry-qps reserved-cpus resolv-conf root-dir
rotate-certificates rotate-server-certificates runonce runtime-cgroups runtime-request-timeout
seccomp-default serialize-image-pulls skip-headers skip-log-headers stderrthreshold
storage-driver-buffer-duration storage-driver-db storage-driver-host storage-driver-password
storage-driver-secure storage-driver-table storage-driver-user streaming-connection-idle-timeout
sync-frequency system-cgroups tls-cert-file tls-cipher-suites tls-min-version tls-private-key-file
topology-manager-policy topology-manager-policy-options topology-manager-scope v version vmodule
volume-plugin-dir volume-stats-agg-period
""",
}


@cache
def _fields(type_name: str) -> Mapping[str, str]:
    pairs = (word.partition(":") for word in _TYPES[type_name].split())
    return {field: field_type for field, _, field_type in pairs}


def has_type(type_name: str) -> bool:
    """Return whether the fields of a kind or type are known."""
    return type_name in _TYPES


def has_known_field(type_name: str, body: Mapping[str, object]) -> bool:
    """Return whether an object has any known field besides ``apiVersion`` and ``kind``."""
    return any(
        field in body for field in _fields(type_name) if field not in ("apiVersion", "kind")
    )


def require_known(type_name: str, body: Mapping[str, object], path: str = "$") -> None:
    """Raise InputError if none of an object's fields belongs to the expected type.

    ``apiVersion`` and ``kind`` are ignored. An object with no other fields is accepted.
    """
    names = [field for field in body if field not in ("apiVersion", "kind")]
    if names and not has_known_field(type_name, body):
        example = f"; found {names[0]!r}" if is_field_name(names[0]) else ""
        raise InputError(f"the object has no {type_name} fields{example}", path=path)


def unknown_fields(type_name: str, body: object, path: str = "$") -> Iterator[UnknownFieldError]:
    """Yield an error for each unknown field of the object at `path`, recursively."""
    if isinstance(body, list):
        for index, item in enumerate(body):
            yield from unknown_fields(type_name, item, f"{path}[{index}]")
    if not isinstance(body, dict):
        return
    known = _fields(type_name)
    for field, value in body.items():
        field_type = known.get(field)
        if field_type:
            yield from unknown_fields(field_type, value, member(path, field))
        elif field_type is None:
            field_path = member(path, str(field)) if is_field_name(str(field)) else path
            yield UnknownFieldError(field_path, str(field), _similar_field(type_name, str(field)))


@lru_cache(maxsize=256)  # Every pod of a newer cluster can have the same unknown field.
def _similar_field(type_name: str, name: str) -> str | None:
    return nearest(name, _fields(type_name), 0.8)
