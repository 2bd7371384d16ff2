nodes: 2
fullnameOverride: "no"
image: {repository: team/multiraftd, tag: "1.10", pullPolicy: Always, pullSecrets: [pull]}
settings:
  replace-after: 10m
  kafka-auto-create: false
  client-connections-max: 1000000
  trace-ratio: 0.25
  oauth-issuer: "a\n---\nb: $(c)"
tls: {certManager: {enabled: true, issuerRef: {name: corporate, kind: ClusterIssuer}}}
zones: {nodeLabel: example.com/rack}
external:
  enabled: true
  insecure: true
  type: NodePort
  addresses: [{host: 192.0.2.1, port: 30001}, {host: 192.0.2.1, port: 30002}, {host: 192.0.2.1, port: 30003}]
backup: {enabled: true, location: "s3://backups/prod", existingSecret: s3, serviceAccountName: backup, extraArgs: [--no-users]}
networkPolicy:
  clients: [{namespaceSelector: {matchLabels: {team: shop}}}]
rollout: {strategy: OnDelete, shutdownWaitSeconds: 0}
storage: {size: 1Ti, className: fast, accessMode: ReadWriteOnce}
podAnnotations: {note: "a: b\n---\n"}
podLabels: {team: "1", app.kubernetes.io/name: ignored}
priorityClassName: high
nodeSelector: {disk: ssd}
tolerations: [{key: dedicated, operator: Exists}]
affinity:
  nodeAffinity:
    requiredDuringSchedulingIgnoredDuringExecution:
      nodeSelectorTerms: [{matchExpressions: [{key: pool, operator: In, values: [logs]}]}]
  podAntiAffinity:
    requiredDuringSchedulingIgnoredDuringExecution:
      - {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: database}}}
extraEnv: [{name: OTEL_SERVICE_NAME, value: logs}]
extraVolumes: [{name: oauth, configMap: {name: oauth-keys}}]
extraVolumeMounts: [{name: oauth, mountPath: /oauth}]
serviceAccount: {create: true, annotations: {example.com/role: logs}}
jobs: {resources: {limits: {memory: 2Gi}}, podAnnotations: {sidecar.istio.io/inject: "false"}}
