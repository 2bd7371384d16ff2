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
	"github.com/multiraftd/multiraftd/raftcore/store/diskbudget"
)

// Limits on the repair of corrupt log entries.
const (
	// repairsInFlightMax limits the log entries that have been requested from peers and not yet
	// received.
	repairsInFlightMax = 8
	// entryReadsPerStepMax limits the entries that the repairer reads for one purpose before it takes
	// its next message. A peer's frames count against a memory limit while they wait in the mailbox.
	entryReadsPerStepMax = 2
	// retriesPerTickMax limits how many failed requests for log entries are retried in one tick.
	retriesPerTickMax = 32
	// corruptEntriesMax limits how many corrupt entries a node tracks. Entries beyond the limit are
	// detected again by a later read or background checksum scan.
	corruptEntriesMax = 1 << 16
	// repairStallElectionTimeouts is how many election timeouts a repair may go without progress
	// before it counts as stalled. Time counts only while all peers respond and none has an intact
	// copy of the entry.
	repairStallElectionTimeouts = 5
)

// RepairRequest asks the repairer to repair a corrupt log entry. The repairer always responds with
// an actors.RepairStatus.
type RepairRequest struct {
	CorruptEntry store.EntryRef
	Corruption   *store.CorruptionError
}

// The repairer sends these messages to itself, to continue after entryReadsPerStepMax reads.
type (
	continueScan struct {
		request *RepairRequest
		next    store.EntryRef
	}
	continueRequests struct{}
)

// Config holds the dependencies of a Repairer.
type Config struct {
	Log    actors.Log
	Sender actors.Sender
	// NodesWithRaftLog returns the other nodes that may have a Raft group's log entries and are up.
	// allUp is false if a node that may have them is down.
	NodesWithRaftLog     func(raftcore.GroupID) (nodes []raftcore.NodeID, allUp bool)
	ElectionTimeoutTicks int
	Counters             *actors.Counters
	Logger               *slog.Logger
}

// repairer is the actor that replaces corrupt Raft log entries with intact copies from other nodes,
// and serves such copies to other nodes. It accesses the node's key-value store directly, so it
// needs neither a leader nor a running replica.
//
// Repair does not involve Raft. The key-value store accepts a copy only if it matches the bytes
// that were originally stored (see store.ValueRestorer). A late, duplicate or wrong response
// therefore changes nothing.
//
// Invariant: each entry in corruptEntries is in exactly one of entriesToRequest, inFlightRequests
// and pendingRetries.
type repairer struct {
	cfg      Config
	nowTicks int // current time, in ticks

	corruptEntries  map[store.EntryRef]bool
	progressByGroup map[raftcore.GroupID]*groupRepairProgress

	entriesToRequest []store.EntryRef
	inFlightRequests []entryRequest
	pendingRetries   []entryRequest // in the order of their deadlines
}

// groupRepairProgress is the repair progress of one Raft group that has corrupt entries.
type groupRepairProgress struct {
	corruptFile string
	// storageKeyVersion identifies the version of the replica's storage in which the latest corrupt
	// entry was found. The number is part of the replica's storage keys, and changes when the
	// replica installs a snapshot.
	storageKeyVersion                        uint64
	unrepairedEntryCount, repairedEntryCount int
	// stallTimerStartTick starts the timer that detects a stalled repair. The timer expires after
	// repairStallElectionTimeouts election timeouts. It restarts whenever an entry is repaired or a
	// peer fails to respond.
	stallTimerStartTick int
}

// entryRequest tracks a request to peers for an intact copy of a Raft log entry. While the request
// is in flight, deadlineTick is the tick at which it times out. After a failure, deadlineTick is
// the tick of the next attempt.
type entryRequest struct {
	store.EntryRef
	peersYetToRespond []raftcore.NodeID
	deadlineTick      int
}

// Props returns the actor.Props with which a node's Router actor spawns the repairer.
func Props(cfg Config, opts ...actor.PropsOption) *actor.Props {
	return actor.PropsFromProducer(func() actor.Actor {
		return &repairer{
			cfg:             cfg,
			corruptEntries:  map[store.EntryRef]bool{},
			progressByGroup: map[raftcore.GroupID]*groupRepairProgress{},
		}
	}, opts...)
}

// Receive implements actor.Actor.
func (r *repairer) Receive(ctx actor.Context) {
	switch m := ctx.Message().(type) {
	case *RepairRequest:
		r.enqueueCorruptEntries(ctx, m, m.CorruptEntry)
		r.sendRepairStatus(ctx, m.CorruptEntry.Group)
	case continueScan:
		r.enqueueCorruptEntries(ctx, m.request, m.next)
	case continueRequests:
	case *actors.InboundMessages:
		r.handlePeerMessages(ctx, m)
	case *actors.ClockTick:
		r.tick(ctx)
	default:
		return
	}

	for n := 0; len(r.entriesToRequest) > 0 && len(r.inFlightRequests) < repairsInFlightMax; n++ {
		if n == entryReadsPerStepMax {
			ctx.Send(ctx.Self(), continueRequests{})
			return
		}

		next := r.entriesToRequest[0]
		r.entriesToRequest = r.entriesToRequest[1:]
		r.requestEntryFromPeers(ctx, next)
	}
}

