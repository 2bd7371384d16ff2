tls: {existingSecret: node-tls}
topics:
  - {name: hello}
external:
  enabled: true
  annotations: {example.com/scheme: internal}
  sourceRanges: [192.0.2.0/24]
  addresses:
    - {host: kafka-1.example.com, port: 9094, annotations: {example.com/hostname: kafka-1.example.com}}
    - {host: kafka-2.example.com, port: 9094}
    - {host: kafka-3.example.com, port: 9094}
