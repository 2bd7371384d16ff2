{{- if .Values.backup.enabled -}}
{{- $backup := .Values.backup -}}
{{- $flags := prepend $backup.extraArgs (printf "--keep=%d" (int $backup.keep)) -}}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ include "multiraftd.name" . }}-backup
  labels: { {{- include "multiraftd.label" . -}} }
spec:
  schedule: {{ quote $backup.schedule }}
  {{- if or (.Values.restore).enabled (.Values.recovery).pods }}
  suspend: true
  {{- end }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      # Without a deadline, a pod that never starts would block all later backups.
      activeDeadlineSeconds: {{ $backup.deadlineSeconds | default 86400 | int }}
      template: {{- include "multiraftd.backupPod" (list . "backup" $flags) | nindent 8 }}
{{- end }}
