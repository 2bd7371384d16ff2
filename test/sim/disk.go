package main

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/journal"
)

var (
	errIO   = errors.New("injected: input/output error")
	errDown = errors.New("the node is down")
)

// disk is a node's disk in one life: a store.MemKV with faults. The countdowns are armed by faults.go; 0 is
// not armed.
type disk struct {
	n    *node
	life int

	writesLeft int // the k-th commit fails
	readsLeft  int // the k-th read fails
	crashLeft  int // the k-th commit is cut short by a power loss
	slowness   time.Duration
	stalled    time.Duration    // until when nothing is written
	quiet      time.Duration    // since when it has been sound
	parked     []func()         // the log writer, while the disk is stalled
	writing    writing          // of the log writer
	turns      actor.Dispatcher // for the log writer, once the disk is ready
	found      func(*store.DamageError)
	// waiting is since when a leader here has had entries that the stalled disk does not take.
	waiting map[raftcore.GroupID]time.Duration
}

// fires counts a countdown down and says whether it has run out.
func fires(left *int) bool {
	if *left == 0 {
		return false
	}
	*left--
	return *left == 0
}

// View is part of store.KV.
func (d *disk) View() (store.View, error) {
	if !d.n.alive(d.life) {
		return nil, errDown
	}
	if err := d.read(); err != nil {
		return nil, err
	}
	v, err := d.n.view()
	if err == nil && len(d.n.corrupt.lost) > 0 {
		v = &rottenView{v, d.n}
	}
	if err != nil || d.readsLeft == 0 {
		return v, err
	}
	return &failingView{v, d}, nil
}

func (d *disk) read() error {
	if !fires(&d.readsLeft) {
		return nil
	}
	d.n.doomed = true
	d.n.w.fire(readError, "node %d: a read fails", d.n.id)
	return errIO
}

// failingView counts its reads.
type failingView struct {
	store.View
	d *disk
}

// Get is part of store.View.
func (v *failingView) Get(key []byte) ([]byte, error) {
	if err := v.d.read(); err != nil {
		return nil, err
	}
	return v.View.Get(key)
}

// Scan is part of store.View.
func (v *failingView) Scan(lo, hi []byte, reverse bool, f func(key, value []byte) bool) error {
	if err := v.d.read(); err != nil {
		return err
	}
	return v.View.Scan(lo, hi, reverse, f)
}

// Commit is part of store.KV.
func (d *disk) Commit(b *store.Batch, sync bool) error {
	if !d.n.alive(d.life) {
		return errDown
	}
	d.watchCommit(b, sync)
	d.n.corrupt.watchLastCopy(b)
	d.n.corrupt.renew(b)
	switch {
	case d.n.doomed && d.writesLeft < 0:
		d.n.w.violate("fail-stop", "node %d writes again after a write that failed", d.n.id)
		return errIO
	case fires(&d.writesLeft):
		d.writesLeft = -1
		d.n.doomed = true
		d.n.w.fire(writeError, "node %d: a write fails", d.n.id)
		if d.n.w.chance(500) { // some of it may have reached the disk all the same
			if err := d.n.store(b, false); err != nil {
				return err
			}
		}
		return errIO
	case fires(&d.crashLeft):
		if err := d.n.store(b, false); err != nil {
			return err
		}
		kept, unsynced := d.n.crash()
		d.n.w.fire(crashInCommit, "node %d loses power in a commit, %d of %d unsynced commits stay", d.n.id, kept, unsynced)
		d.n.restartLater(2 * time.Second)
		return errDown
	}
	return d.n.store(b, sync)
}

// Close is part of store.KV.
func (d *disk) Close() error { return nil }

// run lets the log writer run, as late as the disk is slow.
func (d *disk) run(f func()) {
	w := d.n.w
	if d.stalled > w.loop.now {
		d.parked = append(d.parked, f)
		return
	}
	w.loop.after(d.latency(), func() { d.turns.Schedule(f) })
}

// latency is how long the log writer's next run takes. In a crowd each commit counts, those of the run before too.
func (d *disk) latency() time.Duration {
	w := d.n.w
	if w.crowd != nil {
		return w.crowd.commit * time.Duration(max(1, d.writing.count))
	}
	return w.between(0, max(d.slowness, w.shape.disk[int(d.n.id-1)%len(w.shape.disk)]))
}

// stall stops the disk for a while.
func (d *disk) stall(heal time.Duration) {
	d.stalled = d.n.w.loop.now + heal
	d.n.w.loop.after(heal, d.unstall)
}

// unstall lets the disk go on, unless it has been stalled again meanwhile.
func (d *disk) unstall() {
	if d.stalled > d.n.w.loop.now {
		return
	}
	parked := d.parked
	d.parked, d.waiting, d.quiet = nil, nil, d.n.w.loop.now
	for _, f := range parked {
		d.run(f)
	}
}

// sound says that nothing has been wrong with a disk for a while.
func (d *disk) sound() bool {
	return d.slowness == 0 && d.stalled <= d.n.w.loop.now && d.n.w.loop.now-d.quiet >= steady
}

// In half of the worlds the disks of the nodes are journals, as on a real disk. Beside each is the MemKV that other worlds have:
// after every start the two must hold the same.

