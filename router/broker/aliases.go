package broker

import (
	"context"

	"github.com/multiraftd/multiraftd/actors"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/trace"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/broker/admin"
	"github.com/multiraftd/multiraftd/router/broker/consumergroups"
	"github.com/multiraftd/multiraftd/router/broker/health"
	"github.com/multiraftd/multiraftd/router/broker/inspect"
	"github.com/multiraftd/multiraftd/router/broker/lag"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/broker/transactions"
	"github.com/multiraftd/multiraftd/router/reason"
)

// This file exports the names that are defined in the packages under router/broker, which have
// their full documentation.

type (
	// AccessAdmin manages users, ACLs and quotas.
	AccessAdmin = admin.AccessAdmin
	// PackAdmin finds and drops corrupt packs (Raft entries of compacted records).
	PackAdmin = admin.PackAdmin
	// Quorum describes a Raft group as its leader sees it.
	Quorum = admin.Quorum
	// QuorumMember is the replication progress of one member of a Raft group.
	QuorumMember = admin.QuorumMember
	// TopicSpec describes a topic to create.
	TopicSpec = admin.TopicSpec
	// NodeAdmin registers, adds, drains and removes nodes, and finalizes upgrades.
	NodeAdmin = admin.NodeAdmin
	// PlacementAdmin moves replicas and leadership between nodes.
	PlacementAdmin = admin.PlacementAdmin
	// TopicAdmin creates, alters, describes, lists and deletes topics.
	TopicAdmin = admin.TopicAdmin
	// Assignments lists the nodes of each new partition.
	Assignments = admin.Assignments
	// ConsumerGroups manages the consumer groups of both gRPC and Kafka clients.
	ConsumerGroups = consumergroups.ConsumerGroups
	// Standing is a status summary of one Raft group, small enough to list for thousands of Raft
	// groups.
	Standing = inspect.Standing
	// StatusReporter reports the status and health of nodes, Raft groups and the cluster.
	StatusReporter = inspect.StatusReporter
	// Survey is the result of a status query to all nodes.
	Survey = inspect.Survey
	// TopicLag is the lag of a consumer group in one topic.
	TopicLag = lag.TopicLag
	// QueueReport holds the state and the health of the queue partitions that a node leads.
	QueueReport = health.QueueReport
	// QueuePartition is one partition of a QueueReport.
	QueuePartition = health.QueuePartition
	// Backend is the part of dispatch.Core that the broker uses.
	Backend = request.Backend
	// Config holds the dependencies and settings of a [Broker].
	Config = request.Config
	// RemoteCaller sends requests to other nodes.
	RemoteCaller = request.RemoteCaller
	// RequestOrigin records how a request reached this node and whether it may be forwarded.
	RequestOrigin = request.Origin
	// Route is the next hop toward a Raft group's leader: either the local replica or another node.
	Route = request.Route
	// TransactionAdmin lists, describes and aborts transactions, on whichever node coordinates
	// them.
	TransactionAdmin = transactions.TransactionAdmin
	// LocalTransactions passes requests to the transaction coordinators that this node leads.
	LocalTransactions = transactions.LocalTransactions
	// ProducerIDAllocator assigns IDs to idempotent producers.
	ProducerIDAllocator = transactions.ProducerIDAllocator
	// TransactionalProducers serves the transactional producers of the gRPC API, using version 2 of
	// Kafka's transaction protocol.
	TransactionalProducers = transactions.TransactionalProducers
)

const (
	// KafkaAddrsMax limits the number of Kafka addresses that a node may advertise.
	KafkaAddrsMax = admin.KafkaAddrsMax
	// StatusTimeout is how long a status query waits for the nodes' responses.
	StatusTimeout = request.StatusTimeout
	// ForwardHopsMax limits how many times a request is forwarded.
	ForwardHopsMax = request.ForwardHopsMax
	// ProducerIDsPerRange is how many producer IDs a node reserves with one metadata command.
	ProducerIDsPerRange = transactions.ProducerIDsPerRange
)

// DrainProgress returns what is left on node n.
func DrainProgress(b Backend, n raftcore.NodeID,
	status *multiraftv1.NodeStatusResponse) *multiraftv1.DrainNodeResponse {
	return admin.DrainProgress(b, n, status)
}

// CheckNodeRemoval returns an error if the metadata leader b must not propose c.
func CheckNodeRemoval(b Backend, c *metav1.RemoveNode) error {
	return admin.CheckNodeRemoval(b, c)
}

// ClassifyError converts an internal error to the error that a client receives.
func ClassifyError(err error, m *metadata.State) *reason.Error {
	return request.ClassifyError(err, m)
}

// NewClusterViewInput returns the part of a cluster view that the local node knows.
func NewClusterViewInput(b Backend) health.ClusterViewInput {
	return inspect.NewClusterViewInput(b)
}

// NewClusterView returns the view on which the health report and the CanStop response are based.
func NewClusterView(in health.ClusterViewInput) *health.ClusterView {
	return inspect.NewClusterView(in)
}

// DiskSpaceToAPI converts a level of free disk space to its API form.
func DiskSpaceToAPI(l actors.SpaceLevel) multiraftv1.DiskSpace {
	return inspect.DiskSpaceToAPI(l)
}

// ReplicaStatusToAPI converts the status that a replica publishes to its API form.
func ReplicaStatusToAPI(st *actors.Status, mailboxMessages int) *multiraftv1.ReplicaStatus {
	return inspect.ReplicaStatusToAPI(st, mailboxMessages)
}

// SpanFromContext returns the span of the call that ctx belongs to, or nil if the call is not
// sampled.
func SpanFromContext(ctx context.Context) *trace.Span {
	return request.SpanFromContext(ctx)
}

// WithSpan returns a context that carries the span of a sampled call.
func WithSpan(ctx context.Context, span *trace.Span) context.Context {
	return request.WithSpan(ctx, span)
}

// WithDefaultTimeout adds the default timeout to ctx if it has no deadline.
func WithDefaultTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	return request.WithDefaultTimeout(ctx)
}

// WithOrigin returns a context that carries the origin of a request.
func WithOrigin(ctx context.Context, o RequestOrigin) context.Context {
	return request.WithOrigin(ctx, o)
}

// OriginFromContext returns the origin that ctx carries.
func OriginFromContext(ctx context.Context) RequestOrigin {
	return request.OriginFromContext(ctx)
}
