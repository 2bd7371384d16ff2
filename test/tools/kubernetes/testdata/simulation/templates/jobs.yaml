apiVersion: batch/v1
kind: CronJob
metadata: {name: topics}
spec:
  schedule: "0 0 * * *"
  suspend: true
  jobTemplate:
    spec:
      template:
        spec:
          restartPolicy: Never
          {{ include "podSecurity" . }}
          initContainers:
            - {name: create, {{ include "container" . }}, command: [/mrctl, topic, create, from-job, --replicas=1, "--addr=server:7070"]}
          containers:
            - {name: list, {{ include "container" . }}, command: [/mrctl, topic, list, "--addr=server:7070"]}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: failing-hook
  annotations: {helm.sh/hook: pre-upgrade, helm.sh/hook-output-log-policy: hook-failed}
spec:
  backoffLimit: 0
  template:
    spec:
      restartPolicy: Never
      {{ include "podSecurity" . }}
      containers:
        - {name: fail, {{ include "container" . }}, command: [/mrctl, no-such-command]}
