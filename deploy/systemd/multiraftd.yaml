# Sample configuration for one node of a three-node cluster. The keys are the flags of `multiraftd
# start`. See "Three machines with systemd" in docs/deploy.md.
# The node does not start until you uncomment these three settings and adapt them to the machine.
# node-id: 1
# advertise-client: machine-1.example:7071
# advertise-peer: machine-1.example:7081

# Use the same list on all three machines. On a node that you add later, replace bootstrap and
# node-id with `join: machine-1.example:7081`.
bootstrap: 1=machine-1.example:7081,2=machine-2.example:7081,3=machine-3.example:7081

data-dir: /var/lib/multiraftd
client-addr: ":7071"
peer-addr: ":7081"
http-addr: 127.0.0.1:7091
log-format: json

# Create these files with `mrctl cert`. The user multiraftd must own them, and the key must have
# mode 0600.
client-tls-cert: /etc/multiraftd/tls/node.crt
client-tls-key: /etc/multiraftd/tls/node.key
client-tls-ca: /etc/multiraftd/tls/ca.crt
peer-tls-cert: /etc/multiraftd/tls/node.crt
peer-tls-key: /etc/multiraftd/tls/node.key
peer-tls-ca: /etc/multiraftd/tls/ca.crt
