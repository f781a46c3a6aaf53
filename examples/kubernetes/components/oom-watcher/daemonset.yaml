# Watches every node and logs whom the OOM handler would kill. As it stands here it cannot kill: it
# sees the cgroups read-only. Two lines change that; look for "to kill" below.
#
# Prometheus scrapes port 9810 of each pod; prometheus-oom-rules.yaml has alerts on it.
#
# The same as a unit, systemd/memqos-watch-oom.service, needs fewer rights and does not depend on
# kubelet. Use one of the two.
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
      # kubelet evicts no such pod, and gives its processes a low oom_score_adj.
      priorityClassName: system-node-critical
      terminationGracePeriodSeconds: 5
      # Without it, cgroup.procs shows 0 for each process of another pod. cgroup.kill would work all
      # the same, but the log could not say what was killed. The price: a process that takes over
      # this container can send signals to root's processes on the node, unless AppArmor or SELinux
      # forbids it.
      hostPID: true
      nodeSelector:
        kubernetes.io/os: linux
      tolerations:
        - operator: Exists
      securityContext:
        # The cgroups' files belong to root; any other user would need DAC_OVERRIDE, which opens
        # all files. On SELinux nodes, container_t may not write them: add seLinuxOptions with type
        # spc_t.
        runAsUser: 0
        runAsGroup: 0
        seccompProfile:
          # cgroup.kill is a file, and mlockall(2) and pidfd_open(2) are let through. Where an older
          # runtime's profile lacks process_mrelease(2), memory is freed a little later.
          type: RuntimeDefault
      containers:
        - name: watch-oom
          image: memqos
          args:
            - watch-oom
            - --cgroup-root=/host/sys/fs/cgroup
            - --protect-self
            # Never this pod, whatever the ranking says.
            - --protect-uid=$(POD_UID)
            - --skip-unpopulated
            - --skip-unknown-limit
            # The pod's address; the node's are not here. With IPv6, [::]:9810. Not --textfile: that
            # waits for a disk again and again.
            - --listen=0.0.0.0:9810
            # - --kill  # to kill, take this line in, and see the volume mount
          env:
            - name: POD_UID
              valueFrom:
                fieldRef:
                  fieldPath: metadata.uid
          ports:
            - name: metrics
              containerPort: 9810
          # Patient, since it is there for nodes that are short of memory. It tells whether the
          # process answers; the alert MemqosOomHandlerDown tells whether the cycles go on.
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
              # A container may lock less memory than memqos uses.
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
            # Not at /sys/fs/cgroup, where the runtime mounts the container's own. /proc/meminfo
            # needs no mount: it is the node's in a container, too.
            - name: cgroup
              mountPath: /host/sys/fs/cgroup
              readOnly: true  # to kill, false
      volumes:
        - name: cgroup
          hostPath:
            path: /sys/fs/cgroup
            type: Directory
