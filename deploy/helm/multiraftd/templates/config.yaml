{{- $name := include "multiraftd.name" . -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ quote $name }}
  labels: { {{- include "multiraftd.label" . -}} }
data:
  # Settings shared by all nodes; see docs/configuration.md. The StatefulSet sets the others.
  multiraftd.yaml: |
    {{- include "multiraftd.settings" . | nindent 4 }}
  {{- if .Values.external.enabled }}
  # Each pod has its own file, because each advertises a different external address.
  {{- range $i, $address := .Values.external.addresses }}
  {{- $pod := printf "%s-%d" $name (add1 $i) }}
  {{ $pod }}.yaml: |
    {{- include "multiraftd.settings" $ | nindent 4 }}
    advertise-kafka: "{{ $pod }}.{{ $name }}-peers.{{ $.Release.Namespace }}.svc:9092,{{ $address.host }}:{{ int $address.port }}"
  {{- end }}
  {{- end }}
