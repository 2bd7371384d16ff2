{{- if (.Values.tls.certManager).enabled -}}
{{- $name := include "multiraftd.name" . -}}
{{- $label := include "multiraftd.label" . -}}
{{- $values := .Values.tls.certManager -}}
{{- $namespace := .Release.Namespace -}}
{{- $hosts := list $name (printf "%s.%s.svc" $name $namespace) (printf "*.%s-peers" $name) (printf "*.%s-peers.%s.svc" $name $namespace) -}}
{{- $ips := list -}}
{{- range ternary .Values.external.addresses list .Values.external.enabled -}}
{{- if regexMatch "^[0-9.]+$" .host }}{{ $ips = append $ips .host }}{{ else }}{{ $hosts = append $hosts .host }}{{ end -}}
{{- end -}}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ quote $name }}
  labels: { {{- $label -}} }
spec:
  secretName: {{ include "multiraftd.tlsSecret" . }}
  issuerRef: {{- $values.issuerRef | default (dict "name" (print $name "-ca")) | toYaml | nindent 4 }}
  commonName: {{ quote $name }}
  privateKey: {algorithm: ECDSA, size: 256}
  usages: [digital signature, server auth, client auth]
  dnsNames: {{- uniq $hosts | toYaml | nindent 4 }}
  {{- with uniq $ips }}
  ipAddresses: {{- toYaml . | nindent 4 }}
  {{- end }}
  uris:
    {{- range until ($values.nodeIDs | default 200 | int) }}
    - multiraftd://node/{{ add1 . }}
    {{- end }}
{{- if not $values.issuerRef }}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: {{ $name }}-self-signed
  labels: { {{- $label -}} }
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}-ca
  labels: { {{- $label -}} }
spec:
  secretName: {{ $name }}-ca
  issuerRef: {name: {{ $name }}-self-signed}
  isCA: true
  commonName: {{ $name }}-ca
  duration: 87600h
  # A renewal keeps the key, so that certificates issued before and after it trust each other.
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Never}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: {{ $name }}-ca
  labels: { {{- $label -}} }
spec:
  ca: {secretName: {{ $name }}-ca}
{{- end }}
{{- end }}
