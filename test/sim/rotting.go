package main

import (
	"bytes"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/router/dispatch"
)

// rotting is how replicas of partitions lose entries that they had on the disk, one of a group at a time. Their disks say so when
// somebody reads them, and by themselves after a while. None of them may ever run again.
type rotting struct {
	rnd    *rand.Rand          // nil = not in this world
	hit    map[replicaKey]bool // who has lost something
	missed map[replicaKey]bool // those of them that their groups may still need, see watchReplaced
	marked map[replicaKey]bool // who has shown that it never runs again
}

// drawRotting draws from a sequence of its own, as drawParting does.
func drawRotting(seed uint64) rotting {
	if rnd := rand.New(rand.NewPCG(seed, 23)); rnd.IntN(4) == 0 {
		return rotting{rnd, map[replicaKey]bool{}, map[replicaKey]bool{}, map[replicaKey]bool{}}
	}
	return rotting{}
}

// rot has one replica lose its entries, now and then while faults are on.
func (w *world) rot() {
	rnd := w.rotting.rnd
	if rnd == nil || !w.faulty {
		return
	}
	w.after(time.Duration(rnd.Int64N(int64(electionTimeout))), w.rot)
	r := w.requests[rnd.IntN(len(w.requests))]
	if r.topic == 0 || r.deleting || r.away {
		return
	}
	g := r.ledgers[rnd.IntN(len(r.ledgers))].group
	l := w.leaderOf(g)
	if g == w.parting.group && w.parting.index > 0 { // its leader is about to go for good
		return
	}
	if l == nil || l.core.Table().Meta.Version() < raftcore.Version4 || w.rotten(g) {
		return
	}
	voters := l.status(g).Voters
	n := w.node(voters[rnd.IntN(len(voters))])
	if len(voters) < 3 || n == nil || !n.up || n.doomed || n.status(g) == nil {
		return
	}
	if !slices.Contains(l.status(g).VoterIDs, n.status(g).Replica) { // the next one there, which is being filled
		return
	}
	if s := n.status(g); n.lose(g) {
		key := replicaKey{g, s.Replica}
		w.rotting.hit[key], w.rotting.missed[key] = true, true
		w.fire(rotted, "node %d loses the entries of group %d, replica %d", n.id, g, s.Replica)
		w.after(time.Duration(rnd.Int64N(int64(2*electionTimeout))), func() { n.scrub(g) })
	}
}

// rotten says that a group may still need a replica that has lost something.
func (w *world) rotten(g raftcore.GroupID) bool {
	for key := range w.rotting.missed { // whether, not which: the order does not matter
		if key.group == g {
			return true
		}
	}
	return false
}

// watchReplaced: a group needs a damaged replica until a majority knows, on its disks, that it is no member any more. Nobody syncs
// a commit index by itself: when all lose power before that, they go by the membership that has it.
func (w *world) watchReplaced(s *actors.Status) {
	if !s.Told || w.members[s.Group] != s {
		return
	}
	maps.DeleteFunc(w.rotting.missed, func(key replicaKey, _ bool) bool { // each by itself: the order does not matter
		return key.group == s.Group && !slices.Contains(slices.Concat(s.VoterIDs, s.OutgoingIDs, s.LearnerIDs), key.replica)
	})
}

// rottenAt says that a replica of a group on a node has ever lost something.
func (w *world) rottenAt(n *node, g raftcore.GroupID) bool {
	for key := range w.rotting.hit { // whether, not which: the order does not matter
		if key.group == g && w.lives[key] == n.id {
			return true
		}
	}
	return false
}

// watchMarked: who has shown that it is damaged and has ended, after its mark was durable, never runs again.
func (w *world) watchMarked(n *node, s *actors.Status) {
	key := replicaKey{s.Group, s.Replica}
	switch {
	case s.Failure != "" && s.Damage != "" && !w.rotting.marked[key]:
		w.rotting.marked[key] = true
		w.wantTombstones(n)
		w.strikeMarked(n)
	case s.Failure == "" && w.rotting.marked[key]:
		w.violate("a damaged replica runs again", "node %d, group %d, replica %d, %v in term %d", n.id, s.Group, s.Replica, s.Role, s.Term)
	}
}

