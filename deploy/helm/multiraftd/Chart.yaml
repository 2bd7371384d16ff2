apiVersion: v2
name: multiraftd
description: A Kafka-compatible streaming log that fsyncs every record on a majority of replicas
type: application
version: 0.3.0
appVersion: "0.7.0"
kubeVersion: ">=1.32.0-0"
