package rebalancing

import (
	"context"
	"errors"
	"log/slog"
	"strings"

	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// Apply checks the commands in a committed entry of the metadata Raft group. It also tracks which
// partitions are pinned to their nodes, and whether rebalancing is on. meta is the state after the
// entry.
func (c *Checker) Apply(e *raftcore.Entry, outcomes []raftcore.Outcome, meta *metadata.State) {
	for i, payload := range e.Payloads {
		command := new(metav1.Command)
		if err := proto.Unmarshal(payload, command); err != nil {
			c.cluster.Failf("a metadata command cannot be decoded", "%v", err)
		}
		if outcomes[i].Verdict == raftcore.Accepted {
			c.applyAcceptedCommand(command, meta)
			continue
		}

		var inProgress *metadata.MoveInProgressError
		err, _ := outcomes[i].Value.(error)
		t := command.GetSetTarget()
		if t.GetOrdered() && errors.As(err, &inProgress) && c.groupsInAutomaticMove[raftcore.GroupID(t.GetGroupId())] {
			c.cluster.Failf("an automatic move blocks an operator's move", "%v", err)
		}
	}
}

func (c *Checker) applyAcceptedCommand(command *metav1.Command, meta *metadata.State) {
	switch command := command.GetCommand().(type) {
	case *metav1.Command_CreateTopic, *metav1.Command_CreateCoordinators:
		c.hasTopicsOrCoordinators = true
	case *metav1.Command_RaiseVersion:
		// Raising the cluster version also turns rebalancing on, but only if the cluster has no
		// topics or coordinators yet.
		c.rebalancingEnabled = c.rebalancingEnabled || !c.hasTopicsOrCoordinators
	case *metav1.Command_SetTarget:
		c.applyMove(command.SetTarget)
	case *metav1.Command_GroupSettled:
		delete(c.groupsInAutomaticMove, raftcore.GroupID(command.GroupSettled.GetGroupId()))
	case *metav1.Command_ReplaceReplica:
		delete(c.groupsInAutomaticMove, raftcore.GroupID(command.ReplaceReplica.GetGroupId()))
	case *metav1.Command_SetRebalancing:
		c.rebalancingEnabled = command.SetRebalancing.GetEnabled()
		if !c.rebalancingEnabled {
			c.cluster.CountEvent(RebalancingPaused, "rebalancing is paused")
		}
	case *metav1.Command_UnpinPartitions:
		unpin := command.UnpinPartitions
		c.cluster.CountEvent(PartitionUnpinned, "partitions of topic %d are unpinned", unpin.GetTopicId())
		topic, _ := meta.Topic(unpin.GetTopicId())
		for i, p := range topic.GetPartitions() {
			if unpin.Partition == nil || unpin.GetPartition() == uint32(i) {
				delete(c.pinnedGroups, raftcore.GroupID(p.GetGroupId()))
			}
		}
	}
}

var eventByReason = map[metav1.MoveReason]Event{
	metav1.MoveReason_MOVE_REASON_RACK:          MovedForRackSpread,
	metav1.MoveReason_MOVE_REASON_DISK:          MovedForDiskUsage,
	metav1.MoveReason_MOVE_REASON_REPLICA_COUNT: MovedForReplicaCount,
	metav1.MoveReason_MOVE_REASON_TOPIC:         MovedForReplicaCount,
}

func (c *Checker) applyMove(t *metav1.SetTarget) {
	g := raftcore.GroupID(t.GetGroupId())
	event, automatic := eventByReason[t.GetReason()]
	switch {
	case automatic && c.pinnedGroups[g]:
		c.cluster.Failf("an automatic move changes a pinned partition", "group %d, to %v", g, t.GetVoters())
	case automatic && !c.rebalancingEnabled:
		c.cluster.Failf("an automatic move starts while rebalancing is off", "group %d, to %v", g, t.GetVoters())
	case automatic:
		c.cluster.CountEvent(event, "group %d moves to nodes %v: %v", g, t.GetVoters(), t.GetReason())
		if c.cluster.InjectsFaults() {
			c.cluster.CountEvent(MoveDuringFaults, "")
		}
	case t.GetOrdered() && c.groupsInAutomaticMove[g]:
		c.cluster.CountEvent(MoveOverridden, "an operator redirects the automatic move of group %d to nodes %v",
			g, t.GetVoters())
	}

	c.pinnedGroups[g] = t.GetOrdered()
	delete(c.groupsInAutomaticMove, g)
	if automatic {
		c.groupsInAutomaticMove[g] = true
	}
}

// RunningMoveCount returns the number of automatic moves that have started and not ended.
func (c *Checker) RunningMoveCount() int { return len(c.groupsInAutomaticMove) }

// ProposalLogHandler is a slog.Handler that calls itself, as a function, with each metadata command
// that a controller logs as proposed. The controller logs a command at the moment when it decides
// on it, so the simulator can observe decisions without a test hook in production code.
type ProposalLogHandler func(*metav1.Command)

// Enabled implements slog.Handler.
func (h ProposalLogHandler) Enabled(_ context.Context, l slog.Level) bool { return l == slog.LevelInfo }

// WithAttrs implements slog.Handler.
func (h ProposalLogHandler) WithAttrs([]slog.Attr) slog.Handler { return h }

// WithGroup implements slog.Handler.
func (h ProposalLogHandler) WithGroup(string) slog.Handler { return h }

// Handle implements slog.Handler.
func (h ProposalLogHandler) Handle(_ context.Context, r slog.Record) error {
	if !strings.HasPrefix(r.Message, "controller is proposing") {
		return nil
	}

	r.Attrs(func(a slog.Attr) bool {
		if a.Key == "command" {
			command := new(metav1.Command)
			if err := prototext.Unmarshal([]byte(a.Value.String()), command); err != nil {
				panic("mrsim: cannot parse the command that the controller logged: " + err.Error())
			}
			h(command)
		}
		return true
	})
	return nil
}
