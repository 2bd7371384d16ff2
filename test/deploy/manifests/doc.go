// Package manifests tests the Docker and Helm deployments without Docker or Kubernetes. It runs the
// container command lines of deploy/docker and of the Helm chart as processes on loopback, and uses
// kcat to produce and consume through them. The tests install, scale and upgrade clusters as
// docs/kubernetes.md describes. test/tools/manifests validates the files themselves.
//
// The package has only tests. They replace addresses with loopback addresses and volumes with
// temporary directories, and run everything else as written.
package manifests
