package actors

import "github.com/multiraftd/multiraftd/raftcore"

// Retention settings are stored in the metadata group, and nodes apply a change at different times.
// A leader that has missed an increase would delete, on all replicas, records that a client was
// promised. In each term, a leader therefore confirms its settings before the first truncation that
// deletes records:
//
//  1. A truncation is due, and the leader calls AskSettings.
//  2. The Router asks the metadata leader for its commit index, and waits until this node has
//     applied it.
//  3. The Router sends SettingsConfirmed, and the leader truncates by the settings that it has from
//     then on.
//
// When a topic is altered, its leaders receive RenewSettings and must confirm again. They can reply
// without knowing the new settings, as long as they stop deleting by the old ones. Every leader has
// thus either received RenewSettings, or was elected after the change was committed and confirms
// anyway.

// settingsCheck tracks whether a leader has confirmed that its topic's settings are current.
type settingsCheck struct {
	*sharedState
	reads     *readIndexQueue
	retention *retentionEnforcer

	settingsConfirmed bool   // the settings are confirmed to be up to date
	requestInFlight   bool   // a request is in flight
	requestID         uint64 // number of the latest request; responses to earlier ones are stale
	pendingRenewals   []ReadEndReply
}

// SettingsConfirmed is the response to AskSettings. It confirms that the replica has all metadata
// that was committed before the request.
type SettingsConfirmed struct{ RequestID uint64 }

// RenewSettings makes a leader confirm its topic's settings again before it deletes more records.
// Reply is called once no truncation under the old settings is in flight and a ReadIndex round has
// confirmed leadership.
type RenewSettings struct{ Reply ReadEndReply }

// ReadAppliedIndex asks a leader for its applied index, with a linearizable read. The result covers
// everything that was committed before the request.
type ReadAppliedIndex struct{ Reply AppliedIndexReply }

// AppliedIndexReply receives the result of a ReadAppliedIndex. It must not block.
type AppliedIndexReply interface {
	Confirmed(applied raftcore.Index, err error)
}

// appliedIndexReplyAdapter lets a ReadAppliedIndex wait in a ReadIndex round.
type appliedIndexReplyAdapter struct {
	replica *sharedState
	reply   AppliedIndexReply
}

// ReadEnd implements ReadEndReply.
func (c appliedIndexReplyAdapter) ReadEnd(_, _ raftcore.Offset, _ uint64, err error) {
	c.reply.Confirmed(c.replica.state.Applied, err)
}

// ensureCurrent reports whether the local retention settings are confirmed. If they are not, it
// requests confirmation, unless a request is in flight.
func (s *settingsCheck) ensureCurrent() bool {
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

func (s *settingsCheck) invalidate() { s.settingsConfirmed, s.requestInFlight = false, false }

// onResponse marks the settings as current and makes the waiting retention check run immediately.
func (s *settingsCheck) onResponse(question uint64) {
	if s.requestInFlight && question == s.requestID {
		s.settingsConfirmed, s.requestInFlight, s.retention.ticksToCheck = true, false, 0
	}
}

func (s *settingsCheck) renew(reply ReadEndReply) {
	s.invalidate()
	s.pendingRenewals = append(s.pendingRenewals, reply)
}

// confirmRenewals moves RenewSettings requests to a ReadIndex round once no truncation is in
// flight. The round is needed because a newer leader may exist that did not receive the request.
func (s *settingsCheck) confirmRenewals() {
	if !s.retention.truncationInFlight {
		s.reads.pendingReads = append(s.reads.pendingReads, s.pendingRenewals...)
		s.pendingRenewals = nil
	}
}

// advance does nothing. Renewals wait only for a truncation, which always gets a result.
func (s *settingsCheck) advance(int) {}

func (s *settingsCheck) busy() bool { return len(s.pendingRenewals) > 0 }

func (s *settingsCheck) shutdown() {
	failReads(s.pendingRenewals, ErrStopped)
	s.pendingRenewals = nil
}