func (r *repairer) handlePeerMessages(ctx actor.Context, m *actors.InboundMessages) {
	reads := 0
	for i, e := range m.Envelopes {
		switch {
		case e.GetType() != raftv1.MessageType_MESSAGE_TYPE_ENTRY_REQUEST:
			r.handleEntryResponse(ctx, m.From, e)
		case reads == entryReadsPerStepMax:
			rest := &actors.InboundMessages{From: m.From, Envelopes: m.Envelopes[i:], OnProcessed: m.OnProcessed}
			ctx.Send(ctx.Self(), rest)
			return
		default:
			reads++
			r.sendEntryCopiesToPeer(m.From, e)
		}
	}

	if m.OnProcessed != nil {
		m.OnProcessed()
	}
}

// enqueueCorruptEntries queues a corrupt log entry for repair. It also queues the corrupt entries
// that directly follow, because a corrupt disk block usually holds several.
//
// It stops at corruptEntriesMax entries, but always queues at least one entry per Raft group,
// because the replica may be waiting for the repair.
func (r *repairer) enqueueCorruptEntries(ctx actor.Context, m *RepairRequest, from store.EntryRef) {
	for ref := from; !r.corruptEntries[ref]; ref.Index++ {
		if ref.Index == from.Index+entryReadsPerStepMax {
			ctx.Send(ctx.Self(), continueScan{m, ref})
			return
		}

		g := r.progressByGroup[ref.Group]
		if g != nil && len(r.corruptEntries) >= corruptEntriesMax {
			return
		}

		corrupt, err := r.isCorrupt(ref)
		if !corrupt && (err == nil || ref != m.CorruptEntry) {
			return
		}
		if g == nil {
			g = &groupRepairProgress{}
			r.progressByGroup[ref.Group] = g
		}

		if g.unrepairedEntryCount == 0 || g.storageKeyVersion != ref.KeyGeneration {
			g.corruptFile = m.Corruption.File
			g.storageKeyVersion = ref.KeyGeneration
			g.stallTimerStartTick = r.nowTicks
			r.cfg.Logger.Error("replica is corrupt; repairing its log entries from other nodes",
				"group", ref.Group, "index", ref.Index, "file", m.Corruption.File, "err", m.Corruption)
		}

		g.unrepairedEntryCount++
		r.corruptEntries[ref] = true
		r.entriesToRequest = append(r.entriesToRequest, ref)
	}
}

func (r *repairer) isCorrupt(ref store.EntryRef) (corrupt bool, err error) {
	err = r.withStoreView(ref.Group, func(v store.View) (err error) {
		corrupt, err = store.EntryIsCorrupt(v, ref)
		return err
	})
	return corrupt, err
}

// withStoreView calls f with a point-in-time view of the key-value store. It logs and returns any
// error. The reads are urgent, because a quorum may need the replica that waits for the repair.
func (r *repairer) withStoreView(g raftcore.GroupID, f func(store.View) error) error {
	v, err := store.BackgroundView(r.cfg.Log, diskbudget.Urgent)
	if err == nil {
		err = errors.Join(f(v), v.Close())
	}
	if err != nil {
		r.cfg.Logger.Warn("cannot read the local store to repair a corrupt Raft log entry", "group", g, "err", err)
	}
	return err
}

// requestEntryFromPeers asks the peers for an intact copy of an entry. It skips an entry that has
// been truncated or overwritten since it was queued.
func (r *repairer) requestEntryFromPeers(ctx actor.Context, ref store.EntryRef) {
	if corrupt, err := r.isCorrupt(ref); !corrupt && err == nil {
		r.finishEntryRepair(ctx, ref)
		return
	}

	sources, allUp := r.cfg.NodesWithRaftLog(ref.Group)
	if !allUp {
		r.progressByGroup[ref.Group].stallTimerStartTick = r.nowTicks
	}
	if len(sources) == 0 {
		r.retryLater(ref)
		return
	}

	r.inFlightRequests = append(r.inFlightRequests, entryRequest{ref, sources, r.nowTicks + r.cfg.ElectionTimeoutTicks})
	for _, n := range sources {
		r.cfg.Sender.Send(n, &raftv1.Envelope{
			GroupId: uint64(ref.Group),
			Type:    raftv1.MessageType_MESSAGE_TYPE_ENTRY_REQUEST,
			Index:   uint64(ref.Index),
		})
	}
}

func (r *repairer) retryLater(ref store.EntryRef) {
	r.pendingRetries = append(r.pendingRetries, entryRequest{
		EntryRef:     ref,
		deadlineTick: r.nowTicks + r.cfg.ElectionTimeoutTicks,
	})
}

