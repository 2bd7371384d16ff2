// Package manifests runs the container command lines from deploy/docker and deploy/kubernetes as
// processes on loopback. The tests bootstrap a cluster, scale it as docs/kubernetes.md describes,
// and replace a node that has lost its volume. test/tools/manifests validates the files themselves.
//
// It has no code outside its tests. Names and ports of the network that the files count on are replaced by loopback
// ones, and the data directory and the configuration by the test's own; nothing else is.
package manifests
