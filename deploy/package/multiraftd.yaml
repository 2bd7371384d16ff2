# Configuration of this machine's node. As installed, the node accepts only local connections.
# "multiraftd open HOST" edits this file to make the node reachable from other machines.
#
# List all settings:  man multiraftd-start
# Validate this file: multiraftd config check --config /etc/multiraftd/multiraftd.yaml
# Apply changes:      systemctl restart multiraftd

# Directory for all of the node's data.
data-dir: /var/lib/multiraftd/data

# ID number of this node, as listed in --bootstrap.
node-id: 1

# Initial nodes of a new cluster, with their peer addresses: 1=host:port,2=host:port,...
bootstrap: 1=127.0.0.1:7081

# Join an existing cluster through these nodes: peer or client addresses (host:port,...).
# join: machine-1.example:7081

# Listen address (host:port) for mrctl, the Go client and other gRPC clients.
client-addr: 127.0.0.1:7071

# Address that gRPC clients use to reach this node, if it differs from --client-addr.
# advertise-client: machine-1.example:7071

# Listen address (host:port) for traffic between nodes.
peer-addr: 127.0.0.1:7081

# Address that other nodes use to reach this node, if it differs from --peer-addr.
# advertise-peer: machine-1.example:7081

# Listen address (host:port) for the web console, HTTP API, health probes and metrics.
http-addr: 127.0.0.1:7091

# Listen addresses (host:port,...) for Kafka clients; empty disables the Kafka protocol.
# kafka-addr: 127.0.0.1:9092

# Rack or availability zone of this node; replicas are spread across racks.
# rack: r1

# Memory limit of the node, such as 2GiB; auto uses the limit of the container or systemd unit.
# memory: 2GiB

# Log level: debug, info, warn or error.
# log-level: debug

# PEM certificate file for --client-addr; empty means plaintext.
# client-tls-cert: /etc/multiraftd/tls/node.crt

# PEM private key file for --client-tls-cert.
# client-tls-key: /etc/multiraftd/tls/node.key

# PEM file with the CAs that sign client certificates; enables mutual TLS for clients.
# client-tls-ca: /etc/multiraftd/tls/ca.crt

# PEM certificate file for --peer-addr; empty means plaintext.
# peer-tls-cert: /etc/multiraftd/tls/node.crt

# PEM private key file for --peer-tls-cert.
# peer-tls-key: /etc/multiraftd/tls/node.key

# PEM file with the CAs that sign node certificates.
# peer-tls-ca: /etc/multiraftd/tls/ca.crt
