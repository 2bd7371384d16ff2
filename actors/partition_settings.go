package actors

import (
	"github.com/multiraftd/multiraftd/raftcore/compaction"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/tiering"
)

// Retention settings are stored in the metadata Raft group, and nodes apply a change at different
// times. A partition leader that has missed an increase in retention would delete records too
// early, on all replicas. So in each term, a leader confirms its settings before it first deletes
// records:
//
//  1. Records are due for deletion, so the leader calls ReplicaConfig.AskSettings.
//  2. The Router asks the metadata leader for its commit index, and waits until this node has
//     applied that index.
//  3. The Router sends RetentionSettingsConfirmed. The leader's settings are now current, and it
//     deletes the records that exceed them.
//
// When a topic is altered, its partition leaders receive RecheckRetentionSettings. They stop
// deleting records until they have confirmed their settings again. It is therefore safe for them to
// reply before they know the new settings. A leader elected after the change does not need the
// message, because it confirms its settings in its new term anyway.
//
// The same applies to the compaction settings, and to the commands that compact records.

// retentionSettingsChecker tracks whether a leader has confirmed that its topic's settings are
// current.
type retentionSettingsChecker struct {
	*partitionHost
	retention  *retentionEnforcer
	compaction *compactionScheduler
	offloader  *offloader

	settingsConfirmed bool
	requestInFlight   bool   // AskSettings was called, and no response has arrived
	requestID         uint64 // ID of the latest request; responses to earlier requests are stale
	// pendingRechecks need no timeout. They wait only for a truncation or compaction command in
	// flight, and such a command always gets a result.
	pendingRechecks []EndOffsetReply
}

// RetentionSettingsConfirmed is the response to ReplicaConfig.AskSettings. It confirms that the
// replica's topic settings include every metadata change that was committed before the request.
type RetentionSettingsConfirmed struct{ RequestID uint64 }

var _ Request = (*RetentionSettingsConfirmed)(nil)

// Fail implements Request. The sender does not wait for a reply.
func (*RetentionSettingsConfirmed) Fail(error) {}

func (*RetentionSettingsConfirmed) wakeMode() wakeMode { return wakesUntilNextTick }

func (m *RetentionSettingsConfirmed) deliver(r *Replica) {
	if r.partition != nil {
		r.partition.settingsChecker.onSettingsConfirmed(m.RequestID)
	}
}

// RecheckRetentionSettings makes a leader compare its retention settings with the cluster metadata
// again before it deletes more records. The leader calls Reply once it has finished any truncation
// in flight and has confirmed its leadership with ReadIndex.
type RecheckRetentionSettings struct{ Reply EndOffsetReply }

var _ Request = (*RecheckRetentionSettings)(nil)

// Fail implements Request.
func (m *RecheckRetentionSettings) Fail(err error) { m.Reply.OnEndOffset(0, 0, 0, err) }

func (*RecheckRetentionSettings) wakeMode() wakeMode { return wakesUntilNextTick }

func (m *RecheckRetentionSettings) deliver(r *Replica) {
	if r.partition == nil {
		r.readIndex(m.Reply)
		return
	}
	r.partition.settingsChecker.requestRecheck(m.Reply)
}

// checkOrRequestConfirmation reports whether the replica's retention settings are known to match
// the cluster metadata. If they are not, it starts that check. At most one check is in flight.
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
	s.settingsConfirmed = false
	s.requestInFlight = false
}

// onSettingsConfirmed marks the retention settings as current. A retention check may have been
// waiting for them, so it also schedules such a check immediately.
func (s *retentionSettingsChecker) onSettingsConfirmed(requestID uint64) {
	if s.requestInFlight && requestID == s.requestID {
		s.settingsConfirmed = true
		s.requestInFlight = false
		s.retention.ticksUntilRetentionCheck = 0
		s.offloader.ticksUntilCheck = 0
		s.compaction.proposeIfSettingsConfirmed()
	}
}

func (s *retentionSettingsChecker) requestRecheck(reply EndOffsetReply) {
	s.invalidate()
	s.pendingRechecks = append(s.pendingRechecks, reply)
	// invalidate has abandoned any check of the settings that was in flight. If compaction commands
	// were waiting for that check, this call starts a new one.
	s.compaction.proposeIfSettingsConfirmed()
}

// confirmLeadershipForRechecks turns the pending RecheckRetentionSettings requests into
// linearizable reads, so that they get a reply only if this replica is still the leader. A newer
// leader would not have received the request, and could still be using the old settings.
//
// It does nothing while a command of retention, compaction or tiering is in flight.
func (s *retentionSettingsChecker) confirmLeadershipForRechecks() {
	if !s.retention.truncationInFlight && s.compaction.commandsInFlight == nil && !s.offloader.commandInFlight {
		for _, reply := range s.pendingRechecks {
			s.readIndex(reply)
		}
		s.pendingRechecks = nil
	}
}

func (s *retentionSettingsChecker) hasPendingWork() bool { return len(s.pendingRechecks) > 0 }

func (s *retentionSettingsChecker) shutdown() {
	failReads(s.pendingRechecks, ErrStopped)
	s.pendingRechecks = nil
}

// SetRetention replaces the retention, compaction and tiering policies of the replica's partition.
type SetRetention struct {
	Retention  partition.Retention
	Compaction compaction.Policy
	Tiering    tiering.Policy
}

var _ Request = (*SetRetention)(nil)

// Fail implements Request. The sender does not wait for a reply.
func (*SetRetention) Fail(error) {}

func (*SetRetention) wakeMode() wakeMode { return staysQuiesced }

func (m *SetRetention) deliver(r *Replica) {
	if r.partition != nil {
		r.cfg.Retention = m.Retention
		r.cfg.Tiering = m.Tiering
		r.partition.compaction.setPolicy(m.Compaction)
	}
}
