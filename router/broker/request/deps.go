package request

import (
	"cmp"
	"context"
	"log/slog"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/internal/capacity"
	"github.com/multiraftd/multiraftd/internal/topicsetting"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/tiering"
	"github.com/multiraftd/multiraftd/registry"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/broker/flow"
	"github.com/multiraftd/multiraftd/router/broker/invalidrecords"
	"github.com/multiraftd/multiraftd/router/broker/logins"
	"github.com/multiraftd/multiraftd/router/broker/traffic"
	"github.com/multiraftd/multiraftd/router/broker/usage"
	"github.com/multiraftd/multiraftd/router/dispatch"
)

// Backend is the part of dispatch.Core that the broker uses.
type Backend interface {
	Node() raftcore.NodeID
	Table() *dispatch.Table
	Dispatch(...dispatch.Routed)
	View() (store.View, error)
	RoomFor(*dispatch.ReplicaHandle) error
	// LogPace returns the rate at which this node has recently written its Raft log, in bytes per
	// second, or 0 if the rate is unknown.
	LogPace() int64
	// Liveness reports which nodes have sent messages recently.
	Liveness() *dispatch.Liveness
	// Findings returns the problems that keep this node's placement controller from moving or
	// rebuilding replicas.
	Findings() []actors.Finding
	// Leader returns a Raft group's leader as known locally, without querying other nodes.
	Leader(raftcore.GroupID) dispatch.Leader
	// Time returns the cluster time: the time on which a majority of the nodes' clocks agree.
	Time() actors.Time
	// Version returns the cluster version, which determines the features that this node may use.
	Version() raftcore.Version
	// Raise requests an upgrade to a higher cluster version.
	Raise(raftcore.Version)
}

// Config holds the dependencies and settings of a broker. api.ServicesConfig documents
// most fields, under their released names.
type Config struct {
	Backend        Backend
	RemoteCaller   RemoteCaller // sends requests to other nodes
	RemoteReader   RemoteReader // required for the offsets topic
	Counters       *dispatch.Counters
	Authorizer     *access.Authorizer // required
	Quotas         *access.Quotas     // required
	DiskSpace      *actors.Space
	ReplicasFailed <-chan struct{}

	Tracer                 actors.Tracer // nil disables tracing
	TraceFromRecordHeaders bool          // search record headers for trace contexts

	// EraseDeleted removes the data that the store has deleted from its files. It is nil without files.
	EraseDeleted func(context.Context) error

	// The next fields are included in this node's status responses.
	SealingStatus                           func() *multiraftv1.SealingStatus          // may be nil
	IdentityProvider                        func() *multiraftv1.IdentityProviderStatus // may be nil
	FinalizesManually                       func() bool                                // may be nil
	SkippedSigningKeys                      func() []string                            // may be nil
	ImpairedLinks                           func() []*multiraftv1.ImpairedLink         // may be nil
	ClusterID                               string
	DisasterRecoveryNumber, NodeStartNumber uint64
	// InKubernetes and IsDevelopment select the advice in health findings.
	InKubernetes         bool
	IsDevelopment        bool
	AcceptsPlaintext     bool
	CertExpires          func() time.Time // of the first TLS certificate to expire, or zero; may be nil
	HasNodeCert          func() bool
	KafkaAddrs           []string
	ClientPort, HTTPPort uint16 // 0 without a listener

	// RemoteStorage is nil if the node has none. RemoteCacheBytes limits the memory for remote records.
	RemoteStorage    *tiering.Storage
	RemoteCacheBytes int64
	Logger           *slog.Logger // required with RemoteStorage

	KafkaListenerOpen func() bool

	RegistryNotes      func() []*multiraftv1.HealthReason
	RegistryUsage      func() capacity.Usage // may be nil
	RegistryOwnsTopic  func(topicID uint64) bool
	RegistryHasSubject func(ctx context.Context, subject string) bool // may be nil
	// RegistryState returns the current schemas, or nil if there is no registry topic. It may be nil.
	RegistryState func(ctx context.Context) (*registry.State, error)
	// RegistryCopySubjects gives a topic's new name the subjects of its old name. It may be nil.
	RegistryCopySubjects func(ctx context.Context, oldName, newName string) error
	// ValidateSchemas returns the invalid records of an uncompressed batch, or an error if it cannot tell
	// within waitMax. It calls beforeWait before it blocks. It is nil without a registry.
	ValidateSchemas func(ctx context.Context, topic string, rules topicsetting.SchemaRules, batch []byte,
		waitMax time.Duration, beforeWait func()) (topicsetting.ValidationResult, error)

	// LargestBatchBytes is the size of the largest batch for which this node has memory. With 0, no
	// topic can raise the next two limits.
	LargeBatchBytesMax                              int
	RecordBytesMax, BatchBytesMax                   int
	NodeInFlightBytesMax, PartitionInFlightBytesMax int64
	ResponseBufferBytesMax                          int
	ElectionTimeout, LagMeasurementInterval         time.Duration
}

