{{/* The image has no shell, so each mrctl command is an init container. These run in order. */}}
{{- define "multiraftd.setupPod" -}}
metadata:
  labels: {app.kubernetes.io/name: {{ include "multiraftd.name" . }}-setup}
spec:
  restartPolicy: OnFailure
  {{- include "multiraftd.podDefaults" . | nindent 2 }}
  initContainers:
    {{- range $i, $topic := .Values.topics }}
    - name: topic-{{ $i }}
      args:
        - topic
        - create
        - --if-not-exists
        {{- with .partitions }}
        - --partitions={{ int . }}
        {{- end }}
        - --replicas={{ .replicas | default (min $.Values.nodes 3) | int }}
        {{- with .retention }}
        - {{ include "multiraftd.literal" (print "--retention=" .) }}
        {{- end }}
        {{- range $key, $value := .config }}
        {{- /* Helm parses numbers as floats, and would print 604800000 as 6.048e+08. */}}
        - {{ include "multiraftd.literal" (printf "--config=%s=%v" $key (ternary (int64 $value) $value (kindIs "float64" $value))) }}
        {{- end }}
        - --
        - {{ include "multiraftd.literal" .name }}
      {{- include "multiraftd.mrctl" $ | nindent 6 }}
    {{- end }}
    {{- range $i, $user := .Values.auth.users }}
    - name: user-{{ $i }}
      args:
        - user
        - create
        - --if-not-exists
        - --new-password-file=/user/password
        {{- range $flag, $patterns := dict "read" .read "write" .write "group" .groups }}
        {{- range $patterns }}
        - {{ include "multiraftd.literal" (printf "--%s=%s" $flag .) }}
        {{- end }}
        {{- end }}
        - --
        - {{ include "multiraftd.literal" .name }}
      {{- include "multiraftd.mrctl" $ | nindent 6 }}
        - {name: user-{{ $i }}, mountPath: /user, readOnly: true}
    {{- end }}
  containers:
    - name: list
      args: [topic, list]
      {{- include "multiraftd.mrctl" . | nindent 6 }}
  volumes:
    {{- include "multiraftd.mrctlVolumes" . | nindent 4 }}
    {{- range $i, $user := .Values.auth.users }}
    - name: user-{{ $i }}
      secret: {secretName: {{ quote .existingSecret }}}
    {{- end }}
{{- end -}}

{{- if or .Values.topics .Values.auth.users }}
{{- $pod := include "multiraftd.setupPod" . }}
# Creates the topics and users. A Job is immutable, so its name changes with its contents. It is not
# a Helm hook, because `helm install --wait` would then hang on applications that need the topics.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "multiraftd.name" . }}-setup-{{ sha256sum $pod | trunc 8 }}
  labels: { {{- include "multiraftd.label" . -}} }
spec:
  # The commands fail until the cluster is ready.
  backoffLimit: 100
  template: {{- $pod | nindent 4 }}
{{- end }}
