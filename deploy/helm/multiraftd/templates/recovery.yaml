{{- $name := include "multiraftd.name" . -}}
{{- range (.Values.recovery).pods }}
---
# An idle pod on the volume of a stopped node, in which `kubectl exec` can run `multiraftd recover`.
apiVersion: v1
kind: Pod
metadata:
  name: {{ $name }}-recovery-{{ int . }}
  labels: {app.kubernetes.io/name: {{ $name }}-recovery}
spec:
  {{- include "multiraftd.podDefaults" $ | nindent 2 }}
  {{- with $.Values.priorityClassName }}
  priorityClassName: {{ quote . }}
  {{- end }}
  containers:
    - name: recovery
      {{- include "multiraftd.containerDefaults" $ | nindent 6 }}
      command: [/mrctl]
      args: [kubernetes, pause]
      {{- with $.Values.resources }}
      resources: {{- toYaml . | nindent 8 }}
      {{- end }}
      volumeMounts:
        - {name: data, mountPath: /data}
  volumes:
    - name: data
      persistentVolumeClaim: {claimName: data-{{ $name }}-{{ int . }}}
{{- end }}
