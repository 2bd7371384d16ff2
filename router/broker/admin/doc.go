// Package admin implements the administration of topics, nodes, replica placement, users, ACLs and
// corrupt packs. Package broker exports its types under the same names.
//
// A new operation is one method on the type of its area, such as [PlacementAdmin.UnpinPartitions].
// The method registers the call with the CallTracker, validates the request, and proposes its
// command inside request.RunAtLeader. If Kafka needs the operation in another form, add a method to
// [Local]. Neither method needs a change in package broker.
//
// The protocol adapters check the ACLs before they call an operation.
//
// A request for many topics, users or quotas makes up to 64 concurrent calls to the metadata
// leader, so that each item keeps its own permission check, audit line and error. Commands that
// arrive together share a Raft entry.
package admin
