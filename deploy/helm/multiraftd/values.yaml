# docs/kubernetes.md explains these values. values.schema.json validates them.

# Number of nodes. Lowering it is refused until the departing nodes are drained.
nodes: 3

# Name of the StatefulSet and the client Service, and prefix of all other names. The default is
# RELEASE-multiraftd, or the release name if that contains "multiraftd". Never change it later.
fullnameOverride: ""

image:
  repository: multiraftd
  tag: ""
  # Always, IfNotPresent or Never. If it is empty, Kubernetes chooses by the tag.
  pullPolicy: ""
  # Names of Secrets with registry credentials.
  pullSecrets: []

# Run without TLS and logins. Every pod that can connect then has full access, and can act as a node.
insecure: false

# Additional node settings from docs/configuration.md, such as `replace-after: 10m`.
settings: {}

# The bucket for tiered topics; see docs/tiered-storage.md.
remoteStorage:
  # s3://BUCKET/PATH or azure://ACCOUNT/CONTAINER/PATH. If it is empty, no topic can be tiered.
  location: ""
  # URL of the object store. The default is Amazon S3.
  endpoint: ""
  region: ""
  # Secret whose keys become environment variables, such as AWS_ACCESS_KEY_ID.
  existingSecret: ""
  # Use the IAM role of `serviceAccount` instead of an access key.
  useRole: false
  # Secret whose key ca.crt holds the object store's private CA.
  caSecret: ""
  # Server-side encryption that uploads request, AES256 or aws:kms, and the key for aws:kms.
  sse: ""
  kmsKey: ""
  # S3 storage class, such as STANDARD_IA.
  storageClass: ""
  # Options for an azure:// location. A key or SAS token goes into existingSecret, as
  # AZURE_STORAGE_KEY or AZURE_STORAGE_SAS_TOKEN.
  azure:
    endpoint: ""
    # Hot, Cool or Cold.
    accessTier: ""
    # Use the identity in the service account's annotation azure.workload.identity/client-id.
    workloadIdentity: false

kafka:
  # Serve Kafka clients inside the Kubernetes cluster on port 9092.
  enabled: true
  # Serve port 9092 without TLS, even if TLS is enabled under `tls`.
  plaintext: false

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
  tls:
    # Secret with tls.crt and tls.key for external clients. The default is the nodes' certificate.
    existingSecret: ""
    # Secret with the ca.crt that signs external clients' certificates. The default is the nodes' CA.
    clientCASecret: ""
    # Whether external clients need a certificate: none, requested or required. See docs/tls.md#kafka-listeners
    # for the default.
    clientAuth: ""
  # Require a login with one of these mechanisms: SCRAM-SHA-256, SCRAM-SHA-512, PLAIN or OAUTHBEARER.
  sasl: []
  # Allow external access without TLS, or without any authentication.
  insecure: false

# By default, the chart generates a CA and the nodes' certificate, and renews them. Clients find the CA
# certificate in the ConfigMap NAME-ca.
tls:
  # More host names and IP addresses for the generated certificate.
  extraHosts: []
  # The highest node ID for which the generated certificate is valid. Every new volume uses up one ID.
  nodeIDs: 200
  # Use the tls.crt, tls.key and ca.crt of this Secret instead.
  existingSecret: ""
  # Use a certificate from cert-manager instead. Its Secret is named NAME-tls.
  certManager:
    enabled: false
    # Copy the CA certificate to the ConfigMap NAME-ca. This creates a Role.
    publishCA: true
    # A CA or Vault issuer, such as {name: corporate, kind: ClusterIssuer}. If it is empty, the chart
    # creates a CA of its own.
    issuerRef: {}
    # The highest node ID for which the certificate is valid. Every new volume uses up one ID.
    nodeIDs: 200

auth:
  # Enforce ACLs. This takes full effect only on a new cluster. "auto" means true with the generated
  # certificate, and false with any other, whose CA must then sign a certificate for each client.
  enabled: auto
  # "required" rejects clients without credentials, and "optional" gives them the ACLs of
  # User:ANONYMOUS. Empty means "required" with the generated certificate. With any other, the cluster
  # keeps its setting, which starts as optional.
  authentication: ""
  # When to set the passwords whose Secrets have been edited.
  syncSchedule: "*/10 * * * *"
  # The super user. A password is the key `password` of a Secret. Without existingSecret, the chart
  # generates the Secret NAME-admin.
  admin:
    name: admin
    existingSecret: ""
  # Groups of users whose members are super users too.
  adminGroups: []
  # Users and their permissions. A permission that you remove is revoked. `groups` lists consumer
  # groups, and `memberOf` groups of users.
  # Example: [{name: shop, existingSecret: shop, read: [orders], write: [orders], groups: [shop]}]
  users: []
  # Permissions of groups of users. Their members come from `memberOf`, and from the token claim in
  # the setting oauth-groups-claim.
  # Example: [{name: payments, read: [orders], write: [orders], groups: ["payments.*"]}]
  userGroups: []
  oidc:
    # Secret whose key `client-secret` lets the web console sign in with OpenID Connect. It requires
    # the settings console-url, oidc-client-id and oauth-keys.
    existingSecret: ""

