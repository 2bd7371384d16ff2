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
//  3. The Router sends Settings, and the leader truncates by the settings that it has from then on.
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

	current   bool   // the settings were confirmed since the last invalidate
	requested bool   // a request is in flight
	requestID uint64 // number of the latest request; responses to earlier ones are stale
	renewals  []ReadEndReply
}

// Settings is the response to AskSettings. It confirms that the replica has all metadata that was
// committed before the request.
type Settings struct{ Question uint64 }

// RenewSettings makes a leader confirm its topic's settings again before it deletes more records.
// Reply is called as for a ReadEnd, once no truncation by the old settings is in flight and
// leadership is confirmed.
type RenewSettings struct{ Reply ReadEndReply }

// Confirm asks a leader for its applied index, with a linearizable read. The result covers
// everything that was committed before the request.
type Confirm struct{ Reply ConfirmReply }

// ConfirmReply receives the result of a Confirm. It must not block.
type ConfirmReply interface {
	Confirmed(applied raftcore.Index, err error)
}

// confirmAdapter lets a Confirm wait in a ReadIndex round.
type confirmAdapter struct {
	m     *sharedState
	reply ConfirmReply
}

// ReadEnd implements ReadEndReply.
func (c confirmAdapter) ReadEnd(_, _ raftcore.Offset, _ uint64, err error) {
	c.reply.Confirmed(c.m.state.Applied, err)
}

// ensureCurrent reports whether the local retention settings are confirmed. If they are not, it
// requests confirmation, unless a request is in flight.
func (s *settingsCheck) ensureCurrent() bool {
	if s.current || s.cfg.AskSettings == nil {
		return true
	}
	if !s.requested {
		s.requested = true
		s.requestID++
		s.cfg.AskSettings(s.requestID)
	}
	return false
}

func (s *settingsCheck) invalidate() { s.current, s.requested = false, false }

// onResponse marks the settings as current and makes the waiting retention check run immediately.
func (s *settingsCheck) onResponse(question uint64) {
	if s.requested && question == s.requestID {
		s.current, s.requested, s.retention.ticksToCheck = true, false, 0
	}
}

func (s *settingsCheck) renew(reply ReadEndReply) {
	s.invalidate()
	s.renewals = append(s.renewals, reply)
}

// confirmRenewals moves RenewSettings requests to a ReadIndex round once no truncation is in
// flight. The round is needed because a newer leader may exist that did not receive the request.
func (s *settingsCheck) confirmRenewals() {
	if !s.retention.truncating {
		s.reads.pending = append(s.reads.pending, s.renewals...)
		s.renewals = nil
	}
}

// advance does nothing. Renewals wait only for a truncation, which always gets a result.
func (s *settingsCheck) advance(int) {}

func (s *settingsCheck) busy() bool { return len(s.renewals) > 0 }

func (s *settingsCheck) shutdown() {
	failReads(s.renewals, ErrStopped)
	s.renewals = nil
}
