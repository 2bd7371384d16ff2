# Generated from deploy/helm/multiraftd by `make gen-kubernetes`.
apiVersion: v1
kind: ConfigMap
metadata:
  name: "multiraftd"
  labels: {app.kubernetes.io/name: "multiraftd"}
data:
  # Settings shared by all nodes; see docs/configuration.md. The StatefulSet sets the others.
  multiraftd.yaml: |
    client-addr: :7070
    data-dir: /data
    http-addr: :7090
    insecure: true
    log-format: json
    peer-addr: :7080
