// Package manifests validates the files in deploy/docker, deploy/helm, deploy/kubernetes and
// deploy/grafana with the tools, types and parsers that read them: Helm, k8s.io/api, the Prometheus
// Operator's API, compose-go, BuildKit's Dockerfile parser and Grafana's dashboard model. It also
// executes the Dockerfile without Docker, and runs the resulting image in a chroot.
//
// It is a separate module, so that multiraftd does not depend on those libraries. It has only
// tests. They use neither Kubernetes nor Docker, so they do not prove that either accepts the
// files.
package manifests
