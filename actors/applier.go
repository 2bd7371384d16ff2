package actors

import (
	"errors"
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// appliedOps is how many keys an entry of one producer sets: its row, the session, the partition's bounds, and the applied state.
const appliedOps = 4

// applier gives committed entries to the state machine, and lets go of the log that is not needed any more.
type applier struct {
	*member
	appends      *appends
	disk         *disk
	readers      *readers
	reads        *reads
	snapshotsOut *snapshotsOut
	traces       *traces

	tail tail
}

// openMachine opens the state machine as the log's state has it.
func (a *applier) openMachine() error {
	a.state = a.log.State().Clone()
	v, err := a.cfg.Log.View()
	if err != nil {
		return err
	}
	a.machine, err = a.cfg.OpenMachine(v, store.MachinePrefix(a.cfg.Group, a.log.Generation()))
	if records, ok := a.machine.(Records); ok && err == nil && records.Discarded() > a.state.Applied {
		err = fmt.Errorf("%w: retention has deleted the Raft log through index %d, but the replica has applied it only through index %d", store.ErrDamaged, records.Discarded(), a.state.Applied)
	}
	if _, ok := a.machine.(*coordinator.Machine); ok {
		a.cfg.Keep = coordinatorKeep
	}
	return errors.Join(err, v.Close())
}

// apply gives committed entries to the machine, answers their requests, and sends what the machine stored
// to the LogWriter as one unsynced batch: the Raft log replays it after a crash. MsgStorageApplyResp is
// stepped when that batch is visible, so that raft's bound on unapplied bytes bounds what waits there.
func (a *applier) apply(m *raftpb.Message) {
	w := a.newWrite()
	w.Batch.Grow(appliedOps)
	began := a.cfg.Counters.now()
	for _, e := range m.GetEntries() {
		a.applyEntry(e, w.Batch, began)
	}
	a.cfg.Counters.since(&a.cfg.Counters.Apply, began)
	a.tail.note(a.cfg.Keep, m.GetEntries())
	a.discard()
	a.log.PutState(w.Batch, a.state)
	_, high := a.machine.Bounds()
	w.Done = &Persisted{Incarnation: a.cfg.Incarnation, Responses: m.GetResponses(), Applied: true, Readable: high}
	a.disk.unwritten++
	a.store(w)
	a.reads.answer()
	if a.cfg.OnApplied != nil {
		a.cfg.OnApplied(a.machine)
	}
}

func (a *applier) applyEntry(e *raftpb.Entry, b *store.Batch, began int64) {
	at := raftcore.Position{Index: raftcore.Index(e.GetIndex()), Term: e.GetTerm()}
	if at.Index != a.state.Applied+1 {
		panic("cannot apply a Raft entry: its index does not follow the last applied index")
	}
	a.state.Hash = raftcore.Chain(a.state.Hash, at, int32(e.GetType()), e.GetData())
	a.state.Applied, a.state.AppliedTerm = at.Index, at.Term
	a.cfg.Counters.Applied.Add(1)
	if a.traces.entries != nil {
		defer endAll(a.traces.apply(at))
	}
	if e.GetType() != raftpb.EntryNormal {
		a.applyConfChange(e)
		return
	}
	if len(e.GetData()) == 0 { // a leader opens its term with it
		return
	}
	entry, err := raftcore.DecodeEntry(e.GetData())
	var newer *raftcore.NewerError
	if errors.As(err, &newer) { // others apply it: this replica must not go on without
		panic(err)
	}
	if err != nil { // every replica refuses it alike: the content is in the log and can't be wished away
		a.cfg.Counters.Undecodable.Add(1)
		return
	}
	outcomes := a.applyAs(&entry, at, b)
	if entry.Origin == a.origin && a.appends.waiters.len() > 0 {
		a.appends.settle(&entry, at, outcomes, began)
	}
}

// applyAs gives an entry to the machine by the rules of the latest version that the group has seen, and takes note of what
// the machine stores for it.
func (a *applier) applyAs(e *raftcore.Entry, at raftcore.Position, b *store.Batch) []raftcore.Outcome {
	if e.Version > a.state.Version {
		a.state.Version, a.state.MachineHash = e.Version, 0
	}
	e.Version = a.state.Version
	before := len(b.Ops())
	outcomes := a.machine.Apply(at, e, b)
	if a.state.Version.Has(raftcore.FeatureVersionedState) {
		a.state.MachineHash = store.ChainOps(a.state.MachineHash, b.Ops()[before:], store.MachinePrefix(a.cfg.Group, a.log.Generation()))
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
	a.traces.changed(cs)
	a.state.FollowedTarget = a.core.FollowedTarget()
	clear(a.speakers)
}

// reload opens the machine anew, from the snapshot that has become durable, before Raft hears of it: from then on
// it hands out the entries that follow.
func (a *applier) reload() {
	if err := a.openMachine(); err != nil {
		panic(fmt.Errorf("cannot load the installed snapshot of Raft group %d: %w", a.cfg.Group, err))
	}
	a.reloading = false
	a.core.SetMembers(a.state.Members)
	a.core.SetFollowedTarget(a.state.FollowedTarget)
	a.membersChanged = true
	clear(a.speakers)
	_, high := a.machine.Bounds()
	a.readers.serve(high)
	a.cfg.Logger.Debug("reloaded the state machine from the installed snapshot", withTrace(a.traces.install, "group", a.cfg.Group, "applied", a.state.Applied, "end", high)...)
	a.traces.install.End()
	a.traces.install = nil
	if a.cfg.OnApplied != nil {
		a.cfg.OnApplied(a.machine)
	}
}
