# Requires Kubernetes 1.32 or later. From this directory, set the image and apply the manifests in
# a dedicated namespace, as described in docs/kubernetes.md:
#   kustomize edit set image multiraftd=REGISTRY/multiraftd:VERSION
#   kubectl apply --namespace NAMESPACE -k .
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [config.yaml, services.yaml, nodes.yaml, disruption.yaml, network.yaml]
