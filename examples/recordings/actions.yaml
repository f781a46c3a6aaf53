# Derived from storm.jsonl.gz by `python -m hack.generate_example_actions`; not captured on Talos.
# The pressure, usage and score come from that recording of a real kernel, with Talos' default
# policy. The node, the date and the processes are illustrative.
node: 192.0.2.21
metadata:
  namespace: runtime
  type: OOMActions.talos.dev
  id: 0
  created: '2026-09-29T02:21:16Z'
spec:
  triggerContext: '{"d_memory_full_avg10":0.0,"d_memory_full_avg300":0.0,"d_memory_full_avg60":0.0,"d_memory_full_total":78552.0,"d_memory_some_avg10":0.0,"d_memory_some_avg300":0.0,"d_memory_some_avg60":0.0,"d_memory_some_total":87380.0,"d_qos_memory_current":{"0":0.0,"1":0.0,"2":0.0,"3":1581056.0,"4":2678784.0},"d_qos_memory_full_avg10":{"0":0.28,"1":0.0,"2":0.0,"3":1.7400000000000002,"4":12.54},"d_qos_memory_full_avg300":{"0":0.02,"1":0.0,"2":0.0,"3":0.08,"4":0.48},"d_qos_memory_full_avg60":{"0":0.06,"1":0.0,"2":0.0,"3":0.32,"4":2.28},"d_qos_memory_full_total":{"0":0.0,"1":0.0,"2":0.0,"3":0.0,"4":112302.0},"d_qos_memory_max":{"0":0.0,"1":0.0,"2":0.0,"3":0.0,"4":0.0},"d_qos_memory_peak":{"0":0.0,"1":0.0,"2":0.0,"3":0.0,"4":0.0},"d_qos_memory_some_avg10":{"0":0.28,"1":0.0,"2":0.0,"3":2.1,"4":12.899999999999999},"d_qos_memory_some_avg300":{"0":0.02,"1":0.0,"2":0.0,"3":0.08,"4":0.48},"d_qos_memory_some_avg60":{"0":0.06,"1":0.0,"2":0.0,"3":0.38,"4":2.36},"d_qos_memory_some_total":{"0":0.0,"1":0.0,"2":0.0,"3":0.0,"4":123122.0},"memory_full_avg10":12.07,"memory_full_avg300":0.48,"memory_full_avg60":2.29,"memory_full_total":1477116.0,"memory_some_avg10":17.19,"memory_some_avg300":0.69,"memory_some_avg60":3.29,"memory_some_total":2105019.0,"qos_memory_current":{"0":1681416192.0,"1":105340928.0,"2":50556928.0,"3":35614720.0,"4":27668480.0},"qos_memory_full_avg10":{"0":0.32,"1":0.0,"2":0.0,"3":1.05,"4":6.63},"qos_memory_full_avg300":{"0":0.01,"1":0.0,"2":0.0,"3":0.04,"4":0.25},"qos_memory_full_avg60":{"0":0.06,"1":0.0,"2":0.0,"3":0.19,"4":1.2},"qos_memory_full_total":{"0":73153.0,"1":0.0,"2":0.0,"3":148255.0,"4":785782.0},"qos_memory_max":{"0":0.0,"1":0.0,"2":100663296.0,"3":0.0,"4":0.0},"qos_memory_peak":{"0":1681809408.0,"1":105345024.0,"2":50630656.0,"3":158896128.0,"4":138510336.0},"qos_memory_some_avg10":{"0":0.32,"1":0.0,"2":0.0,"3":1.23,"4":6.81},"qos_memory_some_avg300":{"0":0.01,"1":0.0,"2":0.0,"3":0.04,"4":0.25},"qos_memory_some_avg60":{"0":0.06,"1":0.0,"2":0.0,"3":0.22,"4":1.24},"qos_memory_some_total":{"0":73153.0,"1":0.0,"2":0.0,"3":156522.0,"4":825308.0},"time_since_trigger":9223372036854775807}'
  score: 1656045568.0
  processes:
  - /pause
  - report
