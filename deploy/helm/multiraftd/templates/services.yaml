{{- $name := include "multiraftd.name" . -}}
{{- $label := include "multiraftd.label" . -}}
# Service for clients. Kafka clients use it as their bootstrap server.
apiVersion: v1
kind: Service
metadata:
  name: {{ quote $name }}
  labels: { {{- $label -}} }
spec:
  selector: { {{- $label -}} }
  ports:
    - {name: client, port: 7070, targetPort: client}
    {{- if .Values.kafka.enabled }}
    - {name: kafka, port: 9092, targetPort: kafka}
    {{- end }}
    {{- if get (.Values.settings | default dict) "console-url" }}
    - {name: http, port: 7090, targetPort: http}
    {{- end }}
---
# Headless Service that gives each pod a DNS name. It includes pods that are not ready, because
# nodes must reach each other before they can become ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-peers
  labels: { {{- $label }}, app.kubernetes.io/component: peers}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { {{- $label -}} }
  ports:
    - {name: client, port: 7070, targetPort: client}
    - {name: peer, port: 7080, targetPort: peer}
    - {name: http, port: 7090, targetPort: http}
    {{- if .Values.kafka.enabled }}
    - {name: kafka, port: 9092, targetPort: kafka}
    {{- end }}
