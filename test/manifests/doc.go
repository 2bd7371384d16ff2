// Package manifests runs the container command lines from deploy/docker and deploy/kubernetes as
// processes on loopback. The tests bootstrap a cluster, scale it as docs/kubernetes.md describes,
// and replace a node that has lost its volume. test/tools/manifests validates the files themselves.
//
// The package has only tests. They replace host names and ports with loopback addresses, and the
// data directory and configuration file with temporary paths. Everything else runs as written.
package manifests
