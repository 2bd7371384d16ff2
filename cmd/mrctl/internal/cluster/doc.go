// Package cluster implements the mrctl commands that operate a cluster: "cluster" for status,
// health and cluster-wide settings, "node" for draining and removing nodes, "partition" for moving
// replicas and leaders, and "group" for inspecting Raft groups.
package cluster
