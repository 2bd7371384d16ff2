# Service for clients. Any ready node can handle any request.
apiVersion: v1
kind: Service
metadata:
  name: multiraftd
  labels: {app.kubernetes.io/name: multiraftd}
spec:
  selector: {app.kubernetes.io/name: multiraftd}
  ports:
    - {name: client, port: 7070, targetPort: client}
---
# Headless Service that gives each pod a DNS name. It includes pods that are not ready, because
# nodes must reach each other before they can become ready.
apiVersion: v1
kind: Service
metadata:
  name: multiraftd-peers
  labels: {app.kubernetes.io/name: multiraftd}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: multiraftd}
  ports:
    - {name: client, port: 7070, targetPort: client}
    - {name: peer, port: 7080, targetPort: peer}
    - {name: http, port: 7090, targetPort: http}
