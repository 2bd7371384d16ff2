# Requires Kubernetes 1.32 or later. docs/kubernetes.md explains how to set the image and apply these
# manifests.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [services.yaml, nodes.yaml, disruption.yaml, network.yaml]
