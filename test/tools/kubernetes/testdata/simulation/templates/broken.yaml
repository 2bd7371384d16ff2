apiVersion: v1
kind: Pod
metadata: {name: crashing}
spec:
  {{ include "podSecurity" . }}
  containers:
    - {
        name: crash, {{ include "container" . }},
        args: [start, --data-dir=/read-only, --node-id=1, "--bootstrap=1=127.0.0.1:7080",
          "--client-addr=127.0.0.1:7070", "--peer-addr=127.0.0.1:7080"],
      }
---
apiVersion: v1
kind: Pod
metadata: {name: unhealthy}
spec:
  {{ include "podSecurity" . }}
  restartPolicy: Never
  containers:
    - {
        name: wait, {{ include "container" . }},
        command: [/mrctl, kubernetes, pause],
        livenessProbe: {tcpSocket: {port: 7070}, initialDelaySeconds: 1, failureThreshold: 1},
      }
---
apiVersion: v1
kind: Pod
metadata: {name: unknown-image}
spec:
  {{ include "podSecurity" . }}
  containers:
    - {name: pull, {{ include "container" . | replace ":1" ":unknown" }}}
