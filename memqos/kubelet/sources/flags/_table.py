"""The flags of kubelet that set no field that memqos uses, including removed ones."""

OTHER_FLAGS = """
add-dir-header address allow-privileged allowed-unsafe-sysctls alsologtostderr anonymous-auth
application-metrics-count-limit authentication-token-webhook authentication-token-webhook-cache-ttl
authorization-mode authorization-webhook-cache-authorized-ttl
authorization-webhook-cache-unauthorized-ttl azure-container-registry-config boot-id-file
bootstrap-kubeconfig cadvisor-port cert-dir client-ca-file cloud-config cloud-provider cluster-dns
cluster-domain cni-bin-dir cni-cache-dir cni-conf-dir config config-dir container-hints
container-log-max-files container-log-max-size container-runtime container-runtime-endpoint
containerd containerd-namespace contention-profiling cpu-cfs-quota cpu-cfs-quota-period
cpu-manager-reconcile-period docker-endpoint dynamic-config-dir enable-cadvisor-json-endpoints
enable-controller-attach-detach enable-debugging-handlers enable-load-reader enable-server
event-burst event-qps event-storage-age-limit event-storage-event-limit
eviction-max-pod-grace-period eviction-pressure-transition-period exit-on-lock-contention
experimental-allocatable-ignore-eviction experimental-mounter-path file-check-frequency
global-housekeeping-interval hairpin-mode healthz-bind-address healthz-port hostname-override
housekeeping-interval http-check-frequency image-credential-provider-bin-dir
image-credential-provider-config image-gc-high-threshold image-gc-low-threshold
image-pull-progress-deadline image-service-endpoint iptables-drop-bit iptables-masquerade-bit
keep-terminated-pod-volumes kernel-memcg-notification kube-api-burst kube-api-content-type
kube-api-qps kubeconfig kubelet-cgroups local-storage-capacity-isolation lock-file log-backtrace-at
log-cadvisor-usage log-dir log-file log-file-max-size log-flush-frequency log-json-info-buffer-size
log-json-split-stream log-text-info-buffer-size log-text-split-stream logging-format logtostderr
machine-id-file make-iptables-util-chains manifest-url manifest-url-header master-service-namespace
max-open-files max-pods maximum-dead-containers maximum-dead-containers-per-container
minimum-container-ttl-duration minimum-image-ttl-duration network-plugin network-plugin-mtu node-ip
node-labels node-status-max-images node-status-update-frequency non-masquerade-cidr one-output
oom-score-adj pod-cidr pod-infra-container-image pod-manifest-path pod-max-pids pods-per-core port
protect-kernel-defaults provider-id read-only-port register-node register-schedulable
register-with-taints registry-burst registry-qps resolv-conf root-dir rotate-certificates
rotate-server-certificates runonce runtime-cgroups runtime-request-timeout seccomp-default
serialize-image-pulls skip-headers skip-log-headers stderrthreshold storage-driver-buffer-duration
storage-driver-db storage-driver-host storage-driver-password storage-driver-secure
storage-driver-table storage-driver-user streaming-connection-idle-timeout sync-frequency
system-cgroups tls-cert-file tls-cipher-suites tls-min-version tls-private-key-file v version
vmodule volume-plugin-dir volume-stats-agg-period
"""
