# Nodes that come later; the cluster gives them their ids. Up: kubectl scale statefulset multiraftd-more --replicas=N.
# Down, one at a time, the last pod first (docs/deploy.md, "In containers"): mrctl node list, node drain ID, then scale,
# then node remove ID.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: multiraftd-more
  labels: {app.kubernetes.io/name: multiraftd, app.kubernetes.io/component: joiner}
spec:
  replicas: 0
  serviceName: multiraftd-peers
  # One after the other; each joins what is there.
  podManagementPolicy: OrderedReady
  # A rolling update takes the next node when this one has been ready for so long, and may have caught up.
  minReadySeconds: 30
  selector:
    matchLabels: {app.kubernetes.io/name: multiraftd, app.kubernetes.io/component: joiner}
  template:
    metadata:
      labels: {app.kubernetes.io/name: multiraftd, app.kubernetes.io/component: joiner}
      annotations: {prometheus.io/scrape: "true", prometheus.io/port: "7090"}
    spec:
      # SIGTERM hands leadership over, for 10 s at most; then the store closes.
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
          # Two nodes on one machine fail together: a majority would depend on it.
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
            # Kubernetes would start a node again whose disk has lost a write. This one lives on, and is not ready.
            - --on-storage-failure=stay
            - --join=multiraftd:7070
            - --advertise-client=$(POD_NAME).multiraftd-peers.$(POD_NAMESPACE).svc:7070
            - --advertise-peer=$(POD_NAME).multiraftd-peers:7080
          env:
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            # For `kubectl exec POD -- /mrctl ...`.
            - {name: MULTIRAFT_ADDR, value: "127.0.0.1:7070"}
          ports:
            - {name: client, containerPort: 7070}
            - {name: peer, containerPort: 7080}
            - {name: http, containerPort: 7090}
          # Alive says that the process has not failed. A node that waits for others is alive and not ready; killing it
          # would help nobody.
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
            # Clients that come through the Service learn first; then SIGTERM. Draining is no business of a hook: it can't
            # tell a restart, after which the replicas are wanted here, from the end of a node.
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
  # A volume outlives its pod, also when the set shrinks: what it acknowledged counts on it.
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain, whenScaled: Retain}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOncePod]
        resources: {requests: {storage: 50Gi}}
