package grpcapi

import (
	"context"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/leadership"
	"github.com/multiraftd/multiraftd/router/broker/inspect"
)

// This file has the status queries of the console.

// GroupSummary returns a status summary of g (leader, offsets and size) from this node's replica.
func (s *serviceDeps) GroupSummary(g raftcore.GroupID) (inspect.GroupSummary, bool) {
	return s.broker.StatusReporter.RaftGroupSummary(g)
}

// OldestTransaction returns the open transaction that holds back the last stable offset of this
// node's replica of g, or nil if there is none.
func (s *Services) OldestTransaction(g raftcore.GroupID) *multiraftv1.OldestTransaction {
	return s.broker.StatusReporter.OldestTransaction(g)
}

// TransferReason returns why the leader of g has last changed, as far as this node's replica knows.
func (s *Services) TransferReason(g raftcore.GroupID) leadership.Reason {
	return s.broker.StatusReporter.TransferReason(g)
}

// LocalGroupSummaries returns the status summary of each replica on this node, ordered by Raft group.
func (s *serviceDeps) LocalGroupSummaries() []inspect.GroupSummary {
	return s.broker.StatusReporter.LocalRaftGroupSummaries()
}

// QueryAllNodes returns the status of every live node and the status summary of every Raft group. It does
// not check permissions: the caller must filter what it shows.
func (s *serviceDeps) QueryAllNodes(ctx context.Context) *inspect.NodeStatuses {
	return s.broker.StatusReporter.QueryAllNodes(withRequestOrigin(ctx))
}

// Activity returns the offsets and backlogs of each node that responds within a few seconds. It
// wakes no Raft group. It does not check permissions: the caller must filter what it shows.
func (s *Services) Activity(ctx context.Context) []*multiraftv1.NodeActivity {
	return s.broker.StatusReporter.QueryActivity(withRequestOrigin(ctx))
}
