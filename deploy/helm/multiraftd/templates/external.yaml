{{- $name := include "multiraftd.name" . -}}
{{- $external := .Values.external -}}
{{- range $i := until (ternary (int .Values.nodes) 0 $external.enabled | min (len $external.addresses) | int) }}
{{- $address := index $external.addresses $i }}
---
# Kafka clients must reach each node separately, also while it catches up or hands over leadership.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-{{ add1 $i }}-external
  labels: { {{- include "multiraftd.label" $ -}} }
  {{- with merge dict ($address.annotations | default dict) $external.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ $external.type }}
  publishNotReadyAddresses: true
  {{- if and $external.sourceRanges (eq $external.type "LoadBalancer") }}
  loadBalancerSourceRanges: {{- toYaml $external.sourceRanges | nindent 4 }}
  {{- end }}
  selector:
    {{- include "multiraftd.label" $ | nindent 4 }}
    statefulset.kubernetes.io/pod-name: {{ $name }}-{{ add1 $i }}
  ports:
    - name: kafka
      port: {{ int $address.port }}
      targetPort: kafka-external
      {{- if eq $external.type "NodePort" }}
      nodePort: {{ int $address.port }}
      {{- end }}
{{- end }}
