package actors

import (
	"slices"

	"github.com/multiraftd/multiraftd/raftcore"
)

// Limits on the most recent log entries that a ReplicaInspection includes.
const (
	inspectEntriesMax = 16
	inspectBytesMax   = 1 << 20
)

// InspectReplica requests a replica's internal state, for debugging. Reply needs capacity 1 and
// receives exactly one value, which is nil if the replica has stopped.
type InspectReplica struct{ Reply chan<- *ReplicaInspection }

var _ Request = (*InspectReplica)(nil)

// Fail implements Request.
func (m *InspectReplica) Fail(error) { m.Reply <- nil }

func (*InspectReplica) wakeMode() wakeMode { return staysQuiesced }

func (m *InspectReplica) deliver(r *Replica) { r.inspect(m) }

// ReplicaInspection is a consistent view of a replica's internal state, taken between two messages.
type ReplicaInspection struct {
	Status        Status
	MailboxLength int // messages in the mailbox
	VotedFor      raftcore.ReplicaID
	Members       []raftcore.Member
	LastEntries   []raftcore.EntrySummary // the last log entries, oldest first

	PendingProposals, PendingLinearizableReads, PendingLongPolls int // numbers of pending requests
	PendingWrites                                                int // writes pending in the LogWriter
	OutgoingSnapshots                                            int
	ReceivingSnapshot                                            bool
	StoreGeneration                                              uint64
}

// inspect responds to an InspectReplica. It reads only the replica's own fields, so it needs no
// lock.
func (r *Replica) inspect(m *InspectReplica) {
	in := &ReplicaInspection{
		Status:                   *r.cfg.Status.Load(),
		MailboxLength:            r.cfg.Status.Waiting(),
		VotedFor:                 raftcore.ReplicaID(r.raftCore.Status().Vote),
		Members:                  r.raftCore.InspectMembers(),
		LastEntries:              r.summarizeLastEntries(),
		PendingProposals:         r.proposer.waiters.len() + len(r.proposer.queuedProposals),
		PendingLinearizableReads: len(r.linearizableReads.pendingReads),
		PendingLongPolls:         len(r.readWaiters.waitingReads) + r.cfg.Status.watches.count(),
		PendingWrites:            r.disk.pendingWrites,
		OutgoingSnapshots:        len(r.outgoingSnapshots.transfers),
		ReceivingSnapshot:        r.snapshotReceiver.incoming != nil,
		StoreGeneration:          r.log.KeyGeneration(),
	}

	for _, round := range r.linearizableReads.readBatches {
		in.PendingLinearizableReads += len(round.replies)
	}
	m.Reply <- in
}

// summarizeLastEntries summarizes the last entries of the log, and stops at the first that is
// unreadable.
func (r *Replica) summarizeLastEntries() (all []raftcore.EntrySummary) {
	last, err := r.log.LastIndex()
	for bytes := 0; err == nil && len(all) < inspectEntriesMax && bytes < inspectBytesMax &&
		last > uint64(r.appliedState.LastTruncated.Index); last-- {
		ents, fault := r.log.Entries(last, last+1, 1)
		if fault != nil || len(ents) == 0 {
			break
		}
		all = append(all, raftcore.SummarizeEntry(ents[0]))
		bytes += all[len(all)-1].Bytes
	}

	slices.Reverse(all)
	return all
}
