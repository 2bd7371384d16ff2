package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/node/internal/rollout"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/leadership"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/dispatch"
)

// concurrentLeaderTransfersMax bounds the number of concurrent leadership transfers.
const concurrentLeaderTransfersMax = 256

// HandoverError reports that [Node.Handover] could not transfer every leadership. Groups lists the
// Raft groups that the node still leads, and Err is the last transfer error.
type HandoverError struct {
	Groups []raftcore.GroupID
	Err    error
}

// Error returns the number of remaining Raft groups and the last transfer error.
func (e *HandoverError) Error() string {
	return fmt.Sprintf("leadership transfer is incomplete: this node still leads %d Raft groups: %v",
		len(e.Groups), e.Err)
}

// Unwrap returns the last transfer error.
func (e *HandoverError) Unwrap() error { return e.Err }

// Handover transfers the leadership of every Raft group that this node leads to another voter. Call
// it before [Node.Close] so that appends do not have to wait for a leader election. Handover
// retries until ctx is done, and returns a [*HandoverError] if the node still leads any Raft groups
// then.
//
// Handover skips Raft groups whose other voters are all unreachable or also shutting down, so
// stopping a whole cluster does not block. The node keeps serving requests, but other nodes no
// longer transfer leadership to it. If transactional Kafka producers are active, Handover can wait
// up to 3 more seconds, so that they find their new coordinators.
func (n *Node) Handover(ctx context.Context) error {
	if !n.actorsStarted.Load() {
		return nil
	}

	n.core.Leave()
	n.saveTopicUse(ctx, true)
	begin := time.Now()
	moved := 0
	var lastErr error
	avoid := metadata.NodesLackingKafkaListener(n.core.Table().Meta.Nodes())

	for {
		led := n.raftGroupsToHandOver()
		if len(led) == 0 {
			n.cfg.Logger.Info("leadership handed over",
				"node", n.ID(), "groups", moved, "took", time.Since(begin).Round(time.Millisecond))
			if moved > 0 && n.kafkaListening.Load() {
				n.kafkaServer.WaitForRedirects(ctx)
			}
			return nil
		}

		for len(led) > 0 && ctx.Err() == nil {
			part := led[:min(len(led), concurrentLeaderTransfersMax)]
			led = led[len(part):]
			ok, err := n.transferLeaderships(ctx, part, avoid)
			moved += ok
			if err != nil {
				lastErr = err
			}
		}

		avoid = nil // for the remaining Raft groups, any successor is better than an election

		// Before retrying, wait one heartbeat interval so that lagging followers can catch up.
		select {
		case <-ctx.Done():
			return &HandoverError{n.raftGroupsToHandOver(), errors.Join(lastErr, ctx.Err())}
		case <-n.done:
			return n.Err()
		case <-time.After(n.cfg.ElectionTimeout / ticksPerElectionTimeout):
		}
	}
}

// WaitUntilSafeToStop waits until this node can stop without costing a Raft group its quorum.
// Stopping is unsafe while a Raft group needs this node because another voter is down, stopping or
// lagging. The method does not wait for Raft groups with fewer than three voters, or while the
// whole cluster is stopping. If ctx is done first, the returned error describes what the node was
// waiting for.
//
// Call [Node.Handover] first, which announces to the other nodes that this node is stopping. Call
// Handover again afterward, because the node may have won elections in the meantime.
func (n *Node) WaitUntilSafeToStop(ctx context.Context) error {
	if !n.actorsStarted.Load() {
		return nil
	}

	var stop rollout.StopChecker
	for round := 0; ; round++ {
		// Do not let ctx cancel stop.Check. A canceled check would report a failed query, and hide
		// the real reason why the node cannot stop yet. The check's status queries have their own
		// timeout.
		reason := stop.Check(context.WithoutCancel(ctx), n.clusterViewForRollingRestart())
		if reason == nil {
			return nil
		}
		if round%stopChecksBetweenLogLines == 0 {
			n.cfg.Logger.Info("delaying the shutdown", "node", n.ID(), "waiting", reason)
		}

		select {
		case <-ctx.Done():
			return errors.Join(reason, ctx.Err())
		case <-n.done:
			return n.Err()
		case <-time.After(n.cfg.ElectionTimeout):
		}
	}
}

// stopChecksBetweenLogLines is the number of checks between two log lines of WaitUntilSafeToStop.
const stopChecksBetweenLogLines = 10

// raftGroupsToHandOver returns the Raft groups whose leadership this node can transfer.
// The node must be the leader, and another voter must be alive and not shutting down.
func (n *Node) raftGroupsToHandOver() (led []raftcore.GroupID) {
	t := n.core.Table()
	live := n.core.Liveness()
	self := n.ID()
	stays := func(id raftcore.NodeID) bool { return id != self && live.Alive(id) && !live.Leaving(id) }

	for _, g := range t.Groups() {
		h, _ := t.Replica(g)
		s := h.Status.Load()
		if s != nil && s.Failure == "" && s.Role == raftcore.Leader && slices.ContainsFunc(s.Voters, stays) {
			led = append(led, g)
		}
	}

	return led
}

// transferLeaderships starts a leadership transfer for each Raft group and waits for the results.
// It returns the number of successful transfers and the last error.
func (n *Node) transferLeaderships(
	ctx context.Context, groups []raftcore.GroupID, avoid []raftcore.NodeID,
) (moved int, lastErr error) {
	ends := make(leaderTransferResults, len(groups))
	for _, g := range groups {
		n.core.Dispatch(dispatch.Routed{Group: g, Msg: &actors.TransferLeadership{
			AvoidNodes: avoid, Reply: ends, Reason: leadership.ReasonShutdown,
		}})
	}

	for range groups {
		select {
		case err := <-ends:
			if err == nil {
				moved++
			} else {
				lastErr = err
			}
		case <-ctx.Done():
			return moved, lastErr
		}
	}

	return moved, lastErr
}

// leaderTransferResults collects the results of leadership transfers. The channel needs one buffer
// slot per transfer.
type leaderTransferResults chan error

// OnTransferResult implements actors.TransferReply.
func (e leaderTransferResults) OnTransferResult(_ raftcore.NodeID, err error) { e <- err }
