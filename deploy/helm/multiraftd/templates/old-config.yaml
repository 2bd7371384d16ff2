{{- $name := include "multiraftd.name" . -}}
# Only pods that chart 0.1.0 created read this ConfigMap. They need it to restart until an upgrade has
# replaced them.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ quote $name }}
  labels: { {{- include "multiraftd.label" . -}} }
  annotations: {multiraftd/chart: {{ quote .Chart.Version }}}
data:
  multiraftd.yaml: |
    {{- include "multiraftd.settings" . | nindent 4 }}
  {{- range $i, $_ := ternary .Values.external.addresses list .Values.external.enabled }}
  {{ $name }}-{{ add1 $i }}.yaml: |
    {{- include "multiraftd.settings" $ | nindent 4 }}
    {{- include "multiraftd.advertiseKafka" (list $ $i) | nindent 4 }}
  {{- end }}
