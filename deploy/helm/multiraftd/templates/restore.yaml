{{- if (.Values.restore).enabled -}}
{{- $pod := include "multiraftd.backupPod" (list . "restore" (.Values.restore.extraArgs | default list)) -}}
# Restores the backup. A Job is immutable, so its name changes with its contents. A retry resumes the
# restore.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "multiraftd.name" . }}-restore-{{ sha256sum $pod | trunc 8 }}
  labels: { {{- include "multiraftd.label" . }}, app.kubernetes.io/component: restore}
spec:
  {{- include "multiraftd.jobRetries" . | nindent 2 }}
  template: {{- $pod | nindent 4 }}
{{- end }}
