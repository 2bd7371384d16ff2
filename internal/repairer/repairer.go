package repairer

import (
	"errors"
	"log/slog"
	"maps"
	"slices"

	"github.com/asynkron/protoactor-go/actor"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/multiraftd/multiraftd/actors"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// Limits of in-place repair.
const (
	repairsInFlightMax = 8  // entries requested and not yet received
	repairRetriesMax   = 32 // retries per tick of entries that no peer has supplied yet
	// corruptEntriesMax limits the entries that a node tracks. A later read or scrub finds the
	// others again.
	corruptEntriesMax = 1 << 16
	// repairStallTimeouts is the number of election timeouts after which a repair is stalled, if
	// all peers have responded throughout and none had the entry.
	repairStallTimeouts = 5
)

// RepairRequest asks the Repairer to repair a corrupt entry. It always responds with a
// RepairStatus.
type RepairRequest struct {
	Entry  store.EntryRef
	Damage *store.DamageError
}

// Config holds the dependencies of a Repairer.
type Config struct {
	Log    actors.Log
	Sender actors.Sender
	// Sources returns the other nodes that can be asked for an entry of a group. Its second result
	// is false if a node that may have the entry is down.
	Sources       func(raftcore.GroupID) (nodes []raftcore.NodeID, all bool)
	ElectionTicks int
	Counters      *actors.Counters
	Logger        *slog.Logger
}

// repairer is the actor that replaces corrupt log entries with intact copies from other nodes, and
// serves such copies to them. It works on the store and not on replicas, so both directions work
// without a leader, and for a replica that cannot run.
//
// Repair takes no part in Raft. The store accepts only the bytes that it had stored before
// (store.Restorer), so a late, duplicate or wrong response changes nothing.
//
// Invariant: each entry in corruptEntries is in exactly one of readyToRequest, inFlight and
// retries.
type repairer struct {
	cfg      Config
	nowTicks int // current time, in ticks

	corruptEntries map[store.EntryRef]bool
	groups         map[raftcore.GroupID]*groupRepair

	readyToRequest []store.EntryRef
	inFlight       []entryRequest
	retries        []entryRequest // in the order of their deadlines
}

// groupRepair is the repair progress of one group that has corrupt entries.
type groupRepair struct {
	corruptFile                  string
	generation                   uint64 // store generation of the most recently tracked entry
	entriesLeft, entriesRepaired int
	// lastProgressTick is the latest tick at which an entry was repaired or a peer failed to
	// respond. The repair counts as stalled repairStallTimeouts after it.
	lastProgressTick int
}

// entryRequest is a request to peers that is in flight, or is waiting to be retried at deadline.
type entryRequest struct {
	store.EntryRef
	awaitedPeers []raftcore.NodeID
	deadlineTick int
}

// Props returns the Props with which the Router spawns the Repairer.
func Props(cfg Config, opts ...actor.PropsOption) *actor.Props {
	return actor.PropsFromProducer(func() actor.Actor {
		return &repairer{cfg: cfg, corruptEntries: map[store.EntryRef]bool{}, groups: map[raftcore.GroupID]*groupRepair{}}
	}, opts...)
}

// Receive implements actor.Actor.
func (r *repairer) Receive(ctx actor.Context) {
	switch m := ctx.Message().(type) {
	case *RepairRequest:
		r.trackCorruptEntries(m)
		r.reportStatus(ctx, m.Entry.Group)
	case *actors.Inbound:
		if m.Done != nil {
			defer m.Done()
		}
		for _, e := range m.Envelopes {
			if e.GetType() == raftv1.MessageType_MESSAGE_TYPE_ENTRY_REQUEST {
				r.serveEntryRequest(m.From, e)
			} else {
				r.handleEntryResponse(ctx, m.From, e)
			}
		}
	case *actors.ClockTick:
		r.tick(ctx)
	default:
		return
	}
	for len(r.readyToRequest) > 0 && len(r.inFlight) < repairsInFlightMax {
		next := r.readyToRequest[0]
		r.readyToRequest = r.readyToRequest[1:]
		r.requestEntry(ctx, next)
	}
}

// trackCorruptEntries queues a corrupt entry for repair, along with the corrupt entries that
// directly follow it, because a lost block usually holds several. A group's first corrupt entry is
// queued even beyond corruptEntriesMax, because its replica may be waiting for the repair.
func (r *repairer) trackCorruptEntries(m *RepairRequest) {
	for ref := m.Entry; !r.corruptEntries[ref]; ref.Index++ {
		g := r.groups[ref.Group]
		if g != nil && len(r.corruptEntries) >= corruptEntriesMax {
			return
		}
		corrupt, err := r.isCorrupt(ref)
		if !corrupt && (err == nil || ref != m.Entry) {
			return
		}
		if g == nil {
			g = &groupRepair{}
			r.groups[ref.Group] = g
		}
		if g.entriesLeft == 0 || g.generation != ref.Generation {
			g.corruptFile, g.generation, g.lastProgressTick = m.Damage.File, ref.Generation, r.nowTicks
			r.cfg.Logger.Error("replica is corrupt; repairing its log entries from other nodes",
				"group", ref.Group, "index", ref.Index, "file", m.Damage.File, "err", m.Damage)
		}
		g.entriesLeft++
		r.corruptEntries[ref] = true
		r.readyToRequest = append(r.readyToRequest, ref)
	}
}

func (r *repairer) isCorrupt(ref store.EntryRef) (corrupt bool, err error) {
	err = r.withStoreView(ref.Group, func(v store.View) (err error) {
		corrupt, err = store.EntryIsCorrupt(v, ref)
		return err
	})
	return corrupt, err
}

// withStoreView calls f with a read view of the store, and logs a failure.
func (r *repairer) withStoreView(g raftcore.GroupID, f func(store.View) error) error {
	v, err := r.cfg.Log.View()
	if err == nil {
		err = errors.Join(f(v), v.Close())
	}
	if err != nil {
		r.cfg.Logger.Warn("cannot read the local store to repair a corrupt Raft log entry", "group", g, "err", err)
	}
	return err
}

// requestEntry asks all sources for an entry, unless it has been truncated or overwritten
// meanwhile.
func (r *repairer) requestEntry(ctx actor.Context, ref store.EntryRef) {
	if corrupt, err := r.isCorrupt(ref); !corrupt && err == nil {
		r.finishEntry(ctx, ref)
		return
	}
	sources, all := r.cfg.Sources(ref.Group)
	if !all {
		r.groups[ref.Group].lastProgressTick = r.nowTicks
	}
	if len(sources) == 0 {
		r.retryLater(ref)
		return
	}
	r.inFlight = append(r.inFlight, entryRequest{ref, sources, r.nowTicks + r.cfg.ElectionTicks})
	for _, n := range sources {
		r.cfg.Sender.Send(n, &raftv1.Envelope{GroupId: uint64(ref.Group), Type: raftv1.MessageType_MESSAGE_TYPE_ENTRY_REQUEST, Index: uint64(ref.Index)})
	}
}

func (r *repairer) retryLater(ref store.EntryRef) {
	r.retries = append(r.retries, entryRequest{EntryRef: ref, deadlineTick: r.nowTicks + r.cfg.ElectionTicks})
}

// serveEntryRequest responds to a peer's request for an entry. Each intact local copy goes in its
// own response, because two may not fit into one envelope. An empty response marks the end.
func (r *repairer) serveEntryRequest(to raftcore.NodeID, req *raftv1.Envelope) {
	respond := func(entries ...*raftv1.LogEntry) {
		r.cfg.Sender.Send(to, &raftv1.Envelope{GroupId: req.GetGroupId(), Type: raftv1.MessageType_MESSAGE_TYPE_ENTRY_RESPONSE, Index: req.GetIndex(), Entries: entries})
	}
	g := raftcore.GroupID(req.GetGroupId())
	_ = r.withStoreView(g, func(v store.View) error { // view logs the error, and the peer retries
		entries, err := store.IntactEntries(v, g, raftcore.Index(req.GetIndex()))
		for _, e := range entries {
			respond(&raftv1.LogEntry{Term: e.GetTerm(), Index: e.GetIndex(), Type: raftv1.EntryType(e.GetType()), Data: e.GetData()})
		}
		return err
	})
	respond()
}

// handleEntryResponse handles a peer's response, and replaces the corrupt entry if the response has
// a valid copy.
func (r *repairer) handleEntryResponse(ctx actor.Context, from raftcore.NodeID, resp *raftv1.Envelope) {
	i := slices.IndexFunc(r.inFlight, func(q entryRequest) bool {
		return uint64(q.Group) == resp.GetGroupId() && uint64(q.Index) == resp.GetIndex()
	})
	if i < 0 {
		return
	}
	q := r.inFlight[i]
	if len(resp.GetEntries()) == 0 {
		r.inFlight[i].awaitedPeers = slices.DeleteFunc(q.awaitedPeers, func(n raftcore.NodeID) bool { return n == from })
		if len(r.inFlight[i].awaitedPeers) == 0 {
			r.inFlight = slices.Delete(r.inFlight, i, i+1)
			r.retryLater(q.EntryRef)
		}
		return
	}
	e := resp.GetEntries()[0]
	restored, err := store.RestoreEntry(r.cfg.Log, q.EntryRef, &raftpb.Entry{Term: new(e.GetTerm()), Type: new(raftpb.EntryType(e.GetType())), Data: e.GetData()})
	if err != nil {
		r.cfg.Logger.Warn("cannot replace a corrupt Raft log entry with the copy from another node", "group", q.Group, "index", q.Index, "err", err)
	}
	if !restored {
		return
	}
	r.cfg.Counters.EntriesRepaired.Add(1)
	r.groups[q.Group].entriesRepaired++
	r.inFlight = slices.Delete(r.inFlight, i, i+1)
	r.finishEntry(ctx, q.EntryRef)
}

// finishEntry stops tracking an entry that is no longer corrupt.
func (r *repairer) finishEntry(ctx actor.Context, ref store.EntryRef) {
	delete(r.corruptEntries, ref)
	g := r.groups[ref.Group]
	g.lastProgressTick = r.nowTicks
	if g.entriesLeft--; g.entriesLeft > 0 {
		return
	}
	delete(r.groups, ref.Group)
	r.cfg.Logger.Info("finished repairing the replica's corrupt log entries", "group", ref.Group, "repaired_entries", g.entriesRepaired)
	r.reportStatus(ctx, ref.Group)
}

func (r *repairer) tick(ctx actor.Context) {
	r.nowTicks++
	for len(r.inFlight) > 0 && r.inFlight[0].deadlineTick <= r.nowTicks {
		r.groups[r.inFlight[0].Group].lastProgressTick = r.nowTicks
		r.retryLater(r.inFlight[0].EntryRef)
		r.inFlight = r.inFlight[1:]
	}
	for n := 0; n < repairRetriesMax && len(r.readyToRequest) < repairRetriesMax && len(r.retries) > 0 && r.retries[0].deadlineTick <= r.nowTicks; n++ {
		r.readyToRequest = append(r.readyToRequest, r.retries[0].EntryRef)
		r.retries = r.retries[1:]
	}
	if r.nowTicks%r.cfg.ElectionTicks == 0 {
		for _, g := range slices.Sorted(maps.Keys(r.groups)) {
			r.reportStatus(ctx, g)
		}
	}
}

func (r *repairer) reportStatus(ctx actor.Context, id raftcore.GroupID) {
	status := &actors.RepairStatus{Group: id}
	if g := r.groups[id]; g != nil {
		status.State, status.File, status.Generation = actors.Repairing, g.corruptFile, g.generation
		if r.nowTicks-g.lastProgressTick >= repairStallTimeouts*r.cfg.ElectionTicks {
			status.State = actors.RepairStalled
		}
	}
	ctx.Send(ctx.Parent(), status)
}
