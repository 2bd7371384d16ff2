tls: {existingSecret: node-tls}
auth:
  enabled: true
  admin: {existingSecret: admin-password}
  users:
    - {name: shop, existingSecret: shop-password, read: [hello], write: [hello]}
topics:
  - {name: hello}
kafka: {plaintext: true}
external:
  enabled: true
  tls: {existingSecret: public-tls, clientCASecret: partner-tls}
  sasl: [SCRAM-SHA-512]
  addresses:
    - {host: kafka-1.example.com, port: 9094}
    - {host: kafka-2.example.com, port: 9094}
    - {host: kafka-3.example.com, port: 9094}