// wantTombstones: builds that know no marks go by the tombstone beside each.
func (w *world) wantTombstones(n *node) {
	v := n.mem.Synced()
	defer v.Close()
	marks, err := store.Marks(v)
	if err != nil {
		w.violate("marks can't be read", "node %d: %v", n.id, err)
	}
	for _, m := range marks {
		if _, err := store.CurrentGeneration(v, m.Group); !errors.Is(err, store.ErrTombstone) {
			w.violate("a damaged replica could run again", "node %d, group %d, replica %d has no tombstone: %v", n.id, m.Group, m.Replica, err)
		}
	}
}

// strikeMarked has some nodes lose power before another replica takes the place of a damaged one.
func (w *world) strikeMarked(n *node) {
	if !w.faulty || w.rotting.rnd.IntN(2) == 0 {
		return
	}
	life := n.life
	w.after(time.Duration(w.rotting.rnd.Int64N(int64(100*time.Millisecond))), func() {
		if n.alive(life) {
			kept, unsynced := n.crash()
			w.fire(crash, "node %d loses power with a damaged replica, %d of %d unsynced commits stay", n.id, kept, unsynced)
			n.restartLater(electionTimeout)
		}
	})
}

// lose loses the entries of a group, and says whether there were any.
func (n *node) lose(g raftcore.GroupID) bool {
	v, err := n.mem.View()
	if err != nil {
		return false
	}
	defer v.Close()
	generation, err := store.CurrentGeneration(v, g)
	if err != nil {
		return false
	}
	prefix := store.MachinePrefix(g, generation)
	prefix[len(prefix)-1] = 'L' // where entries are
	if n.lost == nil {
		n.lost = map[string]bool{}
	}
	before := len(n.lost)
	err = v.Scan(prefix, append(bytes.Clone(prefix), bytes.Repeat([]byte{0xff}, 9)...), false, func(key, _ []byte) bool {
		n.lost[string(key)] = true
		return true
	})
	return err == nil && len(n.lost) > before
}

// scrub has the disk say what is lost of a group, until nothing is.
func (n *node) scrub(g raftcore.GroupID) {
	i := slices.IndexFunc(slices.Sorted(maps.Keys(n.lost)), func(key string) bool { of, _, _ := store.KeyGroup([]byte(key)); return of == g })
	if i < 0 || n.w.broken != nil {
		return
	}
	if n.up && n.disk.found != nil {
		n.disk.found(&store.DamageError{Group: g, File: "disk", Err: errRotten})
	}
	n.w.after(electionTimeout, func() { n.scrub(g) })
}

var errRotten = errors.New("injected: a checksum does not match")

// OnDamage is part of store.Scrubbing.
func (d *disk) OnDamage(f func(*store.DamageError)) { d.found = f }

// renew forgets what was lost where a commit writes or deletes.
func (n *node) renew(b *store.Batch) {
	for _, op := range b.Ops() {
		if len(n.lost) == 0 {
			return
		}
		if op.Kind != store.DeleteRange {
			delete(n.lost, string(op.Key))
			continue
		}
		maps.DeleteFunc(n.lost, func(key string, _ bool) bool { return string(op.Key) <= key && key < string(op.Value) }) // each by itself: the order does not matter
	}
}

// rottenView does not show what is lost.
type rottenView struct {
	store.View
	n *node
}

func (v *rottenView) look(key []byte) error {
	if !v.n.lost[string(key)] {
		return nil
	}
	g, _, _ := store.KeyGroup(key)
	return &store.DamageError{Group: g, File: "disk", Err: errRotten}
}

// Get is part of store.View.
func (v *rottenView) Get(key []byte) ([]byte, error) {
	if err := v.look(key); err != nil {
		return nil, err
	}
	return v.View.Get(key)
}

// Scan is part of store.View.
func (v *rottenView) Scan(lo, hi []byte, reverse bool, f func(key, value []byte) bool) error {
	var damage error
	err := v.View.Scan(lo, hi, reverse, func(key, value []byte) bool {
		damage = v.look(key)
		return damage == nil && f(key, value)
	})
	return errors.Join(damage, err)
}

// heedDamage does what the services do when a read has found damage.
func (w *world) heedDamage(n *node, g raftcore.GroupID, err error) bool {
	if errors.Is(err, store.ErrDamaged) && w.rottenAt(n, g) {
		n.core.Dispatch(dispatch.Routed{Group: g, Msg: &actors.Damaged{Err: err}})
		return true
	}
	return errors.Is(err, store.ErrTombstone) && w.rottenAt(n, g)
}