// drawJournals draws from a sequence of its own, as drawParting does. A cluster that is being upgraded has no journals yet.
func drawJournals(seed uint64, b *builds) bool {
	return b.rnd == nil && rand.New(rand.NewPCG(seed, 15)).IntN(3) > 0
}

// Small ones, so that there are many of them.
const (
	simSegmentBytes = 16 << 10
	simValueBytes   = 32
)

// journaled is a disk with a journal.
type journaled struct {
	w     *world
	rnd   *rand.Rand // of the disk alone
	files *journal.Memory
	index *store.MemKV
	kv    *store.JournaledKV
	// Of the commits that the MemKV may lose: how many writes there were after each, and where it ended.
	writes []uint64
	ends   []journal.Position
	base   uint64 // writes before them
	lost   bool   // the power went since it was opened
}

// openJournal opens the node's journal, as the start of its process does. The first time it gets what the MemKV has.
func (n *node) openJournal() {
	if !n.w.journals {
		return
	}
	j := n.journaled
	if j == nil {
		j = &journaled{w: n.w, rnd: rand.New(rand.NewPCG(n.w.seed, 1000+n.id)), files: journal.NewMemory(), index: store.NewMem()}
		j.open()
		b := new(store.Batch)
		eachRecord(n.w, n.mem.Synced(), func(key, value []byte) { b.Set(bytes.Clone(key), bytes.Clone(value)) })
		j.commit(b, true)
		n.journaled = j
		return
	}
	if !j.lost { // the process ended: what was written is there, but the index had some of it in its memory
		j.index = j.index.Crash(nil)
		j.open()
	}
	j.lost = false
	if !slices.EqualFunc(records(n.w, j.kv), records(n.w, n.mem), bytes.Equal) {
		n.w.violate("journal", "node %d starts with something else than what was committed", n.id)
	}
}

func (j *journaled) open() {
	kv, err := store.OpenJournaled(store.MemIndex{MemKV: j.index}, store.JournalOptions{
		Segments: j.files, SegmentBytes: simSegmentBytes, ValueBytesMin: simValueBytes,
	})
	if err != nil {
		j.w.violate("journal", "a journal does not open: %v", err)
		return
	}
	j.kv = kv
}

func (j *journaled) commit(b *store.Batch, sync bool) {
	err := j.kv.Commit(b, sync)
	j.writes, j.ends = append(j.writes, j.files.Writes()), append(j.ends, j.kv.End())
	if sync {
		j.writes, j.ends, j.base = nil, nil, j.files.Writes()
	}
	if err == nil && j.rnd.IntN(8) == 0 {
		err = j.upkeep()
	}
	if err != nil {
		j.w.violate("journal", "%v", err)
	}
}

// upkeep does what a goroutine does on a real disk.
func (j *journaled) upkeep() error {
	switch j.rnd.IntN(4) {
	case 0:
		return j.kv.Vouch()
	case 1:
		return j.kv.Flush()
	}
	return j.kv.Collect(func(int) bool { return j.rnd.IntN(4) > 0 })
}

// crash loses what was not synced, but for so many commits, and a part of what follows. It returns how many have survived: a segment
// that was full is synced.
func (j *journaled) crash(keep int) (kept int) {
	last := j.base
	if keep > 0 {
		last = j.writes[keep-1]
	}
	torn := false
	j.files = j.files.Crash(func(write uint64, bytes int) int {
		if write <= last {
			return bytes
		}
		if torn {
			return 0
		}
		torn = true
		return j.rnd.IntN(bytes + 1)
	})
	j.index = j.index.Crash(nil)
	j.open()
	at, err := store.IndexedPosition(j.index)
	if err != nil {
		j.w.violate("journal", "%v", err)
	}
	for kept < len(j.ends) && j.ends[kept] <= at {
		kept++
	}
	if kept < keep {
		j.w.violate("journal", "of %d commits %d are left, and %d were written", len(j.ends), kept, keep)
	}
	j.writes, j.ends, j.base, j.lost = nil, nil, j.files.Writes(), true
	return kept
}

// view is that of the node's disk.
func (n *node) view() (store.View, error) {
	if n.journaled != nil {
		return n.journaled.kv.View()
	}
	return n.mem.View()
}

// store commits to the node's disk.
func (n *node) store(b *store.Batch, sync bool) error {
	if n.journaled != nil {
		n.journaled.commit(b, sync)
	}
	return n.mem.Commit(b, sync)
}

// records returns keys and values, in turn.
func records(w *world, kv store.KV) (all [][]byte) {
	v, err := kv.View()
	if err != nil {
		w.violate("journal", "%v", err)
		return nil
	}
	eachRecord(w, v, func(key, value []byte) { all = append(all, bytes.Clone(key), bytes.Clone(value)) })
	return all
}

func eachRecord(w *world, v store.View, f func(key, value []byte)) {
	err := v.Scan(nil, bytes.Repeat([]byte{0xff}, 64), false, func(key, value []byte) bool {
		f(key, value)
		return true
	})
	if err != nil {
		w.violate("journal", "%v", err)
	}
	if err := v.Close(); err != nil {
		w.violate("journal", "%v", err)
	}
}
