# docs/kubernetes.md explains these values. values.schema.json validates them.

# Number of nodes. Drain a node before you lower this number.
nodes: 3

# Name of the StatefulSet and the client Service, and prefix of all other names. The default is
# RELEASE-multiraftd, or the release name if that contains "multiraftd". Never change it later.
fullnameOverride: ""

image:
  repository: multiraftd
  tag: ""
  # Names of Secrets with registry credentials.
  pullSecrets: []

# Additional node settings from docs/configuration.md, such as `replace-after: 10m`.
settings: {}

kafka:
  # Serve Kafka clients inside the Kubernetes cluster on port 9092.
  enabled: true

# Access for Kafka clients outside the Kubernetes cluster, with one Service per pod.
external:
  enabled: false
  type: LoadBalancer # or NodePort
  # The address at which clients reach each pod, in pod order. With NodePort, the port is the node
  # port. Example: [{host: kafka-1.example.com, port: 9094, annotations: {}}]
  addresses: []
  # Annotations for all external Services.
  annotations: {}
  # CIDR ranges that a load balancer accepts. An empty list accepts all.
  sourceRanges: []
  # Allow external access without TLS. Every client that can connect then has full access.
  insecure: false

tls:
  # Secret with tls.crt, tls.key and ca.crt. Setting it enables TLS for clients and between nodes.
  existingSecret: ""

auth:
  # Enforce ACLs. This requires TLS, and takes full effect only on a new cluster.
  enabled: false
  # The super user. A password is the key `password` of an existing Secret.
  admin:
    name: admin
    existingSecret: ""
  # Users that a Job creates if they do not exist.
  # Example: [{name: shop, existingSecret: shop, read: [orders], write: [orders], groups: [shop]}]
  users: []

# Topics that a Job creates if they do not exist.
# Example: [{name: orders, partitions: 12, replicas: 3, retention: 7d, config: {}}]
topics: []

backup:
  enabled: false
  schedule: "0 * * * *"
  # Number of restore points to keep.
  keep: 48
  # Set either an object store location, such as s3://BUCKET/PATH, or a PersistentVolumeClaim.
  location: ""
  existingClaim: ""
  # Secret whose keys become environment variables, such as AWS_ACCESS_KEY_ID.
  existingSecret: ""
  serviceAccountName: ""
  # Additional flags for `mrctl backup`, such as --s3-role.
  extraArgs: []

serviceMonitor:
  # Create a ServiceMonitor for the Prometheus Operator.
  enabled: false
  interval: 15s
  labels: {}

networkPolicy:
  enabled: true
  # NetworkPolicy peers that may reach the client and Kafka ports, besides this namespace's pods.
  clients: []
  # Namespace whose pods may reach the HTTP port.
  monitoringNamespace: monitoring

zones:
  # Leave pods pending unless they can be spread evenly over at least three zones.
  required: false

rollout:
  # With OnDelete, a pod is updated only when you delete it.
  strategy: RollingUpdate
  # How long a terminating pod keeps running while a Raft group needs it for a quorum.
  shutdownWaitSeconds: 300

# Kubernetes does not allow changes to these values after the installation.
storage:
  size: 50Gi
  className: ""
  accessMode: ReadWriteOncePod

# Run at most one node on each machine. Set it to false only for development.
onePodPerMachine: true

resources:
  requests: {cpu: "1", memory: 1Gi}
  limits: {memory: 4Gi}

podAnnotations: {}
podLabels: {}
priorityClassName: ""

# These apply to the nodes and the Jobs.
nodeSelector: {}
tolerations: []
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
