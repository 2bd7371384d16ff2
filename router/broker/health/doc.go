// Package health turns the status responses of all nodes into the cluster's health report, its
// status summary, and the reasons why a node or rack cannot be stopped safely.
//
// The package does no I/O and needs no interface to the rest of the node. The broker collects the
// responses and passes them to [NewClusterView], so each check is a function of plain data.
//
// A finding states what is wrong, why, and what to try. It is either a problem, which makes the
// cluster unhealthy, or an informational note. The API lists problems twice: in "reasons" with one
// finding for each Raft group, and in "problems" with one for each cause ([ClusterView.ByCause]).
// A finding needs a section in docs/troubleshooting.md only if its advice is not the whole fix.
package health
