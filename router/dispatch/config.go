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
	// Sets the dispatcher of all actors; empty means protoactor's default.
	Props []actor.PropsOption
	// WriterProps are applied after Props for the LogWriter, and PartitionProps for the replicas of
	// all groups except the metadata group.
	WriterProps, PartitionProps []actor.PropsOption
	// KnownSince is the Unix time in seconds since which the node has run builds that support this
	// build's version. If it is 0, the node does not report it.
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
	// the metadata group must implement Describer.
	OpenMachine func(g raftcore.GroupID, v store.View, prefix []byte) (actors.Machine, error)

	clock   actors.SteadyClock // monotonic view of Replica.Clock
	stopped func()             // called once, after the last of the Router's children has stopped
}

// Describer gives read access to the state machine of the metadata group.
type Describer interface{ State() *metadata.State }

// openMachine opens the built-in state machine of group g.
func (c *Config) openMachine(g raftcore.GroupID, v store.View, prefix []byte) (actors.Machine, error) {
	if g == raftcore.MetadataGroup {
		return metadata.Open(v, prefix)
	}
	if is, err := coordinator.Is(v, prefix); err != nil {
		return nil, err
	} else if is {
		return coordinator.Open(v, prefix)
	}
	return partition.Open(v, prefix, c.Partitions)
}

// Limits bound how much per-group work a node does at a time; the remainder is done later. A zero
// field selects its default.
type Limits struct {
	// Leaderless replicas that receive ticks concurrently at startup; default 500.
	StartingMax int
	// Quiesced replicas notified per tick about a peer that is not their leader; default 100.
	WakesPerTick int
	// Elections that each surviving node starts per tick after a leader's node fails; default 400.
	ElectionsPerTick    int
	LedPerReportMax     int // led groups per report, rotating if there are more; default 1000
	FailedPerReportMax  int // default 1000
	DeletedPerReportMax int // default 1000
	LeadsToldMax        int // new leaderships per announcement to other nodes; default 2000
}

func (l Limits) withDefaults() Limits {
	return Limits{
		StartingMax: cmp.Or(l.StartingMax, startingMax), WakesPerTick: cmp.Or(l.WakesPerTick, wakesPerTick),
		ElectionsPerTick: cmp.Or(l.ElectionsPerTick, electionsPerTick), LedPerReportMax: cmp.Or(l.LedPerReportMax, ledPerReportMax),
		FailedPerReportMax: cmp.Or(l.FailedPerReportMax, failedPerReportMax), DeletedPerReportMax: cmp.Or(l.DeletedPerReportMax, deletedPerReportMax),
		LeadsToldMax: cmp.Or(l.LeadsToldMax, announceNewMax),
	}
}

// metadataKeepDefault bounds the metadata group's log, which no command truncates. At ten changes a
// second it lets a node catch up from the log after seven minutes away.
var metadataKeepDefault = actors.Keep{Entries: 4096, Bytes: 16 << 20}
