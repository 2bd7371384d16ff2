{{/* The name of the StatefulSet. 45 characters leave room for the suffix of the CronJob. */}}
{{- define "multiraftd.name" -}}
{{- $name := .Release.Name -}}
{{- if not (contains "multiraftd" $name) }}{{ $name = printf "%s-%s" $name (lower .Chart.Name) }}{{ end -}}
{{- .Values.fullnameOverride | default ($name | replace "." "-" | replace "_" "-" | trunc 45 | trimSuffix "-") -}}
{{- end -}}

{{/* The label that selects the nodes. Its value differs between releases. */}}
{{- define "multiraftd.label" -}}
app.kubernetes.io/name: {{ include "multiraftd.name" . | quote }}
{{- end -}}

{{- define "multiraftd.image" -}}
{{ list .Values.image.repository .Values.image.tag | compact | join ":" | quote }}
{{- end -}}

{{/* Quotes a container argument or variable, and keeps Kubernetes from expanding $(NAME) in it. */}}
{{- define "multiraftd.literal" -}}
{{ . | replace "$" "$$" | quote }}
{{- end -}}

{{/* Rejects combinations of values. The schema's messages for these would be hard to read. */}}
{{- define "multiraftd.validate" -}}
{{- $v := .Values -}}
{{- if and $v.auth.enabled (not (and $v.tls.existingSecret $v.auth.admin.existingSecret)) -}}
{{- fail "auth.enabled requires tls.existingSecret and auth.admin.existingSecret" -}}
{{- end -}}
{{- if and $v.auth.users (not $v.auth.enabled) -}}
{{- fail "auth.users requires auth.enabled" -}}
{{- end -}}
{{- if $v.external.enabled -}}
{{- if not $v.kafka.enabled -}}
{{- fail "external.enabled requires kafka.enabled" -}}
{{- end -}}
{{- if lt (len $v.external.addresses) (int $v.nodes) -}}
{{- fail (printf "external.addresses needs one address for each of the %d nodes" (int $v.nodes)) -}}
{{- end -}}
{{- $seen := dict -}}
{{- range $v.external.addresses -}}
{{- $address := printf "%s:%d" .host (int .port) -}}
{{- if hasKey $seen $address -}}
{{- fail (printf "external.addresses lists %s twice: Kafka clients must reach each node separately" $address) -}}
{{- end -}}
{{- $_ := set $seen $address true -}}
{{- end -}}
{{- if not (or $v.tls.existingSecret $v.external.insecure) -}}
{{- fail "external.enabled without TLS gives every client full access: set tls.existingSecret or external.insecure" -}}
{{- end -}}
{{- end -}}
{{- if and $v.backup.enabled (eq (empty $v.backup.location) (empty $v.backup.existingClaim)) -}}
{{- fail "backup.enabled requires exactly one of backup.location and backup.existingClaim" -}}
{{- end -}}
{{- range $v.topics -}}
{{- if gt (int .replicas) (int $v.nodes) -}}
{{- fail (printf "topic %s has more replicas than the cluster has nodes" .name) -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* The settings that all nodes share. */}}
{{- define "multiraftd.settings" -}}
{{- $s := dict "data-dir" "/data" "client-addr" ":7070" "peer-addr" ":7080" "http-addr" ":7090" "log-format" "json" -}}
{{- if not .Values.tls.existingSecret }}{{ $_ := set $s "insecure" true }}{{ end -}}
{{- range $key, $value := .Values.settings }}{{ $_ := set $s $key $value }}{{ end -}}
{{- toYaml $s -}}
{{- end -}}

{{/* The pod fields that the nodes and the Jobs share. */}}
{{- define "multiraftd.podDefaults" -}}
enableServiceLinks: false
automountServiceAccountToken: false
{{- with .Values.podSecurityContext }}
securityContext: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- with .Values.nodeSelector }}
nodeSelector: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.tolerations }}
tolerations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end -}}

{{- define "multiraftd.containerSecurity" -}}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end -}}

{{/*
The variables with which mrctl authenticates: the super user's password if authorization is enabled,
and otherwise the nodes' certificate. multiraftd reads the same user and password.
*/}}
{{- define "multiraftd.credentials" -}}
{{- if .Values.tls.existingSecret }}
- {name: MULTIRAFT_TLS_CA, value: /tls/ca.crt}
- {name: MULTIRAFT_TLS_SERVER_NAME, value: {{ include "multiraftd.name" . | quote }}}
{{- if .Values.auth.enabled }}
- {name: MULTIRAFT_USER, value: {{ include "multiraftd.literal" .Values.auth.admin.name }}}
- {name: MULTIRAFT_PASSWORD_FILE, value: /admin/password}
{{- else }}
- {name: MULTIRAFT_TLS_CERT, value: /tls/tls.crt}
- {name: MULTIRAFT_TLS_KEY, value: /tls/tls.key}
{{- end }}
{{- end }}
{{- end -}}

{{/* The fields of a Job's mrctl container, except name and args. It ends in the volume mounts. */}}
{{- define "multiraftd.mrctl" -}}
image: {{ include "multiraftd.image" . }}
command: [/mrctl]
env:
  - {name: MULTIRAFT_ADDR, value: "{{ include "multiraftd.name" . }}:7070"}
  {{- with include "multiraftd.credentials" . | trim }}{{ nindent 2 . }}{{ end }}
resources:
  requests: {cpu: 100m, memory: 128Mi}
{{ include "multiraftd.containerSecurity" . }}
volumeMounts:
  - {name: tmp, mountPath: /data}
  {{- if .Values.tls.existingSecret }}
  - {name: tls, mountPath: /tls, readOnly: true}
  {{- end }}
  {{- if .Values.auth.enabled }}
  - {name: admin, mountPath: /admin, readOnly: true}
  {{- end }}
{{- end -}}

{{/* The volumes for multiraftd.mrctl. A Job that has a password does not get the nodes' key. */}}
{{- define "multiraftd.mrctlVolumes" -}}
- {name: tmp, emptyDir: {}}
{{- with .Values.tls.existingSecret }}
- name: tls
  secret:
    secretName: {{ quote . }}
    {{- if $.Values.auth.enabled }}
    items: [{key: ca.crt, path: ca.crt}]
    {{- end }}
{{- end }}
{{- if .Values.auth.enabled }}
- name: admin
  secret: {secretName: {{ quote .Values.auth.admin.existingSecret }}}
{{- end }}
{{- end -}}
