apiVersion: v2
name: multiraftd
description: A Kafka-compatible streaming log that fsyncs every record on a majority of replicas
type: application
version: 0.2.0
appVersion: "0.6.0"
kubeVersion: ">=1.32.0-0"
