# A node of a cluster on three machines: docs/deploy.md, "On three machines", has the recipe. Keys are the flags of
# `multiraftd start`. As it is here, it starts nothing: each machine needs its own three lines.
# node-id: 1
# advertise-client: machine-1.example:7071
# advertise-peer: machine-1.example:7081

# The same on all three. A node that comes later has join: machine-1.example:7081 instead, and no node-id.
bootstrap: 1=machine-1.example:7081,2=machine-2.example:7081,3=machine-3.example:7081

data-dir: /var/lib/multiraftd
client-addr: ":7071"
peer-addr: ":7081"
http-addr: 127.0.0.1:7091
log-format: json

# mrctl cert makes these files. Owner multiraftd, the key mode 0600.
client-tls-cert: /etc/multiraftd/tls/node.crt
client-tls-key: /etc/multiraftd/tls/node.key
client-tls-ca: /etc/multiraftd/tls/ca.crt
peer-tls-cert: /etc/multiraftd/tls/node.crt
peer-tls-key: /etc/multiraftd/tls/node.key
peer-tls-ca: /etc/multiraftd/tls/ca.crt
