package actors

import (
	"errors"
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// storeOpsPerEntry is the number of keys that an entry from one producer sets: its index row, the
// producer session, the partition bounds and the applied state.
const storeOpsPerEntry = 4

// applier applies committed entries to the state machine and truncates the Raft log.
type applier struct {
	*sharedState
	proposer     *proposer
	disk         *diskTracker
	readWaiters  *readWaiters
	reads        *readIndexQueue
	snapshotsOut *snapshotsOut
	traces       *traces

	tail appliedTail
}

// openMachine loads the applied state from the log and opens the state machine.
func (a *applier) openMachine() error {
	a.state = a.log.State().Clone()
	v, err := a.cfg.Log.View()
	if err != nil {
		return err
	}
	a.machine, err = a.cfg.OpenMachine(v, store.MachinePrefix(a.cfg.Group, a.log.Generation()))
	if records, ok := a.machine.(RecordStateMachine); ok && err == nil && records.Discarded() > a.state.Applied {
		err = fmt.Errorf("%w: retention has deleted the Raft log through index %d, but the replica has applied it only through index %d", store.ErrDamaged, records.Discarded(), a.state.Applied)
	}
	if _, ok := a.machine.(*coordinator.Machine); ok {
		a.cfg.Keep = coordinatorLogLimits
	}
	return errors.Join(err, v.Close())
}

// apply applies committed entries, replies to their proposals, and sends the state machine's
// changes to the LogWriter as one batch. The batch needs no fsync, because the entries are replayed
// from the Raft log after a crash.
//
// Raft is notified (MsgStorageApplyResp) only once readers can see the batch. Raft's limit on
// unapplied bytes therefore also bounds the LogWriter's queue.
func (a *applier) apply(m *raftpb.Message) {
	w := a.newWrite()
	w.Batch.Grow(storeOpsPerEntry)
	began := a.cfg.Counters.nowNanos()
	for _, e := range m.GetEntries() {
		a.applyEntry(e, w.Batch, began)
	}
	a.cfg.Counters.observeSince(&a.cfg.Counters.Apply, began)
	a.tail.add(a.cfg.Keep, m.GetEntries())
	a.truncateLog()
	a.log.PutState(w.Batch, a.state)
	_, high := a.machine.Bounds()
	w.Done = &Persisted{Incarnation: a.cfg.Incarnation, Responses: m.GetResponses(), Applied: true, ReadableOffset: high}
	a.disk.pendingWrites++
	a.submitWrite(w)
	a.reads.completeAppliedRounds()
	if a.cfg.OnApplied != nil {
		a.cfg.OnApplied(a.machine)
	}
}

func (a *applier) applyEntry(e *raftpb.Entry, b *store.Batch, began int64) {
	at := raftcore.Position{Index: raftcore.Index(e.GetIndex()), Term: e.GetTerm()}
	if at.Index != a.state.Applied+1 {
		panic("cannot apply a Raft entry: its index does not follow the last applied index")
	}
	a.state.Hash = raftcore.ChainHash(a.state.Hash, at, int32(e.GetType()), e.GetData())
	a.state.Applied, a.state.AppliedTerm = at.Index, at.Term
	a.cfg.Counters.Applied.Add(1)
	if a.traces.entries != nil {
		defer endSpans(a.traces.apply(at))
	}
	if e.GetType() != raftpb.EntryNormal {
		a.applyConfChange(e)
		return
	}
	if len(e.GetData()) == 0 { // the no-op entry that starts a leader's term
		return
	}
	entry, err := raftcore.DecodeEntry(e.GetData())
	var newer *raftcore.NewerVersionError
	// The entry needs a newer build. Skipping it would diverge from replicas that apply it.
	if errors.As(err, &newer) {
		panic(err)
	}
	if err != nil { // the entry is committed, and every replica skips it identically
		a.cfg.Counters.Undecodable.Add(1)
		return
	}
	outcomes := a.applyVersioned(&entry, at, b)
	if entry.Origin == a.proposalOrigin && a.proposer.waiters.len() > 0 {
		a.proposer.completeProposals(&entry, at, outcomes, began)
	}
}

// applyVersioned applies an entry with the semantics of the highest cluster version that the group
// has seen, and adds the resulting writes to the state machine's hash.
func (a *applier) applyVersioned(e *raftcore.Entry, at raftcore.Position, b *store.Batch) []raftcore.Outcome {
	if e.Version > a.state.Version {
		a.state.Version, a.state.MachineHash = e.Version, 0
	}
	e.Version = a.state.Version
	before := len(b.Ops())
	outcomes := a.machine.Apply(at, e, b)
	if a.state.Version.Has(raftcore.FeatureVersionedState) {
		a.state.MachineHash = store.ExtendMachineHash(a.state.MachineHash, b.Ops()[before:], store.MachinePrefix(a.cfg.Group, a.log.Generation()))
	}
	return outcomes
}

func (a *applier) applyConfChange(e *raftpb.Entry) {
	cs, members, err := a.core.ApplyConfChange(e)
	if err != nil {
		a.cfg.Counters.Undecodable.Add(1)
		return
	}
	a.state.ConfState, a.state.Members, a.membersChanged = cs, members, true
	a.traces.endConfChange(cs)
	a.state.FollowedTarget = a.core.AppliedTargetID()
	clear(a.nonMemberPeers)
}

// reload reopens the state machine from a snapshot that has become durable. It must run before Raft
// learns that the snapshot is stored, because Raft then delivers the entries that follow.
func (a *applier) reload() {
	if err := a.openMachine(); err != nil {
		panic(fmt.Errorf("cannot load the installed snapshot of Raft group %d: %w", a.cfg.Group, err))
	}
	a.reloadingSnapshot = false
	a.core.SetMembers(a.state.Members)
	a.core.SetAppliedTargetID(a.state.FollowedTarget)
	a.membersChanged = true
	clear(a.nonMemberPeers)
	_, high := a.machine.Bounds()
	a.readWaiters.setReadable(high)
	a.cfg.Logger.Debug("reloaded the state machine from the installed snapshot", appendTraceID(a.traces.snapshotInstallSpan, "group", a.cfg.Group, "applied", a.state.Applied, "end", high)...)
	a.traces.snapshotInstallSpan.End()
	a.traces.snapshotInstallSpan = nil
	if a.cfg.OnApplied != nil {
		a.cfg.OnApplied(a.machine)
	}
}
