package dispatch

import (
	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/actors"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// A partition leader needs to know that this node has the latest settings of its topic
// (actors.SettingsConfirmed). The Router sends the metadata leader one query for its commit index
// on behalf of all waiting replicas, and notifies them once this node has applied that index.
// Queries and responses can be lost, so the query is repeated at every tick.
//
// The node also queries periodically for itself, because it trusts its ACLs only while it knows
// that they are current (Core.Informed).

// settingsCheckRequest is a replica's request to confirm that its topic settings are current.
type settingsCheckRequest struct {
	group     raftcore.GroupID
	requestID uint64
}

// metadataCurrent reports that the local metadata has caught up with the leader's response to a
// metadataQuery. The Router sends it to itself, so that it is handled after the MetadataApplied
// message with that metadata.
type metadataCurrent struct{ queryID uint64 }

// metadataQuery asks the metadata leader for its commit index, to confirm that the local metadata
// is current. Requests that arrive while a query is in flight wait for the next query, because a
// response covers only what was committed before its query began.
type metadataQuery struct {
	*routerState
	liveness *livenessTracker

	nextRequests, currentRequests []settingsCheckRequest
	inFlight                      bool           // a query to the metadata leader has not completed yet
	id                            uint64         // ID of the current or latest query; unique across restarts
	startedAtMillis               int64          // when the latest query began, by the monotonic clock
	requiredIndex                 raftcore.Index // index that this node must apply; 0 until the response arrives
}

// queryIDBits is the number of low bits of a query ID that count queries. The bits above hold the
// node's start number, because a response to a query from before a restart may still arrive.
const queryIDBits = 32

func newMetadataQuery(r *routerState, h *livenessTracker) metadataQuery {
	return metadataQuery{routerState: r, liveness: h, id: r.cfg.Replica.Start << queryIDBits}
}

// begin starts a new query to the metadata leader if one is needed, and reports whether it did.
func (q *metadataQuery) begin() bool {
	if len(q.nextRequests) == 0 && !q.refreshDue() {
		return false
	}
	q.inFlight, q.currentRequests, q.nextRequests, q.requiredIndex = true, q.nextRequests, nil, 0
	q.id++
	if q.cfg.InformedMax > 0 {
		q.startedAtMillis = q.cfg.clock.SteadyMillis()
	}
	return true
}

// refreshDue reports whether it is time to confirm the local metadata again. Refreshing well before
// Config.InformedMax expires keeps Core.Informed true even if some queries are slow.
func (q *metadataQuery) refreshDue() bool {
	return q.cfg.InformedMax > 0 && (q.cfg.Tables.metadataConfirmedAt.Load() == nil || q.cfg.clock.SteadyMillis()-q.startedAtMillis >= q.cfg.InformedMax.Milliseconds()/queriesPerInformedMax)
}

// queriesPerInformedMax is how many times per Config.InformedMax the node confirms its metadata
// with the metadata leader.
const queriesPerInformedMax = 4

// tick starts or resends the query to the metadata leader. Once the response has arrived, it checks
// whether this node has applied the leader's commit index.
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
	case q.requiredIndex > 0 && st.Applied >= q.requiredIndex, q.liveness.lacksMetadataQuery[st.Leader]:
		// The Router receives this message after the MetadataApplied with the required state,
		// because the metadata replica sends that before it publishes its applied index.
		ctx.Send(ctx.Self(), metadataCurrent{q.id})
	case q.requiredIndex > 0:
	case st.Leader == q.cfg.Replica.Node:
		q.confirmMetadata(ctx, st.Leader, q.id)
	default:
		q.cfg.Sender.SendControl(st.Leader, &raftv1.Control{Kind: raftv1.Control_KIND_ASK_METADATA, Question: q.id})
	}
}

// confirmMetadata asks the local metadata replica to send its applied index to node n. The replica
// responds only if it is the leader.
func (q *metadataQuery) confirmMetadata(ctx actor.Context, n raftcore.NodeID, question uint64) {
	if h := q.groups[raftcore.MetadataGroup]; h != nil {
		ctx.Send(h.PID, &actors.ReadAppliedIndex{Reply: metadataQueryReply{q.routerState, ctx.ActorSystem().Root, ctx.Self(), n, question}})
	}
}

// metadataQueryReply sends the metadata leader's applied index to the node that requested it. It
// runs in the metadata replica's actor.
type metadataQueryReply struct {
	router  *routerState
	root    *actor.RootContext
	self    *actor.PID
	node    raftcore.NodeID
	queryID uint64
}

// Confirmed implements actors.AppliedIndexReply. On an error it sends nothing, and the node repeats
// its query, possibly to another leader.
func (c metadataQueryReply) Confirmed(applied raftcore.Index, err error) {
	if err != nil {
		return
	}
	response := &raftv1.Control{Kind: raftv1.Control_KIND_METADATA, Question: c.queryID, Commit: uint64(applied)}
	if c.node == c.router.cfg.Replica.Node {
		c.root.Send(c.self, response)
		return
	}
	c.router.cfg.Sender.SendControl(c.node, response)
}

// handleResponse records the commit index that the metadata leader returned. Responses to earlier
// queries may be stale and are ignored.
func (q *metadataQuery) handleResponse(c *raftv1.Control) {
	if c.GetQuestion() == q.id {
		q.requiredIndex = raftcore.Index(c.GetCommit())
	}
}

// finish completes a metadata query, and confirms to the waiting replicas that their topic settings
// are current. Any changed settings have already been sent to them.
func (q *metadataQuery) finish(ctx actor.Context, question uint64) {
	if question != q.id || !q.inFlight {
		return
	}
	q.inFlight = false
	asked := q.startedAtMillis
	q.cfg.Tables.metadataConfirmedAt.Store(&asked)
	for _, ask := range q.currentRequests {
		if h := q.groups[ask.group]; h != nil {
			ctx.Send(h.PID, &actors.SettingsConfirmed{RequestID: ask.requestID})
		}
	}
	q.currentRequests = nil
}
