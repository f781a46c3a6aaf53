# Logs which pod the OOM handler would kill on each node. The cgroups are mounted read-only. To
# enable killing, change the two lines marked "to kill".
#
# Prometheus scrapes port 9810 of each pod. The alerts are in prometheus-oom-rules.yaml.
#
# Run either this DaemonSet or systemd/memqos-watch-oom.service. The unit needs fewer privileges
# and does not depend on kubelet.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: memqos-watch-oom
  namespace: memqos
automountServiceAccountToken: false
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: memqos-watch-oom
  namespace: memqos
  labels: &labels
    app.kubernetes.io/name: memqos-watch-oom
spec:
  selector:
    matchLabels: *labels
  updateStrategy:
    type: RollingUpdate
    rollingUpdate:
      maxUnavailable: 10%
  template:
    metadata:
      labels: *labels
    spec:
      serviceAccountName: memqos-watch-oom
      automountServiceAccountToken: false
      enableServiceLinks: false
      # This priority class prevents eviction and lowers oom_score_adj.
      priorityClassName: system-node-critical
      terminationGracePeriodSeconds: 5
      # memqos needs the host's PID namespace to log the killed processes, because cgroup.procs
      # shows PIDs in other namespaces as 0. A compromised container could signal root processes
      # on the node, unless AppArmor or SELinux prevents it.
      hostPID: true
      nodeSelector:
        kubernetes.io/os: linux
      tolerations:
        - operator: Exists
      securityContext:
        # Only root can write cgroup files without DAC_OVERRIDE. On SELinux nodes, add
        # seLinuxOptions with type spc_t.
        runAsUser: 0
        runAsGroup: 0
        seccompProfile:
          # The default profile allows mlockall(2) and pidfd_open(2). If an older runtime blocks
          # process_mrelease(2), memory is freed slightly later.
          type: RuntimeDefault
      containers:
        - name: watch-oom
          image: memqos
          args:
            - watch-oom
            - --cgroup-root=/host/sys/fs/cgroup
            - --protect-self
            # Never kill this pod, regardless of its rank.
            - --protect-uid=$(POD_UID)
            # Use [::]:9810 in an IPv6 cluster. Avoid --textfile, which can block on disk.
            - --listen=0.0.0.0:9810
            # - --kill  # to kill, uncomment this line and make the volume mount writable
          env:
            - name: POD_UID
              valueFrom:
                fieldRef:
                  fieldPath: metadata.uid
          ports:
            - name: metrics
              containerPort: 9810
          # This probe is lenient, because nodes under memory pressure respond slowly. The alert
          # MemqosOomHandlerDown detects a stuck loop.
          livenessProbe:
            httpGet:
              path: /metrics
              port: metrics
            periodSeconds: 30
            timeoutSeconds: 10
            failureThreshold: 6
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
              # The default limit on locked memory can be too low for memqos.
              add: [IPC_LOCK]
          resources:
            # The request covers normal usage. It is below the limit, because memory.min at the
            # limit can cause an OOM kill. The default ranking never selects a pod with a limit.
            requests:
              cpu: 200m
              memory: 128Mi
            limits:
              cpu: 200m
              memory: 256Mi
          volumeMounts:
            # The runtime uses /sys/fs/cgroup for the container's own cgroup. /proc/meminfo already
            # shows the node's memory.
            - name: cgroup
              mountPath: /host/sys/fs/cgroup
              readOnly: true  # to kill, change this to false
      volumes:
        - name: cgroup
          hostPath:
            path: /sys/fs/cgroup
            type: Directory
