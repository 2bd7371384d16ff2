# Generated from deploy/helm/multiraftd by `make gen-kubernetes`.
# Allows one pod to be evicted at a time. A restarted pod counts as available once it has caught up.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: "multiraftd"
  labels: {app.kubernetes.io/name: "multiraftd"}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: "multiraftd"}
