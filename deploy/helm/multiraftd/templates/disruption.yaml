# Allows one pod to be evicted at a time. A restarted pod counts as available once it has caught up.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "multiraftd.name" . | quote }}
  labels: { {{- include "multiraftd.label" . -}} }
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { {{- include "multiraftd.label" . -}} }
