# Generated from deploy/helm/multiraftd by `make gen-kubernetes`.
# Service for clients. Kafka clients use it as their bootstrap server.
apiVersion: v1
kind: Service
metadata:
  name: "multiraftd"
  labels: {app.kubernetes.io/name: "multiraftd"}
spec:
  selector: {app.kubernetes.io/name: "multiraftd"}
  ports:
    - {name: client, port: 7070, targetPort: client}
    - {name: kafka, port: 9092, targetPort: kafka}
---
# Headless Service that gives each pod a DNS name. It includes pods that are not ready, because
# nodes must reach each other before they can become ready.
apiVersion: v1
kind: Service
metadata:
  name: multiraftd-peers
  labels: {app.kubernetes.io/name: "multiraftd", app.kubernetes.io/component: peers}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: "multiraftd"}
  ports:
    - {name: client, port: 7070, targetPort: client}
    - {name: peer, port: 7080, targetPort: peer}
    - {name: http, port: 7090, targetPort: http}
    - {name: kafka, port: 9092, targetPort: kafka}
