package actors

import (
	"errors"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// applier applies committed entries to the state machine and truncates the Raft log.
type applier struct {
	*sharedState
	proposer          *proposer
	disk              *diskWriteTracker
	linearizableReads *readIndexQueue
	outgoingSnapshots *outgoingSnapshots
	membershipChanger *membershipChanger
	traces            *traces

	appliedEntrySizes appliedEntrySizes
	truncationDelay   truncationDelay
	recent            recentPublisher

	isSearchingDeadEntries bool
}

// apply applies committed entries and replies to their proposals. It sends the state machine's
// changes to the LogWriter as one batch. The batch needs no fsync, because the entries are replayed
// from the Raft log after a crash.
//
// Raft receives MsgStorageApplyResp only after the LogWriter has stored the batch. Raft's limit on
// unapplied bytes therefore also limits the LogWriter's queue.
func (a *applier) apply(m *raftpb.Message) {
	w, done := a.newTrackedWrite()
	if a.kind.affectsReaders(m.GetEntries()) {
		done.watches = &a.cfg.Status.watches
		done.watches.beginWrite()
	}

	began := a.cfg.Counters.nowNanos()
	for _, e := range m.GetEntries() {
		a.applyEntry(e, w.Batch, began)
		a.recent.keep(raftcore.Position{Index: raftcore.Index(e.GetIndex()), Term: e.GetTerm()}, e.GetData())
	}
	if hasNewRecords := a.recent.publish(); done.watches != nil {
		done.watches.endApply(hasNewRecords)
	}

	a.cfg.Counters.observeSince(&a.cfg.Counters.Apply, began)
	a.appliedEntrySizes.recordAppliedEntries(a.cfg.LogRetention, m.GetEntries())
	a.truncateLog()
	a.putAppliedState(w.Batch)

	b := a.appliedOffsetBounds()
	done.Responses = m.GetResponses()
	done.IsStateMachineWrite = true
	done.ReadableEndOffset = b.HighWatermark
	done.logStart = b.LogStart
	done.lastStable = b.LastStable
	done.appliedIndex = a.appliedState.AppliedIndex
	w.CompletionMessage = done

	a.disk.pendingWrites++
	a.submitWrite(w)

	// New metadata must be in the Router's mailbox before a linearizable read completes.
	if a.cfg.OnApplied != nil {
		a.cfg.OnApplied(a.stateMachine)
	}
	a.linearizableReads.completeAppliedReads()
}

// putAppliedState adds two things to the batch b: the applied state, and deletes for the Raft
// entries that are no longer needed.
func (a *applier) putAppliedState(b *store.Batch) {
	var entries store.RetainedEntries
	if records := a.compacted; records != nil {
		entries = records.TakeEntriesToRetain()
	}
	a.log.PutAppliedStateKeepingEntries(b, a.appliedState, entries)
}

func (a *applier) applyEntry(e *raftpb.Entry, b *store.Batch, committedAtNanos int64) {
	at := raftcore.Position{Index: raftcore.Index(e.GetIndex()), Term: e.GetTerm()}
	if at.Index != a.appliedState.AppliedIndex+1 {
		panic("cannot apply a Raft entry: its index does not follow the last applied index")
	}

	a.appliedState.AppliedEntriesHash = raftcore.AddEntryToLogHash(a.appliedState.AppliedEntriesHash, at,
		int32(e.GetType()), e.GetData())
	a.appliedState.AppliedIndex = at.Index
	a.appliedState.AppliedTerm = at.Term
	a.cfg.Counters.Applied.Add(1)
	a.truncationDelay.appliedBytes += int64(len(e.GetData()))
	if a.traces.tracedEntries != nil {
		defer endSpans(a.traces.startApplySpans(at))
	}
	if e.GetType() != raftpb.EntryNormal {
		a.applyConfChange(e)
		return
	}
	if len(e.GetData()) == 0 { // the no-op entry that starts a leader's term
		return
	}

	entry, err := raftcore.DecodeEntry(e.GetData())

	// This build is too old to apply the entry. Skipping the entry would make this replica diverge
	// from replicas on newer builds, so stop instead.
	if _, isNewer := errors.AsType[*raftcore.NewerVersionError](err); isNewer {
		panic(err)
	}
	if err != nil { // safe to skip: every replica fails to decode it in the same way
		a.cfg.Counters.Undecodable.Add(1)
		return
	}

	outcomes := a.applyAtClusterVersion(&entry, at, b)
	if entry.Origin == a.proposalOrigin && a.proposer.waiters.len() > 0 {
		a.proposer.completeProposals(&entry, at, outcomes, committedAtNanos)
	}
}

// applyAtClusterVersion applies an entry to the state machine, and adds the resulting writes to the
// state machine's hash.
//
// The state machine's behavior depends on the cluster version. Each entry carries a version, and
// the state machine uses the highest one that it has applied so far.
func (a *applier) applyAtClusterVersion(e *raftcore.Entry, at raftcore.Position, b *store.Batch) []raftcore.Outcome {
	if e.Version > a.appliedState.ClusterVersion {
		a.appliedState.ClusterVersion = e.Version
		a.appliedState.StateMachineHash = 0
	}

	e.Version = a.appliedState.ClusterVersion
	before := len(b.Ops())
	outcomes := a.stateMachine.Apply(at, e, b)
	if a.appliedState.ClusterVersion.Has(raftcore.FeatureStoredClusterVersion) {
		a.appliedState.StateMachineHash = store.ExtendStateMachineHash(a.appliedState.StateMachineHash,
			b.Ops()[before:], a.log.StateMachineKeyPrefix())
	}
	return outcomes
}

func (a *applier) applyConfChange(e *raftpb.Entry) {
	cs, members, err := a.raftCore.ApplyConfChange(e)
	if err != nil {
		a.cfg.Counters.Undecodable.Add(1)
		return
	}

	a.appliedState.ConfState = cs
	a.appliedState.Members = members
	a.membersChanged = true
	a.traces.endConfChangeSpan(cs)
	a.appliedState.LastAssignmentID = a.raftCore.MembershipTargetID()
	clear(a.nonMemberPeers)
}
