package dispatch

import (
	"cmp"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/actors"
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

// Config configures a Router. Replica is the template for the replicas that it spawns: Group,
// Incarnation, OpenMachine, Writer, Vouch, Gone, Leaving, Silent, Returned, OnApplied, Campaign,
// Board, Ticks, Time and AskSettings are filled in for each.
type Config struct {
	Replica  actors.ReplicaConfig
	Sender   Sender
	Tables   *Tables
	Counters *Counters
	Writer   actors.LogWriterConfig
	// Controller configures the cluster controller. The Router fills in the node ID, logger and
	// other fields that it knows.
	Controller actors.ControllerConfig
	// Props are applied to all actors, to set their dispatcher. If it is empty, protoactor's
	// default dispatcher is used.
	Props []actor.PropsOption
	// WriterProps are applied after Props for the LogWriter, and PartitionProps for the replicas of
	// all groups except the metadata group.
	WriterProps, PartitionProps []actor.PropsOption
	// KnownSince is when this node first ran a build that supports the newest cluster version of
	// this build, in Unix seconds. If it is 0, the node does not report it.
	KnownSince int64
	// MetadataKeep is how much applied log the metadata group retains. Zero means 4096 entries or
	// 16 MiB.
	MetadataKeep actors.Keep
	Limits       Limits
	// InformedMax is how long a node trusts its metadata after confirming with the metadata leader
	// that it is current. If it is 0, the node does not ask periodically.
	InformedMax time.Duration
	Partitions  partition.Limits // must be the same on all nodes
	// OpenMachine opens the state machine of a group; nil selects the built-in ones. The machine of
	// the metadata group must implement MetadataStateReader.
	OpenMachine func(g raftcore.GroupID, v store.View, prefix []byte) (actors.Machine, error)

	clock     actors.SteadyClock // monotonic view of Replica.Clock
	onStopped func()             // called once, after the last of the Router's children has stopped
}

// MetadataStateReader gives read access to the state machine of the metadata group.
type MetadataStateReader interface{ State() *metadata.State }

// openMachine opens the built-in state machine of group g.
func (c *Config) openMachine(g raftcore.GroupID, v store.View, prefix []byte) (actors.Machine, error) {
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

// Limits bound how much per-group work a node does at a time; the remainder is done later. A zero
// field selects its default.
type Limits struct {
	// StartingMax limits the leaderless replicas that may campaign concurrently after the node
	// starts. The default is 500.
	StartingMax int
	// WakesPerTick limits how many quiesced replicas per tick are notified that a node other than
	// their leader's has failed or returned. The default is 100.
	WakesPerTick int
	// ElectionsPerTick limits the elections that this node starts per tick after another node
	// fails. The default is 400.
	ElectionsPerTick int
	// LedPerReportMax limits the Raft groups led by this node that one status report lists. The
	// default is 1000.
	LedPerReportMax     int
	FailedPerReportMax  int // failed replicas per status report; default 1000
	DeletedPerReportMax int // deleted replicas per status report; default 1000
	LeadsToldMax        int // new leaderships per announcement to other nodes; default 2000
}

func (l Limits) withDefaults() Limits {
	return Limits{
		StartingMax: cmp.Or(l.StartingMax, startingReplicasMax), WakesPerTick: cmp.Or(l.WakesPerTick, wakesPerTick),
		ElectionsPerTick: cmp.Or(l.ElectionsPerTick, electionsPerTick), LedPerReportMax: cmp.Or(l.LedPerReportMax, ledGroupsPerReportMax),
		FailedPerReportMax: cmp.Or(l.FailedPerReportMax, failedReplicasPerReportMax), DeletedPerReportMax: cmp.Or(l.DeletedPerReportMax, deletedReplicasPerReportMax),
		LeadsToldMax: cmp.Or(l.LeadsToldMax, newAnnouncementsMax),
	}
}

// metadataKeepDefault bounds the metadata group's log, which no command truncates. At ten changes a
// second it lets a node catch up from the log after seven minutes away.
var metadataKeepDefault = actors.Keep{Entries: 4096, Bytes: 16 << 20}