// Deps holds the components that all broker operations use.
type Deps struct {
	Config      *Config
	Backend     Backend
	CallTracker *flow.CallTracker
	Admission   *flow.Admission
	Routes      *RouteFinder
	Proposer    *Proposer
	Usage       *usage.Tracker
	Traffic     *traffic.Tracker
	Logins      *logins.Limiter

	InvalidRecords *invalidrecords.Tracker
}

// NewDeps creates the shared components of a node. The caller must run
// Admission.FailStuckProposalsLoop.
func NewDeps(cfg Config) *Deps {
	callTracker := flow.NewCallTracker()
	admission := flow.NewAdmission(flow.Config{
		Dispatcher:                cfg.Backend,
		Counters:                  cfg.Counters,
		ElectionTimeout:           cfg.ElectionTimeout,
		NodeInFlightBytesMax:      cfg.NodeInFlightBytesMax,
		PartitionInFlightBytesMax: cfg.PartitionInFlightBytesMax,
		LargeInFlightBytesMax:     int64(cfg.LargeBatchBytesMax),
	})

	meta := func() *metadata.State { return cfg.Backend.Table().Meta }
	logger := cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	return &Deps{
		Config:      &cfg,
		Backend:     cfg.Backend,
		CallTracker: callTracker,
		Admission:   admission,
		Routes:      NewRouteFinder(cfg.Backend, cfg.RemoteCaller, cfg.Authorizer),
		Proposer: &Proposer{
			cfg: &cfg, backend: cfg.Backend, callTracker: callTracker, admission: admission,
			metadataChanges: flow.NewFairQueue(concurrentMetadataChangesMax),
		},
		Usage:          usage.NewTracker(cfg.Quotas),
		Traffic:        traffic.NewTracker(func() *dispatch.Table { return cfg.Backend.Table() }),
		Logins:         logins.NewLimiter(meta, logger),
		InvalidRecords: invalidrecords.NewTracker(meta, logger),
	}
}

// Alive reports whether n is this node or has sent a message recently.
func (d *Deps) Alive(n raftcore.NodeID) bool {
	return n == d.Backend.Node() || d.Backend.Liveness().Alive(n)
}

// LargestBatchBytes returns the size of the largest batch that any topic can accept, or 0 if no topic
// can raise the nodes' limits. The node is the one whose memory sets that size.
func (cfg *Config) LargestBatchBytes() (bytes int, limitedBy raftcore.NodeID) {
	n := cfg.Backend.Table().Meta.NodeWithLeastMemory()
	if n != nil && int(n.GetBatchBytesMax()) < cfg.LargeBatchBytesMax {
		return max(cfg.BatchBytesMax, int(n.GetBatchBytesMax())), raftcore.NodeID(n.GetNodeId())
	}
	return cfg.LargeBatchBytesMax, cfg.Backend.Node()
}
