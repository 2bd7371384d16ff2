{{- if (.Values.mirror).enabled -}}
{{- $name := printf "%s-mirror" (include "multiraftd.name" .) -}}
{{- $secret := required "mirror.enabled needs mirror.existingSecret, a Secret with the key source.properties" .Values.mirror.existingSecret -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  labels: { {{- include "multiraftd.label" . -}} }
spec:
  replicas: {{ if or (.Values.restore).enabled (.Values.recovery).pods }}0{{ else }}1{{ end }}
  # Two copiers are safe, but slow each other down.
  strategy: {type: Recreate}
  selector:
    matchLabels: {app.kubernetes.io/name: {{ $name }}}
  template:
    metadata:
      labels: {app.kubernetes.io/name: {{ $name }}}
    spec:
      {{- include "multiraftd.podDefaults" . | nindent 6 }}
      initContainers: {{- include "multiraftd.waitContainer" . | nindent 8 }}
      containers:
        - name: mirror
          {{- include "multiraftd.containerDefaults" . | nindent 10 }}
          command: [/mrctl]
          args:
            - mirror
            - run
            - --source=/source/source.properties
            {{- range .Values.mirror.extraArgs }}
            - {{ include "multiraftd.literal" . }}
            {{- end }}
          resources:
            requests: {cpu: 100m, memory: 256Mi}
            limits: {memory: 1Gi}
          env:
            - {name: GOMEMLIMIT, value: 512MiB}
          {{- include "multiraftd.mrctlConnection" . | trimPrefix "\n" | nindent 10 }}
            - {name: source, mountPath: /source, readOnly: true}
      volumes:
        {{- include "multiraftd.mrctlVolumes" (list . false) | nindent 8 }}
        - name: source
          secret: {secretName: {{ quote $secret }}}
{{- end }}
