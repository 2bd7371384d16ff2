package raftcore

import "sync/atomic"

// Reason is the cause for rejecting a peer message. Its String is used as a metric label.
type Reason uint8

// Rejection reasons. A rejected message changes no state.
const (
	reasonNone                   Reason = iota
	ReasonNilMessageOrEntry             // the message or one of its entries is nil
	ReasonInvalidMessageType            // a message type that peers never send
	ReasonWrongRecipient                // addressed to another replica
	ReasonInvalidSenderID               // the sender ID is zero, reserved, or this replica's own
	ReasonWrongSenderNode               // the replica in From is not hosted on the node that sent the message
	ReasonSenderNotMember               // a response from a non-member
	ReasonInvalidTerm                   // the term is 0, too far ahead, or near overflow
	ReasonUnexpectedField               // a field is set that this message type does not use
	ReasonInvalidContext                // the context has the wrong length or content
	ReasonInvalidIndex                  // only one of Index and LogTerm is 0, or Index exceeds indexMax
	ReasonInvalidLogTerm                // the log term is above the message's term
	ReasonInvalidEntryIndex             // entries are not contiguous from Index + 1
	ReasonInvalidEntryTerm              // entry terms are 0, decrease, or exceed the message's term
	ReasonInvalidEntryType              // an unknown entry type or an undecodable membership change
	ReasonEntriesTooLarge               // too many entries, or too many bytes
	ReasonConflictsWithCommitted        // conflicts with locally committed entries
	ReasonTwoLeadersInTerm              // this term already has a different leader
	ReasonSenderNotLeader               // TimeoutNow from a replica that is not the current leader
	ReasonAckBeyondLog                  // a response to entries that this leader never sent
	ReasonUnknownReadIndex              // a heartbeat response to a ReadIndex request that was never sent
	// ReasonLogWritePending means that the message cannot be validated until the replica's pending
	// log changes are stored. The peer retries.
	ReasonLogWritePending
	ReasonInvalidConfState    // the snapshot's membership is invalid
	ReasonInvalidSnapshot     // the snapshot has an invalid index or term, or carries inline data
	ReasonSnapshotNotReceived // the snapshot's data has not been received
	// ReasonSenderIDMismatch means that the leader or candidate ID in an RPC differs from the
	// sender in the RPC's header.
	ReasonSenderIDMismatch
	ReasonReplicaQuarantined // the replica's log lost acknowledged entries, so it rejects every message
	reasonCount
)

var rejectionReasonNames = [reasonCount]string{
	"admitted", "nil", "type", "to", "from", "node", "not_member", "term", "field", "context", "index", "log_term",
	"entry_index", "entry_term", "entry_type", "entries_size", "committed_conflict", "second_leader", "not_leader",
	"beyond_log", "read_round", "unsettled", "conf_state", "snapshot_data", "snapshot_unstaged",
	"leader_id", "quarantine",
}

func (r Reason) String() string { return rejectionReasonNames[r] }

// RejectionError is the error for a message that failed validation. One value per reason is
// preallocated, so that a flood of bad messages causes no allocations.
type RejectionError struct{ Reason Reason }

func (r *RejectionError) Error() string {
	return "raftcore: rejected an invalid Raft message from a peer: " + r.Reason.String()
}

var rejectionErrors = func() (all [reasonCount]*RejectionError) {
	for i := range all {
		all[i] = &RejectionError{Reason(i)}
	}
	return all
}()

func rejectionErrorFor(r Reason) error { return rejectionErrors[r] }

// Counters holds the message validation metrics of all Cores that share it. The zero value is ready
// to use.
type Counters struct {
	Stepped     atomic.Uint64 // peer messages that passed validation
	Quarantines atomic.Uint64 // replicas disabled because their log lost acknowledged entries
	// CommitsLearned counts how often a replica advanced its commit index to the one that a peer
	// sent in a vote request or rejection (see votes.go).
	CommitsLearned   atomic.Uint64
	rejectedByReason [reasonCount]atomic.Uint64
}

// Refused returns the number of messages rejected for reason r.
func (c *Counters) Refused(r Reason) uint64 { return c.rejectedByReason[r].Load() }

// Refuse counts one rejected message with reason r. Core.Step counts its own rejections. Call
// Refuse for a message that is rejected before it reaches a Core, for example by FromEnvelope.
func (c *Counters) Refuse(r Reason) { c.rejectedByReason[r].Add(1) }

// Each calls f once for every counter. The arguments are the metric name, the label name, the label
// value, the help text and the count. The label name and value are empty if the metric has no
// label.
func (c *Counters) Each(f func(name, label, value, help string, v uint64)) {
	f("raft_messages_stepped_total", "", "", "Raft messages from peers that passed validation.", c.Stepped.Load())
	f("raft_quarantines_total", "", "",
		"Replicas quarantined because their log is missing entries that they had acknowledged.", c.Quarantines.Load())
	f("raft_commits_learned_from_votes_total", "", "",
		"Times a replica learned from a vote message, instead of from a leader, "+
			"that a Raft membership change was committed.", c.CommitsLearned.Load())
	for r := reasonNone + 1; r < reasonCount; r++ {
		f("raft_messages_refused_total", "reason", r.String(),
			"Raft messages from peers that failed validation and were dropped.", c.Refused(r))
	}
}
