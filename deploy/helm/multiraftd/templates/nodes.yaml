{{- include "multiraftd.validate" . -}}
{{- $name := include "multiraftd.name" . -}}
{{- $label := include "multiraftd.label" . -}}
{{- $v := .Values -}}
{{- $bootstrap := list -}}
{{- range $i := until (min $v.nodes 3 | int) -}}
{{- $bootstrap = append $bootstrap (printf "%d=%s-%d.%s-peers:7080" (add1 $i) $name (add1 $i) $name) -}}
{{- end -}}
{{- /*
The selector's component label applies to all nodes. It cannot be renamed, because Kubernetes rejects
a change to the selector of an installed StatefulSet.
*/ -}}
{{- $selector := dict "app.kubernetes.io/name" $name "app.kubernetes.io/component" "founder" -}}
{{- $annotations := dict "prometheus.io/scrape" "true" "prometheus.io/port" "7090" "checksum/config" (include (print .Template.BasePath "/config.yaml") . | sha256sum) -}}
# All nodes are in one StatefulSet, so that a rolling update restarts one node at a time. Drain a
# node before you scale down; see docs/kubernetes.md.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ quote $name }}
  labels: { {{- $label -}} }
spec:
  replicas: {{ int $v.nodes }}
  serviceName: {{ $name }}-peers
  ordinals: {start: 1}
  # Start the pods in parallel, because no pod becomes ready without a quorum.
  podManagementPolicy: Parallel
  updateStrategy: {type: {{ $v.rollout.strategy }}}
  selector:
    matchLabels: {{- toYaml $selector | nindent 6 }}
  template:
    metadata:
      labels: {{- merge dict $selector ($v.podLabels | default dict) | toYaml | nindent 8 }}
      annotations: {{- merge dict ($v.podAnnotations | default dict) $annotations | toYaml | nindent 8 }}
    spec:
      # --shutdown-wait, plus time to transfer leadership and close the storage.
      terminationGracePeriodSeconds: {{ add $v.rollout.shutdownWaitSeconds 45 }}
      {{- include "multiraftd.podDefaults" . | nindent 6 }}
      {{- with $v.priorityClassName }}
      priorityClassName: {{ quote . }}
      {{- end }}
      {{- if $v.onePodPerMachine }}
      affinity:
        podAntiAffinity:
          # Run one node per machine, so that a single machine failure cannot cause a loss of
          # quorum.
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector: {matchLabels: { {{- $label -}} }}
      {{- end }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          {{- if $v.zones.required }}
          minDomains: 3
          whenUnsatisfiable: DoNotSchedule
          {{- else }}
          whenUnsatisfiable: ScheduleAnyway
          {{- end }}
          labelSelector: {matchLabels: { {{- $label -}} }}
      containers:
        - name: multiraftd
          image: {{ include "multiraftd.image" . }}
          args:
            - start
            - --config=/etc/multiraftd/{{ ternary "$(POD_NAME)" "multiraftd" $v.external.enabled }}.yaml
            # Keep the process running, but not ready, after a storage failure. If it exited,
            # Kubernetes would restart the node on a disk that may have lost a write.
            - --on-storage-failure=stay
            # Kubernetes may delete this pod while another one is still down.
            - --shutdown-wait={{ int $v.rollout.shutdownWaitSeconds }}s
            # The listed pods create the cluster. Any other pod with an empty volume joins it.
            - --bootstrap={{ join "," $bootstrap }}
            - --bootstrap-or-join
            - --rack=$(POD_ZONE)
            - --advertise-client=$(POD_NAME).{{ $name }}-peers.$(POD_NAMESPACE).svc:7070
            - --advertise-peer=$(POD_NAME).{{ $name }}-peers:7080
            {{- if $v.external.enabled }}
            - --kafka-addr=:9092,:9094
            {{- else if $v.kafka.enabled }}
            - --kafka-addr=:9092
            - --advertise-kafka=$(POD_NAME).{{ $name }}-peers.$(POD_NAMESPACE).svc:9092
            {{- end }}
            {{- if $v.tls.existingSecret }}
            {{- range list "client" "peer" }}
            - --{{ . }}-tls-cert=/tls/tls.crt
            - --{{ . }}-tls-key=/tls/tls.key
            - --{{ . }}-tls-ca=/tls/ca.crt
            {{- end }}
            {{- end }}
            {{- if $v.auth.enabled }}
            - --authorization=on
            - {{ include "multiraftd.literal" (print "--admins=User:" $v.auth.admin.name) }}
            {{- if $v.serviceMonitor.enabled }}
            - --metrics-open
            {{- end }}
            {{- end }}
          env:
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            # Kubernetes 1.35 and later copy this label from the machine. Otherwise it is empty.
            - {name: POD_ZONE, valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}}
            # Default address for `kubectl exec POD -- /mrctl ...`.
            - {name: MULTIRAFT_ADDR, value: "127.0.0.1:7070"}
            {{- with include "multiraftd.credentials" . | trim }}{{ nindent 12 . }}{{ end }}
          ports:
            - {name: client, containerPort: 7070}
            - {name: peer, containerPort: 7080}
            - {name: http, containerPort: 7090}
            {{- if $v.kafka.enabled }}
            - {name: kafka, containerPort: 9092}
            {{- end }}
            {{- if $v.external.enabled }}
            - {name: kafka-external, containerPort: 9094}
            {{- end }}
          # The liveness probe checks only that the process has not failed. A node that is waiting
          # for other nodes is live but not ready, and restarting it would not help.
          livenessProbe:
            httpGet: {path: /livez, port: http}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # A rolling update continues only when the restarted node's replicas have caught up.
          readinessProbe:
            httpGet: {path: /readyz/caught-up, port: http}
            periodSeconds: 2
            timeoutSeconds: 5
          lifecycle:
            # Delay SIGTERM until the Service has stopped routing clients to this pod. The hook does
            # not drain the node, because it cannot distinguish a restart from a scale-down.
            preStop: {sleep: {seconds: 3}}
          {{- with $v.resources }}
          resources: {{- toYaml . | nindent 12 }}
          {{- end }}
          {{- include "multiraftd.containerSecurity" . | nindent 10 }}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: config, mountPath: /etc/multiraftd, readOnly: true}
            {{- if $v.tls.existingSecret }}
            - {name: tls, mountPath: /tls, readOnly: true}
            {{- end }}
            {{- if $v.auth.enabled }}
            - {name: admin, mountPath: /admin, readOnly: true}
            {{- end }}
      volumes:
        - name: config
          configMap: {name: {{ quote $name }}}
        {{- with $v.tls.existingSecret }}
        - name: tls
          secret: {secretName: {{ quote . }}}
        {{- end }}
        {{- if $v.auth.enabled }}
        - name: admin
          secret: {secretName: {{ quote $v.auth.admin.existingSecret }}}
        {{- end }}
  # Keep volumes after a pod is deleted or scaled down, because they hold acknowledged records.
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain, whenScaled: Retain}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [{{ $v.storage.accessMode }}]
        {{- with $v.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources: {requests: {storage: {{ $v.storage.size }}}}
