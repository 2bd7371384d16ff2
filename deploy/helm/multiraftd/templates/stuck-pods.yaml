{{- define "multiraftd.rolloutPod" -}}
{{ include "multiraftd.jobPod" (list . "rollout") }}
  serviceAccountName: {{ include "multiraftd.name" . }}-rollout
  containers:
    - name: replace-stuck-pods
      {{- include "multiraftd.jobContainer" . | nindent 6 }}
      command: [/mrctl]
      args: [kubernetes, replace-stuck-pods, {{ include "multiraftd.name" . | quote }}]
      volumeMounts: {{- include "multiraftd.apiMount" . | nindent 8 }}
  volumes: {{- include "multiraftd.apiVolume" . | nindent 4 }}
{{- end -}}

{{- if and (ne (toString .Values.rollout.replaceStuckPods) "false") (eq .Values.rollout.strategy "RollingUpdate") -}}
{{- $name := include "multiraftd.name" . -}}
{{- $label := include "multiraftd.label" . -}}
{{- $nodes := include (print .Template.BasePath "/nodes.yaml") . -}}
{{- $pod := include "multiraftd.rolloutPod" . -}}
# A rolling update waits for each pod to become ready, but no pod is ready without a quorum. This Job
# repairs a release whose pods are all broken. It runs once for each change of the StatefulSet.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-rollout-{{ print $nodes $pod | sha256sum | trunc 8 }}
  labels: { {{- $label }}, app.kubernetes.io/component: rollout}
spec:
  {{- include "multiraftd.jobRetries" . | nindent 2 }}
  template: {{- $pod | nindent 4 }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}-rollout
  labels: { {{- $label -}} }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}-rollout
  labels: { {{- $label -}} }
rules:
  - {apiGroups: [apps], resources: [statefulsets], verbs: [get], resourceNames: [{{ quote $name }}]}
  - apiGroups: [""]
    resources: [pods]
    verbs: [get, patch, delete]
    resourceNames:
      {{- range until (int .Values.nodes) }}
      - {{ $name }}-{{ add1 . }}
      {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}-rollout
  labels: { {{- $label -}} }
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-rollout}
subjects: [{kind: ServiceAccount, name: {{ $name }}-rollout, namespace: {{ quote .Release.Namespace }}}]
{{- end }}
