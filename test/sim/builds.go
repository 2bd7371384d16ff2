package main

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
	oldmetadata "github.com/multiraftd/multiraftd/test/v2/metadata"
	oldpartition "github.com/multiraftd/multiraftd/test/v2/partition"
)

// builds says what the nodes of a world run, and which version their cluster has. While it is upgraded some nodes run the state
// machines of the build before, and each start of a node may bring it the other ones, forward or back. All that is compared in
// other worlds is compared then between old and new. At last nobody goes back any more, and the version rises.
type builds struct {
	w      *world
	rnd    *rand.Rand // nil = all nodes run this build
	first  raftcore.Version
	forth  bool // no node goes back any more
	during bool // that is decided while there are faults
}

// drawBuilds draws from a sequence of its own, as drawParting does. Three of four worlds are clusters that were founded by
// this build, and begin with all that it knows.
func drawBuilds(w *world, seed uint64) builds {
	rnd := rand.New(rand.NewPCG(seed, 9))
	if rnd.IntN(4) > 0 {
		return builds{w: w, first: raftcore.VersionKnown}
	}
	return builds{w: w, rnd: rnd, first: raftcore.Version2, during: rnd.IntN(2) == 0}
}

// format is that of a founder's store.
func (b *builds) format() uint32 {
	if b.first == raftcore.Version2 {
		return store.FormatVersion
	}
	return uint32(b.first)
}

// old draws whether a start of a node is one of the build before.
func (b *builds) old() bool { return b.rnd != nil && !b.forth && b.rnd.IntN(2) == 0 }

// versionKnown is the latest version that a node can register.
func (n *node) versionKnown() uint32 {
	if n.old {
		return uint32(raftcore.Version2)
	}
	return uint32(raftcore.VersionKnown)
}

// upgradeLater ends the upgrade some time in the faults, if it is to end there.
func (b *builds) upgradeLater() {
	if b.rnd != nil && b.during {
		b.w.loop.after(time.Duration(b.rnd.Int64N(int64(b.w.shape.duration))), b.upgrade)
	}
}

// upgrade starts all nodes that run the build before with this one, one after the other, and then lets the version rise.
func (b *builds) upgrade() {
	w := b.w
	b.forth = true
	i := slices.IndexFunc(w.nodes, func(n *node) bool { return n.up && n.old })
	if i < 0 {
		b.raise()
		return
	}
	n := w.nodes[i]
	w.tell("node %d is stopped, to be started with this build", n.id)
	n.crash()
	n.restartLater(electionTimeout / 2)
	w.loop.after(time.Duration(b.rnd.Int64N(int64(electionTimeout))), b.upgrade)
}

// raise asks the node that leads the metadata group to use what all nodes know, as an operator does, until it is so.
func (b *builds) raise() {
	if b.risen() {
		b.w.fire(upgraded, "the cluster has version %d", raftcore.VersionKnown)
		return
	}
	if l := b.w.leaderOf(raftcore.MetadataGroup); l != nil {
		if known, _ := l.core.Table().Meta.KnownByAll(); known == raftcore.VersionKnown {
			l.core.Raise(known)
		}
	}
	b.w.loop.after(electionTimeout/4, b.raise)
}

func (b *builds) risen() bool {
	l := b.w.leaderOf(raftcore.MetadataGroup)
	return l != nil && l.core.Table().Meta.Version() == raftcore.VersionKnown
}

// finalize ends the upgrade, where there is one that has not ended, and wants every cluster to use all that its nodes know.
func (b *builds) finalize() {
	w := b.w
	if w.broken != nil {
		return
	}
	if b.rnd != nil && !b.forth {
		b.upgrade()
	}
	if !w.loop.await(healingMax, func() bool { return b.risen() && w.liveness.idle() && w.liveness.unlike() == "" }) && w.broken == nil {
		w.violate("liveness", "the version has not risen %v after everybody has healed: %s%s", healingMax, w.liveness.pending(), w.liveness.unlike())
	}
}

// openOld opens the state machine of a group as the build before does.
func (n *node) openOld(g raftcore.GroupID, v store.View, prefix []byte) (actors.Machine, error) {
	if g != raftcore.MetadataGroup {
		m, err := oldpartition.Open(v, prefix)
		return oldPartition{m, n}, err
	}
	old, err := oldmetadata.Open(v, prefix)
	if err != nil {
		return nil, err
	}
	m, err := metadata.Open(v, prefix)
	return &oldMetadata{m, old, n}, err
}

// oldPartition is a partition's machine of the build before, in a replica of this one.
type oldPartition struct {
	*oldpartition.Machine
	n *node
}

// Apply is part of actors.Machine.
func (m oldPartition) Apply(at raftcore.Position, e *raftcore.Entry, b *store.Batch) []raftcore.Outcome {
	m.n.watchVersion(at, e)
	return m.Machine.Apply(at, e, b)
}

// watchVersion: nothing of a later version may reach a build that does not know it. That one would not even notice.
func (n *node) watchVersion(at raftcore.Position, e *raftcore.Entry) {
	if e.Version > raftcore.Version2 {
		n.w.violate("an earlier build gets what it can't read", "node %d: entry %d is of version %d", n.id, at.Index, e.Version)
	}
}

// Empty is part of actors.Records.
func (m oldPartition) Empty(last raftcore.Index) (partition.Truncation, bool) {
	t, ok := m.Machine.Empty(last)
	return partition.Truncation{To: t.To, Bytes: t.Bytes, Discard: t.Discard}, ok
}

// oldMetadata is the metadata group's machine of the build before, which decides and stores. The rest of the node reads the
// state of this build's beside it, since types are of one build: so both have to say the same of each command.
type oldMetadata struct {
	*metadata.Machine
	old *oldmetadata.Machine
	n   *node
}

// Apply is part of actors.Machine.
func (m *oldMetadata) Apply(at raftcore.Position, e *raftcore.Entry, b *store.Batch) []raftcore.Outcome {
	m.n.watchVersion(at, e)
	now, before := m.Machine.Apply(at, e, new(store.Batch)), m.old.Apply(at, e, b)
	for i := range before {
		if before[i].Verdict != now[i].Verdict {
			m.n.w.violate("two builds decide otherwise", "node %d, entry %d, command %d: %v, now %v", m.n.id, at.Index, i, before[i], now[i])
		}
	}
	return now
}
