{{- if .Values.backup.enabled -}}
{{- $name := include "multiraftd.name" . -}}
{{- $backup := .Values.backup -}}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ $name }}-backup
  labels: { {{- include "multiraftd.label" . -}} }
spec:
  schedule: {{ quote $backup.schedule }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      template:
        metadata:
          labels: {app.kubernetes.io/name: {{ $name }}-backup}
        spec:
          restartPolicy: Never
          {{- include "multiraftd.podDefaults" . | nindent 10 }}
          {{- with $backup.serviceAccountName }}
          serviceAccountName: {{ quote . }}
          {{- end }}
          containers:
            - name: backup
              args:
                - backup
                - {{ include "multiraftd.literal" ($backup.location | default "/backup") }}
                - --keep={{ int $backup.keep }}
                {{- range $backup.extraArgs }}
                - {{ include "multiraftd.literal" . }}
                {{- end }}
              {{- with $backup.existingSecret }}
              envFrom:
                - secretRef: {name: {{ quote . }}}
              {{- end }}
              {{- include "multiraftd.mrctl" . | nindent 14 }}
                {{- if $backup.existingClaim }}
                - {name: backup, mountPath: /backup}
                {{- end }}
          volumes:
            {{- include "multiraftd.mrctlVolumes" . | nindent 12 }}
            {{- with $backup.existingClaim }}
            - name: backup
              persistentVolumeClaim: {claimName: {{ quote . }}}
            {{- end }}
{{- end }}