# Topics to create or change. The chart never deletes a topic. A change that can delete records needs
# `allowRecordDeletion: true` on the topic.
# Example: [{name: orders, partitions: 12, replicas: 3, retention: 7d, config: {}}]
topics: []

backup:
  enabled: false
  schedule: "0 * * * *"
  # Number of restore points to keep.
  keep: 48
  # Time after which a run is stopped, so that it cannot block the next one. It must exceed the
  # duration of the first, full backup.
  deadlineSeconds: 86400
  # Set either an object store location, such as s3://BUCKET/PATH, or a PersistentVolumeClaim.
  location: ""
  existingClaim: ""
  # Secret whose keys become environment variables, such as AWS_ACCESS_KEY_ID.
  existingSecret: ""
  serviceAccountName: ""
  # Secret whose key ca.crt holds the object store's private CA.
  caSecret: ""
  # Server-side encryption that uploads request, AES256 or aws:kms, and the key for aws:kms.
  sse: ""
  kmsKey: ""
  # S3 storage class, such as STANDARD_IA.
  storageClass: ""
  # Options for an azure:// location. A key or SAS token goes into existingSecret, as
  # AZURE_STORAGE_KEY or AZURE_STORAGE_SAS_TOKEN.
  azure:
    endpoint: ""
    # Hot, Cool or Cold.
    accessTier: ""
    # Use the identity in the service account's annotation azure.workload.identity/client-id.
    workloadIdentity: false
  # Additional flags for `mrctl backup`, such as --s3-role.
  extraArgs: []

# Run `mrctl restore` once, from the location and with the credentials under `backup`. Meanwhile, the
# chart takes no backups and does not apply `topics` and `auth.users`.
restore:
  enabled: false
  # Additional flags for `mrctl restore`, such as --topic=orders.
  extraArgs: []

# Run `mrctl mirror run`, which copies topics from Kafka or another cluster.
mirror:
  enabled: false
  # Secret with the key source.properties. All its keys are mounted as files in /source.
  existingSecret: ""
  # Additional flags for `mrctl mirror run`, such as --rate=20MB or --no-queues.
  extraArgs: []

# Disaster recovery.
recovery:
  # Numbers of the pods whose volumes survived. Setting it stops all nodes, and mounts each of these
  # volumes in an idle pod named NAME-recovery-NUMBER.
  pods: []
  # Numbers of the pods through which a pod on an empty volume joins. Setting it keeps the first three
  # pods from creating a new cluster when all their volumes are empty.
  joinPods: []

serviceMonitor:
  # Create a ServiceMonitor for the Prometheus Operator.
  enabled: false
  interval: 15s
  labels: {}

networkPolicy:
  enabled: true
  # NetworkPolicy peers that may reach the gRPC and Kafka ports and the schema registry, besides this
  # namespace's pods.
  clients: []
  # Namespace whose pods may reach the HTTP port.
  monitoringNamespace: monitoring
  # Other NetworkPolicy peers that may reach the HTTP port, such as the web console's ingress controller.
  httpClients: []

zones:
  # Leave pods pending unless they can be spread evenly over at least three zones.
  required: false
  # Label of the machine to use as the node's rack, such as topology.kubernetes.io/zone. Setting it
  # creates a ClusterRole. If it is empty, nodes have a rack only on Kubernetes 1.35 and later.
  nodeLabel: ""

rollout:
  # With OnDelete, a pod is updated only when you delete it.
  strategy: RollingUpdate
  # How long a terminating pod keeps running while a Raft group needs it for a quorum.
  shutdownWaitSeconds: 300
  # Check the settings, topics and number of nodes in a hook Job, before anything changes.
  check: true
  # If no pod is ready after an upgrade or rollback, replace all outdated pods together. This creates
  # a Role.
  replaceStuckPods: true

# Kubernetes rejects changes to these values. docs/kubernetes.md explains how to enlarge the volumes.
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
# Added to the rule of onePodPerMachine.
affinity: {}
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

# The nodes' service account. By default, they use the namespace's and mount no token.
serviceAccount:
  create: false
  # An existing account, or the name of the account to create.
  name: ""
  annotations: {}

# All Jobs.
jobs:
  # If it is empty, each container requests 100m of CPU and 128Mi of memory, and is limited to 1Gi.
  resources: {}
  podAnnotations: {}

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
