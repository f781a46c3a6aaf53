# Prometheus recording rules that aggregate all nodes, for the dashboard and long-term storage.
# They do not depend on the other rule files.
groups:
  - name: memqos-fleet
    interval: 5m
    rules:
      # The predicted result of the next kubelet start. drift_tolerance="configured" uses the
      # node's actual setting, while "off" and "auto" are simulations.
      - record: fleet:memqos_nodes:count
        expr: count by (drift_tolerance, verdict, reason) (memqos_checkpoint_decision)

      # Nodes that are unreachable or have not reported since they booted. kubelet might be down.
      - record: fleet:memqos_silent_nodes:count
        expr: >-
          count(
          up == 0 and on (job, instance) last_over_time(memqos_node_info[1d])
          or node_textfile_mtime_seconds{file=~"(.*/)?memqos[.]prom"}
          < on (job, instance) group_left () node_boot_time_seconds
          ) or vector(0)

      # Absolute drift across all NUMA nodes.
      - record: fleet:memqos_memory_drift_bytes:quantile
        expr: quantile(0.5, abs(memqos_numa_node_memory_drift_bytes))
        labels:
          quantile: "0.5"
      - record: fleet:memqos_memory_drift_bytes:quantile
        expr: quantile(0.99, abs(memqos_numa_node_memory_drift_bytes))
        labels:
          quantile: "0.99"
      - record: fleet:memqos_memory_drift_bytes:quantile
        expr: max(abs(memqos_numa_node_memory_drift_bytes))
        labels:
          quantile: "1"

      # The largest drift for each kernel release, as a fraction of the automatic tolerance (the
      # kernel image size plus 64Mi).
      - record: kernel:memqos_memory_drift_bound:max_ratio
        expr: >-
          max by (kernel) (
          max by (job, instance) (abs(memqos_numa_node_memory_drift_bytes))
          / on (job, instance) (memqos_kernel_image_bytes + 64 * 1024 * 1024)
          * on (job, instance) group_left (kernel) memqos_node_info
          )

      # Audit findings. Codes that start with "stale" are values left by an earlier configuration.
      - record: fleet:memqos_cgroup_findings:sum
        expr: sum by (code, severity) (memqos_cgroup_findings)

      # "high" counts throttling at memory.high, and "oom_kill" counts kernel OOM kills.
      - record: fleet:memqos_pod_memory_events:rate1h
        expr: sum by (event) (rate(memqos_pod_memory_events_total[1h]))

      - record: fleet:memqos_oom_actions:increase1h
        expr: sum by (outcome) (increase(memqos_oom_actions_total[1h]))
