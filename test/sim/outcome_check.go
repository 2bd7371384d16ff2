package main

import (
	"fmt"
	"slices"

	"github.com/cespare/xxhash/v2"
	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/actors"
	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/transaction"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/outcome"
	"github.com/multiraftd/multiraftd/test/sim/compacted"
	"github.com/multiraftd/multiraftd/test/sim/history"
)

// outcomeChecker checks that a write has no effect if package outcome calls its error definite
// (invariant 56). It observes responses on the node, so it also checks those that the network loses.
type outcomeChecker struct {
	sim     *simulation
	writes  history.Writes[writeKey]
	pending []*pendingWrite
}

// writeKey identifies a write both in a request and in the Raft log.
type writeKey struct {
	group raftcore.GroupID
	kind  string
	id    uint64
}

func (k writeKey) String() string { return fmt.Sprintf("%s %x in group %d", k.kind, k.id, k.group) }

func proposalKey(g raftcore.GroupID, payload []byte) writeKey {
	return writeKey{g, "proposal", xxhash.Sum64(payload)}
}

// transactionKey relies on the simulated producers, which offer a new spare ID in every attempt.
func transactionKey(g raftcore.GroupID, spareProducerID int64) writeKey {
	return writeKey{g, "transaction command", uint64(spareProducerID)}
}

// offsetCommitKey relies on the simulated consumers, which give every commit its own metadata.
func offsetCommitKey(g raftcore.GroupID, offsets []*coordinatorv1.Committed) writeKey {
	return writeKey{g, "offset commit", xxhash.Sum64String(offsets[0].GetMetadata())}
}

// pendingWrite is a write for which a node awaits the replica's reply.
type pendingWrite struct {
	node nodeIncarnation
	key  writeKey
	msg  any
}

func newOutcomeChecker(sim *simulation) outcomeChecker {
	return outcomeChecker{sim: sim, writes: history.Writes[writeKey]{}}
}

// dispatchRequest passes a client's request to the node's replica of Raft group g.
func (n *node) dispatchRequest(g raftcore.GroupID, msg any) {
	overwriteBatchOnReply(msg)
	n.sim.outcomeChecker.watch(n, g, msg)
	n.routerCore.Dispatch(dispatch.Routed{Group: g, Msg: msg})
}

// watch records an attempt if msg is a write that the checker can recognize in the log.
func (c *outcomeChecker) watch(n *node, g raftcore.GroupID, msg any) {
	w := &pendingWrite{node: nodeIncarnation{n, n.incarnation}, msg: msg}
	key, ok := interceptReply(g, msg, func(err error) {
		if w.node.IsRunning() {
			c.finish(w, outcome.OfReply(msg, err))
		}
	})
	if !ok {
		return
	}

	w.key = key
	c.writes.RecordAttempt(key)
	c.pending = append(c.pending, w)
}

// interceptReply makes the reply to msg call observe first, and returns the key of the write.
func interceptReply(g raftcore.GroupID, msg any, observe func(error)) (key writeKey, ok bool) {
	observed := func(reply func(transaction.Producer, error)) func(transaction.Producer, error) {
		return func(p transaction.Producer, err error) {
			observe(err)
			reply(p, err)
		}
	}

	switch m := msg.(type) {
	case *actors.TransactionRequest:
		return interceptReply(g, m.Request, observe)
	case *actors.ConsumerGroupRequest:
		return interceptReply(g, m.Request, observe)
	case *actors.TransactionalOffsetCommit:
		return interceptReply(g, m.Request, observe)

	case *transaction.InitRequest:
		m.Reply = observed(m.Reply)
		return transactionKey(g, *m.SpareProducerID), true
	case *transaction.EndRequest:
		m.Reply = observed(m.Reply)
		return transactionKey(g, *m.SpareProducerID), true

	case *coordinator.OffsetCommitRequest:
		if len(m.Offsets) == 0 {
			return key, false
		}

		reply := m.Reply
		m.Reply = func(err error) {
			observe(err)
			reply(err)
		}
		return offsetCommitKey(g, m.Offsets), true

	case *actors.Propose:
		if g == raftcore.MetadataGroup && isControllerCommand(m.Payload) {
			return key, false
		}

		reply := m.Reply
		m.Reply = proposeReplyFunc(func(res actors.ProposeResult) {
			observe(res.Err)
			reply.OnProposalResult(res)
		})
		if m.Command.Kind != partition.KindNone {
			return proposalKey(g, m.Command.Body), true
		}
		return proposalKey(g, m.Payload), true
	}

	return key, false
}

// isControllerCommand reports whether the controller may propose the same metadata command. The log
// would not show whose attempt took effect.
func isControllerCommand(payload []byte) bool {
	c := new(metav1.Command)
	return proto.Unmarshal(payload, c) == nil && (c.GetSetTarget() != nil || c.GetDropDeleted() != nil)
}

// endDrain fails the writes that are pending on node n, as the broker does just before the process
// exits.
func (c *outcomeChecker) endDrain(n *node) {
	c.pending = slices.DeleteFunc(c.pending, func(w *pendingWrite) bool { return !w.node.IsRunning() })

	for _, w := range slices.Clone(c.pending) {
		if w.node.node == n {
			c.sim.recordFault(writePendingAtDrainEnd, "node %d stops waiting for %v", n.id, w.key)
			c.finish(w, outcome.OfDrainEnd(w.msg))
		}
	}
}

func (c *outcomeChecker) finish(w *pendingWrite, err error) {
	c.pending = slices.DeleteFunc(c.pending, func(p *pendingWrite) bool { return p == w })

	if err != nil && !outcome.IsUnknown(err) {
		c.report(c.writes.RecordFailure(w.key, err))
	}
}

// onEntryApplied records the effects of entry a, which state machine m has applied. a may be nil.
func (c *outcomeChecker) onEntryApplied(g raftcore.GroupID, m actors.Machine, a *compacted.AppliedEntry) {
	if a == nil {
		return
	}

	_, isPartition := m.(*partition.StateMachine)
	for i, payload := range a.Entry.Payloads {
		if isPartition {
			payload = partition.DecodeCommand(payload, a.Entry.Version).Body
		}
		if a.Outcomes[i].Verdict == raftcore.Accepted {
			c.report(c.writes.RecordEffect(keyOfPayload(g, m, payload)))
		}
	}
}

func keyOfPayload(g raftcore.GroupID, m actors.Machine, payload []byte) writeKey {
	_, isCoordinator := m.(*coordinator.StateMachine)
	c := new(coordinatorv1.Command)

	switch {
	case !isCoordinator || proto.Unmarshal(payload, c) != nil:
	case c.GetTransaction().GetInit() != nil, c.GetTransaction().GetEnd() != nil:
		return transactionKey(g, c.GetTransaction().GetSpareProducerId())
	case len(c.GetCommit().GetOffsets()) > 0:
		return offsetCommitKey(g, c.GetCommit().GetOffsets())
	case c.GetTransactionalCommit() != nil:
		return offsetCommitKey(g, c.GetTransactionalCommit().GetCommit().GetOffsets())
	}

	return proposalKey(g, payload)
}

func (c *outcomeChecker) report(v *history.Violation) {
	if v != nil {
		c.sim.failf("a write takes effect despite a definite error", "%s", v.Description)
	}
}
