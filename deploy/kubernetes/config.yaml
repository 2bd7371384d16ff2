apiVersion: v1
kind: ConfigMap
metadata:
  name: multiraftd
  labels: {app.kubernetes.io/name: multiraftd}
data:
  # Settings shared by all nodes; see docs/configuration.md. Per-node settings are container
  # arguments in the StatefulSets.
  multiraftd.yaml: |
    data-dir: /data
    client-addr: ":7070"
    peer-addr: ":7080"
    http-addr: ":7090"
    log-format: json
    # Without TLS, peers are not authenticated, so network.yaml allows only nodes to reach the peer
    # port. To enable TLS, mount a Secret with tls.crt, tls.key and ca.crt (for example, from
    # cert-manager) at /etc/multiraftd/tls. The certificate must allow server and client
    # authentication, and must include every pod's DNS names under multiraftd-peers. Then replace
    # `insecure` with these three settings and their client-tls equivalents:
    # peer-tls-cert: /etc/multiraftd/tls/tls.crt
    # peer-tls-key: /etc/multiraftd/tls/tls.key
    # peer-tls-ca: /etc/multiraftd/tls/ca.crt
    insecure: true
