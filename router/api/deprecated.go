package api

import (
	"cmp"
	"context"
	"slices"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/broker"
)

// This file has what only programs written against earlier releases need.

// KafkaAddrsMax is the maximum number of Kafka listener addresses per node.
const KafkaAddrsMax = broker.KafkaAddrsMax

// These aliases name the broker types in the methods below.
type (
	Direct         = broker.Direct
	Awaited        = broker.Awaited
	TopicLag       = broker.TopicLag
	QueueReport    = broker.QueueReport
	QueuePartition = broker.QueuePartition
)

// Direct returns the handle through which the Kafka protocol server calls the broker.
// requestBytesMax limits the memory for Kafka requests in progress; 0 means 128 MiB. One client
// host may use half of that memory.
//
// Deprecated: A node calls its broker directly.
func (s *Services) Direct(requestBytesMax int) *Direct {
	return s.broker.NewDirect(cmp.Or(requestBytesMax, partialRequestBytesMax))
}

// Admitted returns the number and total size of the proposals in flight on this node.
//
// Deprecated: A node calls its broker directly.
func (s *serviceDeps) Admitted() (items, bytes int64) { return s.broker.Admission.InFlight() }

// RackCounters returns the counters of bytes read by gRPC clients in this node's rack and in other
// racks.
//
// Deprecated: A node calls its broker directly.
func (s *Services) RackCounters() *broker.RackCounters { return &s.broker.Reader.RackCounters }

// HeldBytes returns the total size of the responses that clients have not read yet.
//
// Deprecated: A node calls its broker directly.
func (s *serviceDeps) HeldBytes() int64 { return s.broker.ResponseBuffer.Usage().ReservedBytes }

// ConsumerLag returns the latest measured lag of the consumer groups that this node coordinates, by
// consumer group and topic. It omits abandoned groups. The node monitors a limited number of consumer
// groups. skippedGroups is the number of running groups that it skipped because of that limit.
//
// Deprecated: A node calls its broker directly.
func (s *Services) ConsumerLag() (lags []TopicLag, skippedGroups int) {
	lags, skippedGroups = s.broker.ConsumerGroups.ConsumerLag()
	slices.SortStableFunc(lags, func(a, b TopicLag) int { return cmp.Compare(a.Group, b.Group) })
	return lags, skippedGroups
}

// MirrorStatus returns the status of all mirrors, or nil unless this node is the metadata leader.
//
// Deprecated: A node calls its broker directly.
func (s *Services) MirrorStatus() *multiraftv1.ListMirrorsResponse {
	return s.broker.Mirrors.LocalStatus()
}

// QueueReport returns the state and the health of the queue partitions that this node leads.
//
// Deprecated: A node calls its broker directly.
func (s *Services) QueueReport() QueueReport { return s.broker.QueueAdmin.LocalReport() }

// Replicas returns the status of this node's replicas, ordered by Raft group.
//
// Deprecated: A node calls its broker directly.
func (s *serviceDeps) Replicas(ctx context.Context) []*multiraftv1.ReplicaStatus {
	return s.broker.StatusReporter.LocalReplicaStatuses(ctx)
}

// Replica returns the detailed status of this node's replica of g, or nil if there is none.
//
// Deprecated: A node calls its broker directly.
func (s *serviceDeps) Replica(ctx context.Context, g raftcore.GroupID) *multiraftv1.ReplicaStatus {
	return s.broker.StatusReporter.LocalReplicaStatus(ctx, g)
}
