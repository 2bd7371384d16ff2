package dispatch

import (
	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/actors"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// This file confirms that the local metadata is current. The Router asks the metadata leader for
// its applied index, and waits until this node has applied entries up to that index. Queries and
// responses can be lost, so the query is repeated at every tick.
//
// Partition leaders request this check to be sure that they have the latest topic settings
// (actors.RetentionSettingsConfirmed). One query serves all waiting replicas. The node also runs
// the check periodically, because it trusts its ACLs only while they are known to be current
// (Core.Informed).

// topicSettingsCheckRequest is a request from a replica to the Router. It asks the Router to check
// with the metadata leader that the replica has the latest topic settings.
type topicSettingsCheckRequest struct {
	group     raftcore.GroupID
	requestID uint64
}

// metadataCaughtUpMsg reports that this node's metadata replica has caught up with the applied
// index that the metadata leader returned.
//
// The Router sends this message to itself so that it first handles the MetadataApplied message that
// is already in its mailbox. That message delivers the new metadata.
type metadataCaughtUpMsg struct{ queryID uint64 }

// metadataFreshnessChecker confirms that the local metadata is current, by querying the metadata
// leader for its applied index.
//
// A replica that requests a check while a query is in flight waits for the next query. The response
// to the current query may be older than the replica's request, and so may miss a change.
type metadataFreshnessChecker struct {
	*routerState
	liveness *livenessTracker

	requestsAwaitingNextQuery, requestsAwaitingCurrentQuery []topicSettingsCheckRequest
	// A query to the metadata leader has not completed yet.
	queryInFlight bool
	// ID of the current or latest query; unique across restarts.
	currentQueryID uint64
	// When the latest query began, by the monotonic clock.
	queryStartedAtMillis int64
	// index that this node must apply; 0 until the response arrives
	leaderAppliedIndex raftcore.Index
}

// queryIDCounterBits is the number of low bits of a metadata query's ID that hold a counter. The
// high bits hold the node's restart count, so that a late response from before a restart matches no
// new query.
const queryIDCounterBits = 32

func newMetadataFreshnessChecker(r *routerState, h *livenessTracker) metadataFreshnessChecker {
	return metadataFreshnessChecker{
		routerState:    r,
		liveness:       h,
		currentQueryID: r.cfg.Replica.Start << queryIDCounterBits,
	}
}

// startQueryIfNeeded starts a new query to the metadata leader if a replica is waiting or a
// periodic refresh is due. It reports whether it started one.
func (q *metadataFreshnessChecker) startQueryIfNeeded() bool {
	if len(q.requestsAwaitingNextQuery) == 0 && !q.isMetadataRefreshDue() {
		return false
	}

	q.queryInFlight = true
	q.requestsAwaitingCurrentQuery = q.requestsAwaitingNextQuery
	q.requestsAwaitingNextQuery = nil
	q.leaderAppliedIndex = 0
	q.currentQueryID++
	if q.cfg.InformedMax > 0 {
		q.queryStartedAtMillis = q.cfg.monotonicClock.SteadyMillis()
	}
	return true
}

// isMetadataRefreshDue reports whether it is time to ask the metadata leader again whether the
// local metadata is current. The leader's confirmation is valid for Config.InformedMax. A refresh
// starts well before that time is up, to allow for a slow query.
func (q *metadataFreshnessChecker) isMetadataRefreshDue() bool {
	return q.cfg.InformedMax > 0 &&
		(q.cfg.Tables.metadataConfirmedAtMillis.Load() == nil ||
			q.cfg.monotonicClock.SteadyMillis()-q.queryStartedAtMillis >=
				q.cfg.InformedMax.Milliseconds()/refreshesPerValidityPeriod)
}

// refreshesPerValidityPeriod is how many times the node confirms its metadata with the metadata
// leader within Config.InformedMax, the period for which one confirmation is valid.
const refreshesPerValidityPeriod = 4

// tick starts or resends the query to the metadata leader. Once the response has arrived, it checks
// whether this node has reached the leader's applied index.
func (q *metadataFreshnessChecker) tick(ctx actor.Context) {
	if !q.queryInFlight && !q.startQueryIfNeeded() {
		return
	}

	h := q.replicasByGroup[raftcore.MetadataGroup]
	if h == nil {
		return
	}

	st := h.Status.Load()
	if st == nil || st.Leader == 0 {
		return
	}

	switch {
	case q.leaderAppliedIndex > 0 && st.Applied >= q.leaderAppliedIndex:
		// The local metadata has caught up. The Router receives the new metadata before this message,
		// because the metadata replica sends MetadataApplied before it publishes st.Applied.
		ctx.Send(ctx.Self(), metadataCaughtUpMsg{q.currentQueryID})
	case q.leaderAppliedIndex > 0:
	case st.Leader == q.cfg.Replica.Node:
		q.serveAppliedIndexQuery(ctx, st.Leader, q.currentQueryID)
	default:
		q.cfg.Sender.SendControl(st.Leader, &raftv1.Control{
			Kind:     raftv1.Control_KIND_ASK_METADATA,
			Question: q.currentQueryID,
		})
	}
}

// serveAppliedIndexQuery handles a metadata query from node n. The local metadata replica responds
// with its applied index, but only if it is the leader.
func (q *metadataFreshnessChecker) serveAppliedIndexQuery(ctx actor.Context, n raftcore.NodeID, queryID uint64) {
	if h := q.replicasByGroup[raftcore.MetadataGroup]; h != nil {
		ctx.Send(h.PID, &actors.ReadAppliedIndex{
			Reply: metadataQueryReply{q.routerState, ctx.ActorSystem().Root, ctx.Self(), n, queryID},
		})
	}
}

// metadataQueryReply sends the metadata leader's applied index to the node that requested it. It
// runs in the metadata replica's actor.
type metadataQueryReply struct {
	routerState *routerState
	rootContext *actor.RootContext
	routerPID   *actor.PID
	requester   raftcore.NodeID
	queryID     uint64
}

// OnAppliedIndex implements actors.AppliedIndexReply. After an error it sends no response, so the
// requesting node repeats its query, possibly to a new leader.
func (c metadataQueryReply) OnAppliedIndex(applied raftcore.Index, err error) {
	if err != nil {
		return
	}

	response := &raftv1.Control{Kind: raftv1.Control_KIND_METADATA, Question: c.queryID, Commit: uint64(applied)}
	if c.requester == c.routerState.cfg.Replica.Node {
		c.rootContext.Send(c.routerPID, response)
		return
	}
	c.routerState.cfg.Sender.SendControl(c.requester, response)
}

// handleResponse records the applied index that the metadata leader returned. Responses to earlier
// queries may be stale and are ignored.
func (q *metadataFreshnessChecker) handleResponse(c *raftv1.Control) {
	if c.GetQuestion() == q.currentQueryID {
		q.leaderAppliedIndex = raftcore.Index(c.GetCommit())
	}
}

// completeQuery ends the current query to the metadata leader, and confirms to the waiting replicas
// that their topic settings are current. The Router has already sent those replicas any settings
// that changed.
func (q *metadataFreshnessChecker) completeQuery(ctx actor.Context, queryID uint64) {
	if queryID != q.currentQueryID || !q.queryInFlight {
		return
	}

	// Replicas look up the subscriptions of share groups in the published table.
	if q.tablePublishScheduled && len(q.meta.ShareGroups()) > 0 {
		q.publishRoutingTable()
	}

	q.queryInFlight = false
	asked := q.queryStartedAtMillis
	q.cfg.Tables.metadataConfirmedAtMillis.Store(&asked)
	for _, ask := range q.requestsAwaitingCurrentQuery {
		if h := q.replicasByGroup[ask.group]; h != nil {
			ctx.Send(h.PID, &actors.RetentionSettingsConfirmed{RequestID: ask.requestID})
		}
	}
	q.requestsAwaitingCurrentQuery = nil
}
