package api

import (
	"cmp"
	"context"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/broker"
	"github.com/multiraftd/multiraftd/router/internal/health"
	"github.com/multiraftd/multiraftd/router/internal/lag"
)

// This file gives the rest of the node access to the broker.Broker inside [Services]. That type
// implements the operations that gRPC and Kafka clients share.

// KafkaAddrsMax is the maximum number of Kafka listener addresses per node.
const KafkaAddrsMax = broker.KafkaAddrsMax

// These aliases name the broker types that the methods of [Services] return.
type (
	Direct   = broker.Direct   // the API through which the Kafka protocol server calls the broker
	Standing = broker.Standing // the status summary of a Raft group
	Survey   = broker.Survey   // the status of every live node and every Raft group
	TopicLag = lag.TopicLag

	QueueReport    = health.QueueReport
	QueuePartition = health.QueuePartition
)

// Direct returns the handle through which the Kafka protocol server calls the broker.
// requestBytesMax limits the memory for Kafka requests in progress; 0 means 128 MiB. One client
// host may use half of that memory.
func (s *Services) Direct(requestBytesMax int) *Direct {
	return s.broker.NewDirect(cmp.Or(requestBytesMax, partialRequestBytesMax))
}

// Admitted returns the number and total size of the proposals in flight on this node.
func (s *serviceDeps) Admitted() (items, bytes int64) { return s.broker.Admission.InFlight() }

// RackCounters returns the counters of bytes read by gRPC clients in this node's rack and in other
// racks.
func (s *Services) RackCounters() *broker.RackCounters { return &s.broker.Reader.RackCounters }

// HeldBytes returns the total size of the responses that clients have not read yet.
func (s *serviceDeps) HeldBytes() int64 { return s.broker.ResponseBuffer.Usage().ReservedBytes }

// ConsumerLag returns the latest measured lag of the consumer groups that this node coordinates, by
// consumer group and topic. The node monitors a limited number of consumer groups. skippedGroups is
// the number that it skipped because of that limit.
func (s *Services) ConsumerLag() (lags []TopicLag, skippedGroups int) {
	return s.broker.ConsumerGroups.ConsumerLag()
}

// MirrorStatus returns the status of all mirrors, or nil unless this node is the metadata leader.
func (s *Services) MirrorStatus() *multiraftv1.ListMirrorsResponse {
	return s.broker.Mirrors.LocalStatus()
}

// QueueReport returns the state and the health of the queue partitions that this node leads.
func (s *Services) QueueReport() QueueReport { return s.broker.QueueAdmin.LocalReport() }

// Replicas returns the status of this node's replicas, ordered by Raft group.
func (s *serviceDeps) Replicas(ctx context.Context) []*multiraftv1.ReplicaStatus {
	return s.broker.StatusReporter.LocalReplicaStatuses(ctx)
}

// Replica returns the detailed status of this node's replica of g, or nil if there is none.
func (s *serviceDeps) Replica(ctx context.Context, g raftcore.GroupID) *multiraftv1.ReplicaStatus {
	return s.broker.StatusReporter.LocalReplicaStatus(ctx, g)
}

// Standing returns a status summary of g (leader, offsets and size) from this node's replica.
func (s *serviceDeps) Standing(g raftcore.GroupID) (Standing, bool) {
	return s.broker.StatusReporter.RaftGroupSummary(g)
}

// OldestTransaction returns the open transaction that holds back the last stable offset of this
// node's replica of g, or nil if there is none.
func (s *Services) OldestTransaction(g raftcore.GroupID) *multiraftv1.OldestTransaction {
	return s.broker.StatusReporter.OldestTransaction(g)
}

// StandingHere returns the status summary of each replica on this node, ordered by Raft group.
func (s *serviceDeps) StandingHere() []Standing {
	return s.broker.StatusReporter.LocalRaftGroupSummaries()
}

// Survey returns the status of every live node and the status summary of every Raft group. It does
// not check permissions: the caller must filter what it shows.
func (s *serviceDeps) Survey(ctx context.Context) *Survey {
	return s.broker.StatusReporter.QueryAllNodes(withRequestOrigin(ctx))
}
