package actors

import "github.com/multiraftd/multiraftd/raftcore"

// Retention settings are stored in the metadata Raft group, and nodes apply a change at different
// times. A partition leader that has missed an increase would delete records too early, on all
// replicas. In each term, a leader therefore confirms its settings before it first deletes records:
//
//	1. Retention wants to delete records, so the leader calls AskSettings.
//	2. The Router asks the metadata leader for its commit index, and waits until this node has
//	   applied that index.
//	3. The Router sends RetentionSettingsConfirmed, and the leader deletes records by its current settings.
//
// When a topic is altered, its partition leaders receive RecheckRetentionSettings and must confirm
// again. They can reply before they know the new settings, because they stop deleting by the old
// ones. A leader elected after the change does not need the message: it confirms in its new term
// anyway.
//
// The same applies to the compaction settings, and to the commands that compact records.

// retentionSettingsChecker tracks whether a leader has confirmed that its topic's settings are
// current.
type retentionSettingsChecker struct {
	*sharedState
	linearizableReads *readIndexQueue
	retention         *retentionEnforcer
	compaction        *compactionScheduler

	settingsConfirmed bool
	requestInFlight   bool   // AskSettings was called, and no response has arrived
	requestID         uint64 // ID of the latest request; responses to earlier requests are stale
	pendingRechecks   []EndOffsetReply
}

// RetentionSettingsConfirmed is the response to ReplicaConfig.AskSettings. It confirms that the
// replica's topic settings include every metadata change that was committed before the request.
type RetentionSettingsConfirmed struct{ RequestID uint64 }

// RecheckRetentionSettings makes a leader confirm its topic's retention settings again before it
// deletes more records. Reply is called after any truncation in flight has finished and a ReadIndex
// request has confirmed leadership.
type RecheckRetentionSettings struct{ Reply EndOffsetReply }

// ReadAppliedIndex asks a leader for its applied index, with a linearizable read. The result covers
// everything that was committed before the request.
type ReadAppliedIndex struct{ Reply AppliedIndexReply }

// AppliedIndexReply receives the result of a ReadAppliedIndex. It must not block.
type AppliedIndexReply interface {
	OnAppliedIndex(applied raftcore.Index, err error)
}

// appliedIndexReplyAdapter adapts an AppliedIndexReply to EndOffsetReply, so that both kinds of
// read can share a ReadIndex request.
type appliedIndexReplyAdapter struct {
	replicaState *sharedState
	reply        AppliedIndexReply
}

// ReadEnd implements EndOffsetReply.
func (c appliedIndexReplyAdapter) ReadEnd(_, _ raftcore.Offset, _ uint64, err error) {
	c.reply.OnAppliedIndex(c.replicaState.appliedState.AppliedIndex, err)
}

// checkOrRequestConfirmation reports whether the local retention settings are confirmed. If they
// are not, it requests confirmation, unless a request is in flight.
func (s *retentionSettingsChecker) checkOrRequestConfirmation() bool {
	if s.settingsConfirmed || s.cfg.AskSettings == nil {
		return true
	}
	if !s.requestInFlight {
		s.requestInFlight = true
		s.requestID++
		s.cfg.AskSettings(s.requestID)
	}
	return false
}

func (s *retentionSettingsChecker) invalidate() {
	s.settingsConfirmed, s.requestInFlight = false, false
}

// onSettingsConfirmed handles RetentionSettingsConfirmed. It marks the retention settings as
// current, and makes the postponed retention check run immediately.
func (s *retentionSettingsChecker) onSettingsConfirmed(requestID uint64) {
	if s.requestInFlight && requestID == s.requestID {
		s.settingsConfirmed, s.requestInFlight, s.retention.ticksUntilRetentionCheck = true, false, 0
		s.compaction.proposeIfSettingsConfirmed()
	}
}

func (s *retentionSettingsChecker) requestRecheck(reply EndOffsetReply) {
	s.invalidate()
	s.pendingRechecks = append(s.pendingRechecks, reply)
	// If compaction commands are waiting for confirmed settings, this call requests a new
	// confirmation.
	s.compaction.proposeIfSettingsConfirmed()
}

// queueRechecksAsReads queues the pending RecheckRetentionSettings requests as linearizable
// reads. It does nothing while a truncation or a compaction command is in flight.
//
// The read confirms that this replica is still the leader. Otherwise a newer leader, which never
// received the request, could still be using the old settings.
func (s *retentionSettingsChecker) queueRechecksAsReads() {
	if !s.retention.truncationInFlight && s.compaction.commandsInFlight == nil {
		s.linearizableReads.pendingReads = append(s.linearizableReads.pendingReads, s.pendingRechecks...)
		s.pendingRechecks = nil
	}
}

// advanceTicks does nothing. RecheckRetentionSettings requests need no timeout, because they wait
// only for a proposed command, which always succeeds or fails.
func (s *retentionSettingsChecker) advanceTicks(int) {}

func (s *retentionSettingsChecker) hasPendingWork() bool { return len(s.pendingRechecks) > 0 }

func (s *retentionSettingsChecker) shutdown() {
	failReads(s.pendingRechecks, ErrStopped)
	s.pendingRechecks = nil
}
