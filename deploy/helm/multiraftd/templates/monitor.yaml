{{- if .Values.serviceMonitor.enabled -}}
{{- $name := include "multiraftd.name" . -}}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ quote $name }}
  labels: {{- merge dict .Values.serviceMonitor.labels (dict "app.kubernetes.io/name" $name) | toYaml | nindent 4 }}
spec:
  selector:
    matchLabels: { {{- include "multiraftd.label" . }}, app.kubernetes.io/component: peers}
  endpoints:
    - port: http
      interval: {{ .Values.serviceMonitor.interval }}
      relabelings:
        # The alerting rules in deploy/prometheus require this job name.
        - {action: replace, targetLabel: job, replacement: multiraftd}
        # A pod keeps its name across restarts, but not its IP address.
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
{{- end }}
