apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data}
spec:
  accessModes: [ReadWriteOnce]
  resources: {requests: {storage: 10Gi}}
---
apiVersion: v1
kind: Service
metadata: {name: server}
spec:
  type: LoadBalancer
  selector: {app: server}
  ports: [{name: client, port: 7070}, {name: http, port: 80, targetPort: http}]
---
apiVersion: v1
kind: Pod
metadata: {name: server, labels: {app: server}}
spec:
  {{ include "podSecurity" . }}
  containers:
    - {
        name: server, {{ include "container" . }},
        args: [start, --insecure, --data-dir=/data, --node-id=1, "--bootstrap=1=$(IP):7080", "--rack=$(MACHINE)",
          "--client-addr=$(IP):7070", "--peer-addr=$(IP):7080", "--config=/settings/multiraftd.yaml"],
        env: [
          {name: IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}},
          {name: MACHINE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}},
          {name: MULTIRAFT_ADDR, value: "$(IP):7070"}],
        ports: [{name: http, containerPort: 7090}],
        readinessProbe: {httpGet: {path: /readyz, port: http}, periodSeconds: 1},
        volumeMounts: [{name: data, mountPath: /data, subPath: node}, {name: settings, mountPath: /settings}],
      }
  volumes:
    - {name: data, persistentVolumeClaim: {claimName: data}}
    - {name: settings, secret: {secretName: settings, items: [{key: file, path: multiraftd.yaml}]}}
