// Package manifests validates the files in deploy/docker, deploy/kubernetes and deploy/grafana with
// the types and parsers of the tools that read them: k8s.io/api, compose-go, BuildKit's Dockerfile
// parser and Grafana's dashboard model. It also executes the Dockerfile without Docker, and runs
// the resulting image in a chroot.
//
// It is a separate module, so that multiraftd does not depend on those libraries. It has only
// tests. They use neither Kubernetes nor Docker, so they do not prove that either accepts the
// files.
package manifests
