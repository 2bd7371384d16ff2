package dispatch

import (
	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/actors"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// A partition leader needs to know that this node has the latest settings of its topic
// (actors.Settings). The Router sends the metadata leader one query for its commit index on behalf
// of all waiting replicas, and notifies them once this node has applied that index. Queries and
// responses can be lost, so the query is repeated at every tick.
//
// The node also queries periodically for itself, because it trusts its ACLs only while it knows
// that they are current (Core.Informed).

// askSettings is a replica's request to confirm that its topic settings are current.
type askSettings struct {
	group    raftcore.GroupID
	question uint64
}

// metadataCurrent completes a query. The Router sends it to itself, so that it is handled after the
// MetadataApplied message with the required state.
type metadataCurrent struct{ question uint64 }

// metadataQuery asks the metadata leader for its commit index. A replica that asks while a query is
// in flight waits for the next one, because a response covers only what was committed before its
// query began.
type metadataQuery struct {
	*routerState
	liveness *livenessTracker

	queued, waiting []askSettings
	inFlight        bool           // a query is in flight
	id              uint64         // ID of the current or latest query; unique across restarts
	startedAt       int64          // in milliseconds of the monotonic clock
	requiredIndex   raftcore.Index // index that this node must apply; 0 until the response arrives
}

// queryIDBits is the number of low bits of a query ID that count queries. The bits above hold the
// node's start number, because a response to a query from before a restart may still arrive.
const queryIDBits = 32

func newMetadataQuery(r *routerState, h *livenessTracker) metadataQuery {
	return metadataQuery{routerState: r, liveness: h, id: r.cfg.Replica.Start << queryIDBits}
}

// begin starts the next query if one is needed, and reports whether it did.
func (q *metadataQuery) begin() bool {
	if len(q.queued) == 0 && !q.due() {
		return false
	}
	q.inFlight, q.waiting, q.queued, q.requiredIndex = true, q.queued, nil, 0
	q.id++
	if q.cfg.InformedMax > 0 {
		q.startedAt = q.cfg.clock.SteadyMillis()
	}
	return true
}

// due reports whether the node must query for itself so that Core.Informed stays true, allowing for
// some slow queries.
func (q *metadataQuery) due() bool {
	return q.cfg.InformedMax > 0 && (q.cfg.Tables.informed.Load() == nil || q.cfg.clock.SteadyMillis()-q.startedAt >= q.cfg.InformedMax.Milliseconds()/queriesPerInformedMax)
}

// queriesPerInformedMax is how often the node queries within Config.InformedMax.
const queriesPerInformedMax = 4

// tick starts or repeats a query, or checks whether this node has applied the index in the
// response.
func (q *metadataQuery) tick(ctx actor.Context) {
	if !q.inFlight && !q.begin() {
		return
	}
	h := q.groups[raftcore.MetadataGroup]
	if h == nil {
		return
	}
	st := h.Board.Load()
	if st == nil || st.Leader == 0 {
		return
	}
	switch {
	case q.requiredIndex > 0 && st.Applied >= q.requiredIndex, q.liveness.cannotConfirm[st.Leader]:
		// The metadata replica sends MetadataApplied before it publishes its applied index, so this
		// message arrives after it.
		ctx.Send(ctx.Self(), metadataCurrent{q.id})
	case q.requiredIndex > 0:
	case st.Leader == q.cfg.Replica.Node:
		q.confirmMetadata(ctx, st.Leader, q.id)
	default:
		q.cfg.Sender.SendControl(st.Leader, &raftv1.Control{Kind: raftv1.Control_KIND_ASK_METADATA, Question: q.id})
	}
}

// confirmMetadata asks the local metadata replica to respond to a query from node n. It responds
// only if it is the leader.
func (q *metadataQuery) confirmMetadata(ctx actor.Context, n raftcore.NodeID, question uint64) {
	if h := q.groups[raftcore.MetadataGroup]; h != nil {
		ctx.Send(h.PID, &actors.Confirm{Reply: confirmation{q.routerState, ctx.ActorSystem().Root, ctx.Self(), n, question}})
	}
}

// confirmation sends the response to the node that asked. It runs in the replica's actor.
type confirmation struct {
	r        *routerState
	root     *actor.RootContext
	self     *actor.PID
	node     raftcore.NodeID
	question uint64
}

// Confirmed implements actors.ConfirmReply. On an error it sends nothing, and the node repeats its
// query, possibly to another leader.
func (c confirmation) Confirmed(applied raftcore.Index, err error) {
	if err != nil {
		return
	}
	response := &raftv1.Control{Kind: raftv1.Control_KIND_METADATA, Question: c.question, Commit: uint64(applied)}
	if c.node == c.r.cfg.Replica.Node {
		c.root.Send(c.self, response)
		return
	}
	c.r.cfg.Sender.SendControl(c.node, response)
}

// handleResponse records the response to the current query. Responses to earlier queries may be
// stale and are ignored.
func (q *metadataQuery) handleResponse(c *raftv1.Control) {
	if c.GetQuestion() == q.id {
		q.requiredIndex = raftcore.Index(c.GetCommit())
	}
}

// finish completes a query and notifies the waiting replicas. The settings that they need have
// already been sent to them.
func (q *metadataQuery) finish(ctx actor.Context, question uint64) {
	if question != q.id || !q.inFlight {
		return
	}
	q.inFlight = false
	asked := q.startedAt
	q.cfg.Tables.informed.Store(&asked)
	for _, ask := range q.waiting {
		if h := q.groups[ask.group]; h != nil {
			ctx.Send(h.PID, &actors.Settings{Question: ask.question})
		}
	}
	q.waiting = nil
}
