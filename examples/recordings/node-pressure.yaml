# Triggers on node-wide pressure, so it also fires when a single pod reaches its own limit.
apiVersion: v1alpha1
kind: OOMConfig
triggerExpression: memory_full_avg10 > 8.0 && time_since_trigger > duration("10s")
# Repeat the default ranking, because older Talos versions ignore a trigger without a ranking.
cgroupRankingExpression: |-
  memory_max.hasValue() ? 0.0 :
  {Besteffort: 1.0, Burstable: 0.5, Guaranteed: 0.0, Podruntime: 0.0, System: 0.0}[class] *
  double(memory_current.orValue(0u))
