# Additional nodes, which join the existing cluster and get their IDs from it. To scale up:
#   kubectl scale statefulset multiraftd-more --replicas=N
# Drain a node before you scale down. See "Scaling down" in docs/kubernetes.md.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: multiraftd-more
  labels: {app.kubernetes.io/name: multiraftd, app.kubernetes.io/component: joiner}
spec:
  replicas: 0
  serviceName: multiraftd-peers
  # Start the pods one at a time. Each pod joins the running cluster.
  podManagementPolicy: OrderedReady
  # A rolling update waits this long after a pod is ready, to give its replicas time to catch up.
  minReadySeconds: 30
  selector:
    matchLabels: {app.kubernetes.io/name: multiraftd, app.kubernetes.io/component: joiner}
  template:
    metadata:
      labels: {app.kubernetes.io/name: multiraftd, app.kubernetes.io/component: joiner}
      annotations: {prometheus.io/scrape: "true", prometheus.io/port: "7090"}
    spec:
      # After SIGTERM, a node spends up to 10 s transferring leadership and then closes its storage.
      terminationGracePeriodSeconds: 30
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          # Run one node per machine, so that a single machine failure cannot cause a loss of
          # quorum.
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector: {matchLabels: {app.kubernetes.io/name: multiraftd}}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: {matchLabels: {app.kubernetes.io/name: multiraftd}}
      containers:
        - name: multiraftd
          image: multiraftd
          args:
            - start
            - --config=/etc/multiraftd/multiraftd.yaml
            # Keep the process running, but not ready, after a storage failure. If it exited,
            # Kubernetes would restart the node on a disk that may have lost a write.
            - --on-storage-failure=stay
            - --join=multiraftd:7070
            - --advertise-client=$(POD_NAME).multiraftd-peers.$(POD_NAMESPACE).svc:7070
            - --advertise-peer=$(POD_NAME).multiraftd-peers:7080
          env:
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            # Default address for `kubectl exec POD -- /mrctl ...`.
            - {name: MULTIRAFT_ADDR, value: "127.0.0.1:7070"}
          ports:
            - {name: client, containerPort: 7070}
            - {name: peer, containerPort: 7080}
            - {name: http, containerPort: 7090}
          # The liveness probe checks only that the process has not failed. A node that is waiting
          # for other nodes is live but not ready, and restarting it would not help.
          livenessProbe:
            httpGet: {path: /livez, port: http}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 2
            timeoutSeconds: 2
          lifecycle:
            # Delay SIGTERM until the Service has stopped routing clients to this pod. The hook does
            # not drain the node, because it cannot distinguish a restart from a scale-down.
            preStop: {sleep: {seconds: 3}}
          resources:
            requests: {cpu: "1", memory: 1Gi}
            limits: {memory: 4Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: config, mountPath: /etc/multiraftd, readOnly: true}
      volumes:
        - name: config
          configMap: {name: multiraftd}
  # Keep volumes after a pod is deleted or scaled down, because they hold acknowledged records.
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain, whenScaled: Retain}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOncePod]
        resources: {requests: {storage: 50Gi}}