// sendEntryCopiesToPeer sends intact copies of a Raft log entry to a peer whose own copy is
// corrupt. This node may have written the entry to disk more than once, so there can be several
// copies. Each goes in its own response, because two may not fit in one message. An empty response
// marks the end.
func (r *repairer) sendEntryCopiesToPeer(to raftcore.NodeID, req *raftv1.Envelope) {
	respond := func(entries ...*raftv1.LogEntry) {
		r.cfg.Sender.Send(to, &raftv1.Envelope{
			GroupId: req.GetGroupId(),
			Type:    raftv1.MessageType_MESSAGE_TYPE_ENTRY_RESPONSE,
			Index:   req.GetIndex(),
			Entries: entries,
		})
	}

	g := raftcore.GroupID(req.GetGroupId())
	// Ignore the error: withStoreView logs it, and the peer retries.
	_ = r.withStoreView(g, func(v store.View) error {
		entries, err := store.ReadIntactEntryCopies(v, g, raftcore.Index(req.GetIndex()))
		for _, e := range entries {
			respond(&raftv1.LogEntry{
				Term:  e.GetTerm(),
				Index: e.GetIndex(),
				Type:  raftv1.EntryType(e.GetType()),
				Data:  e.GetData(),
			})
		}
		return err
	})
	respond()
}

// handleEntryResponse handles a peer's response, and replaces the corrupt entry if the response has
// a valid copy.
func (r *repairer) handleEntryResponse(ctx actor.Context, from raftcore.NodeID, resp *raftv1.Envelope) {
	i := slices.IndexFunc(r.inFlightRequests, func(q entryRequest) bool {
		return uint64(q.Group) == resp.GetGroupId() && uint64(q.Index) == resp.GetIndex()
	})
	if i < 0 {
		return
	}

	q := r.inFlightRequests[i]
	if len(resp.GetEntries()) == 0 {
		r.inFlightRequests[i].peersYetToRespond = slices.DeleteFunc(q.peersYetToRespond, func(n raftcore.NodeID) bool {
			return n == from
		})
		if len(r.inFlightRequests[i].peersYetToRespond) == 0 {
			r.inFlightRequests = slices.Delete(r.inFlightRequests, i, i+1)
			r.retryLater(q.EntryRef)
		}
		return
	}

	e := resp.GetEntries()[0]
	restored, err := store.RestoreEntry(r.cfg.Log, q.EntryRef, &raftpb.Entry{
		Term: new(e.GetTerm()),
		Type: new(raftpb.EntryType(e.GetType())),
		Data: e.GetData(),
	})
	if err != nil {
		r.cfg.Logger.Warn("cannot replace a corrupt Raft log entry with the copy from another node",
			"group", q.Group, "index", q.Index, "err", err)
	}
	if !restored {
		return
	}

	r.cfg.Counters.EntriesRepaired.Add(1)
	r.progressByGroup[q.Group].repairedEntryCount++
	r.inFlightRequests = slices.Delete(r.inFlightRequests, i, i+1)
	r.finishEntryRepair(ctx, q.EntryRef)
}

// finishEntryRepair stops tracking an entry that is no longer corrupt.
func (r *repairer) finishEntryRepair(ctx actor.Context, ref store.EntryRef) {
	delete(r.corruptEntries, ref)
	g := r.progressByGroup[ref.Group]
	g.stallTimerStartTick = r.nowTicks
	g.unrepairedEntryCount--
	if g.unrepairedEntryCount > 0 {
		return
	}

	delete(r.progressByGroup, ref.Group)
	r.cfg.Logger.Info("finished repairing the replica's corrupt log entries",
		"group", ref.Group, "repaired_entries", g.repairedEntryCount)
	r.sendRepairStatus(ctx, ref.Group)
}

func (r *repairer) tick(ctx actor.Context) {
	r.nowTicks++
	for len(r.inFlightRequests) > 0 && r.inFlightRequests[0].deadlineTick <= r.nowTicks {
		r.progressByGroup[r.inFlightRequests[0].Group].stallTimerStartTick = r.nowTicks
		r.retryLater(r.inFlightRequests[0].EntryRef)
		r.inFlightRequests = r.inFlightRequests[1:]
	}

	for n := 0; n < retriesPerTickMax && len(r.entriesToRequest) < retriesPerTickMax && len(r.pendingRetries) > 0 &&
		r.pendingRetries[0].deadlineTick <= r.nowTicks; n++ {
		r.entriesToRequest = append(r.entriesToRequest, r.pendingRetries[0].EntryRef)
		r.pendingRetries = r.pendingRetries[1:]
	}

	if r.nowTicks%r.cfg.ElectionTimeoutTicks == 0 {
		for _, g := range slices.Sorted(maps.Keys(r.progressByGroup)) {
			r.sendRepairStatus(ctx, g)
		}
	}
}

func (r *repairer) sendRepairStatus(ctx actor.Context, id raftcore.GroupID) {
	status := &actors.RepairStatus{Group: id}
	if g := r.progressByGroup[id]; g != nil {
		status.State = actors.Repairing
		status.File = g.corruptFile
		status.Generation = g.storageKeyVersion
		if r.nowTicks-g.stallTimerStartTick >= repairStallElectionTimeouts*r.cfg.ElectionTimeoutTicks {
			status.State = actors.RepairStalled
		}
	}
	ctx.Send(ctx.Parent(), status)
}
