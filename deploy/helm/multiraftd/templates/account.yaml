{{- $name := include "multiraftd.name" . -}}
{{- $label := include "multiraftd.label" . -}}
{{- $account := include "multiraftd.serviceAccount" . -}}
{{- $values := .Values.serviceAccount | default dict -}}
{{- if or $values.create (and $account (not $values.name)) }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ quote $account }}
  labels: { {{- $label -}} }
  {{- with $values.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
{{- end }}
{{- if .Values.zones.nodeLabel }}
{{- /* A namespace cannot contain a dot, so the name is unique in the Kubernetes cluster. */}}
{{- $role := printf "%s.%s" $name .Release.Namespace }}
---
# Lets each pod's init container read the labels of its machine.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ quote $role }}
  labels: { {{- $label -}} }
rules:
  - {apiGroups: [""], resources: [nodes], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ quote $role }}
  labels: { {{- $label -}} }
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ quote $role }}}
subjects: [{kind: ServiceAccount, name: {{ quote $account }}, namespace: {{ quote .Release.Namespace }}}]
{{- end }}
