package dispatch

import (
	"cmp"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/actors/cleaner"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// Sender sends messages to other nodes. It may drop messages and never blocks.
type Sender interface {
	actors.Sender
	// SendReport sets the next status report to send to a node, replacing any unsent one.
	SendReport(to raftcore.NodeID, r *raftv1.NodeReport)
}

// Config configures a Router. Replica is the template for the configs of all replicas. The Router
// fills in these fields for each replica: Group, Incarnation, OpenMachine, Writer, Vouch, Gone,
// Leaving, Silent, Returned, BestSuccessors, OnApplied, Campaign, PublishedStatus, Ticks, Time, AskSettings,
// Compact and TransactionCluster.
type Config struct {
	Replica  actors.ReplicaConfig
	Sender   Sender
	Tables   *Tables
	Counters *Counters
	Writer   actors.LogWriterConfig
	// Controller configures the cluster controller. The Router fills in the node ID, logger and
	// other fields that it knows.
	Controller actors.ControllerConfig
	// Props holds protoactor options for all actors, such as the dispatcher that runs them. If it
	// is empty, protoactor's default dispatcher is used.
	Props []actor.PropsOption
	// WriterProps holds additional protoactor options for the LogWriter. PartitionProps holds
	// additional options for all replicas except the metadata replica. Both are applied after
	// Props.
	WriterProps, PartitionProps []actor.PropsOption
	// ResponderProps holds additional options for the Responder.
	ResponderProps []actor.PropsOption
	// KnownSince is the time of this node's last upgrade, in Unix seconds. Only an upgrade that
	// raised the node's highest supported cluster version counts. The node reports how long it has
	// run since then, so that the cluster can finalize the upgrade automatically. If KnownSince is
	// 0, the node does not report that duration.
	KnownSince int64
	// MayFinalize reports whether an upgrade may be finalized automatically, once the node has run its build
	// for that long. It must not block. If it is nil, only an operator can finalize.
	MayFinalize func(running time.Duration) bool
	// MetadataLogRetention limits the applied entries that the metadata Raft group retains in its log. Zero
	// means 4096 entries or 16 MiB.
	MetadataLogRetention actors.LogRetention
	Limits               Limits
	// MessageLosses returns a number that changes whenever a control message or a status report may
	// have been lost, and again when a broken connection is restored. While the number is constant,
	// the node seldom repeats what it has already sent. If MessageLosses is nil, the node assumes
	// that messages are lost all the time.
	MessageLosses func() uint64
	// TakeControlLoss reports whether a control message to one node may have been lost since the last
	// call for that node. If it is nil, a change of MessageLosses counts as a loss for every node.
	TakeControlLoss func(node uint64) bool
	// PeerDelays returns the round-trip times for the node's status report. It may be nil.
	PeerDelays func() []*raftv1.PeerDelay
	// InformedMax is how long the local metadata counts as current after the metadata leader last
	// confirmed it. If it is 0, the node does not request periodic confirmation.
	InformedMax time.Duration
	Cleaner     cleaner.Limits
	// Partitions holds the limits for partition replicas. They must be the same on all nodes.
	Partitions partition.Limits
	// OpenMachine opens the state machine of a Raft group. If it is nil, the built-in state
	// machines are used. The state machine of the metadata Raft group must implement
	// MetadataStateReader.
	OpenMachine func(g raftcore.GroupID, v store.View, prefix []byte) (actors.Machine, error)

	monotonicClock  actors.SteadyClock // monotonic view of Replica.Clock
	onActorsStopped func()             // called once, after the last of the Router's children has stopped
}

// MetadataStateReader gives read access to the state machine of the metadata Raft group.
type MetadataStateReader interface{ State() *metadata.State }

// openBuiltInStateMachine opens the built-in state machine of Raft group g.
func (c *Config) openBuiltInStateMachine(g raftcore.GroupID, v store.View, prefix []byte) (actors.Machine, error) {
	if g == raftcore.MetadataGroup {
		return metadata.Open(v, prefix)
	}

	if is, err := coordinator.IsCoordinator(v, prefix); err != nil {
		return nil, err
	} else if is {
		return coordinator.Open(v, prefix)
	}
	return partition.Open(v, prefix, c.Partitions)
}

// Limits caps the work that a node does at one time across its Raft groups, such as elections. Work
// beyond a limit is postponed. A zero field selects its default.
type Limits struct {
	// StartingMax limits the leaderless replicas that may campaign concurrently after the node
	// starts. The default is 500.
	StartingMax int
	// WakesPerTick limits how many quiesced replicas are woken per tick when a peer fails or comes
	// back. Replicas whose leader is on that peer are exempt from the limit. The default is 100.
	WakesPerTick int
	// ElectionsPerTick limits the elections that this node starts per tick after another node
	// fails. The default is 400.
	ElectionsPerTick int
	// LedPerReportMax limits how many of the Raft groups that this node leads are listed in one
	// status report. The default is 1000.
	LedPerReportMax     int
	FailedPerReportMax  int // limit on the failed replicas in one status report; default 1000
	DeletedPerReportMax int // limit on the deleted replicas in one status report; default 1000
	LeadsToldMax        int // limit on new leaderships per announcement to peers; default 2000
	GroupsPerQueryMax   int // limit on the Raft groups in one query for a peer's terms; default 1024
}

func (l Limits) withDefaults() Limits {
	return Limits{
		StartingMax:         cmp.Or(l.StartingMax, startupCampaignsMax),
		WakesPerTick:        cmp.Or(l.WakesPerTick, replicaWakesPerTickMax),
		ElectionsPerTick:    cmp.Or(l.ElectionsPerTick, electionsPerTickMax),
		LedPerReportMax:     cmp.Or(l.LedPerReportMax, leaderReplicasPerReportMax),
		FailedPerReportMax:  cmp.Or(l.FailedPerReportMax, failedReplicasPerReportMax),
		DeletedPerReportMax: cmp.Or(l.DeletedPerReportMax, deletedReplicasPerReportMax),
		LeadsToldMax:        cmp.Or(l.LeadsToldMax, newLeaderAnnouncementsMax),
		GroupsPerQueryMax:   cmp.Or(l.GroupsPerQueryMax, groupsPerTermQueryMax),
	}
}

// metadataLogRetentionDefault is the default size limit of the metadata Raft group's log. Nothing
// else truncates that log. At ten metadata changes per second, a node can be down for seven minutes
// and still catch up without a snapshot.
var metadataLogRetentionDefault = actors.LogRetention{Entries: 4096, Bytes: 16 << 20}
