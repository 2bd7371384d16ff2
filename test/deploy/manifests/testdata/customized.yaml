nodes: 2
fullnameOverride: "no"
image: {repository: team/multiraftd, tag: "1.10", pullSecrets: [pull]}
settings: {replace-after: 10m, kafka-auto-create: false, client-connections-max: 1000000, oauth-issuer: "a\n---\nb: c"}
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
