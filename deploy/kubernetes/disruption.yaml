# Allows one pod to be evicted at a time. A ready pod can still have replicas that are catching up,
# so run `mrctl node can-stop ID` before you drain a machine manually.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: multiraftd
  labels: {app.kubernetes.io/name: multiraftd}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: multiraftd}
