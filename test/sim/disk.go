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
	errIO       = errors.New("injected: input/output error")
	errNodeDown = errors.New("the node is down")
)

// disk wraps a node's store from one node start to the next crash, and injects I/O faults. Each
// "until" field counts down the operations before a fault; 0 means that none is scheduled.
type disk struct {
	n           *node
	incarnation int

	commitsUntilError int // -1 once the write error has been injected
	readsUntilError   int
	commitsUntilCrash int // the commit that brings this to 0 loses power
	slowLatencyMax    time.Duration
	stalledUntil      time.Duration
	healthySince      time.Duration
	stalledWrites     []func() // log writer runs that wait for a disk stall to end
	writer            writerState
	dispatcher        actor.Dispatcher // runs the log writer once the disk is ready
	onCorruption      func(*store.DamageError)
	// blockedSince records, per group, since when a local leader has had entries that the stalled
	// disk has not written.
	blockedSince map[raftcore.GroupID]time.Duration
}

// countDown decrements an armed countdown and reports whether it has reached zero.
func countDown(left *int) bool {
	if *left == 0 {
		return false
	}
	*left--
	return *left == 0
}

// View is part of store.KV.
func (d *disk) View() (store.View, error) {
	if !d.n.alive(d.incarnation) {
		return nil, errNodeDown
	}
	if err := d.countRead(); err != nil {
		return nil, err
	}
	v, err := d.n.diskView()
	if err == nil && len(d.n.corruptValues.byKey) > 0 {
		v = &corruptView{v, d.n}
	}
	if err != nil || d.readsUntilError == 0 {
		return v, err
	}
	return &failingView{v, d}, nil
}

func (d *disk) countRead() error {
	if !countDown(&d.readsUntilError) {
		return nil
	}
	d.n.hadIOError = true
	d.n.sim.recordFault(readError, "node %d: a read fails", d.n.id)
	return errIO
}

// failingView fails the read on which the disk's read countdown expires.
type failingView struct {
	store.View
	d *disk
}

// Get is part of store.View.
func (v *failingView) Get(key []byte) ([]byte, error) {
	if err := v.d.countRead(); err != nil {
		return nil, err
	}
	return v.View.Get(key)
}

// Scan is part of store.View.
func (v *failingView) Scan(lo, hi []byte, reverse bool, f func(key, value []byte) bool) error {
	if err := v.d.countRead(); err != nil {
		return err
	}
	return v.View.Scan(lo, hi, reverse, f)
}

// Commit is part of store.KV.
func (d *disk) Commit(b *store.Batch, sync bool) error {
	if !d.n.alive(d.incarnation) {
		return errNodeDown
	}
	d.checkCommit(b, sync)
	d.n.corruptValues.checkLastCopyKept(b)
	d.n.corruptValues.clearOverwritten(b)
	switch {
	case d.n.hadIOError && d.commitsUntilError < 0:
		d.n.sim.failf("fail-stop", "node %d writes again after a write that failed", d.n.id)
		return errIO
	case countDown(&d.commitsUntilError):
		d.commitsUntilError = -1
		d.n.hadIOError = true
		d.n.sim.recordFault(writeError, "node %d: a write fails", d.n.id)
		if d.n.sim.chance(500) { // a failed write may still reach the disk
			if err := d.n.commitToDisk(b, false); err != nil {
				return err
			}
		}
		return errIO
	case countDown(&d.commitsUntilCrash):
		if err := d.n.commitToDisk(b, false); err != nil {
			return err
		}
		kept, unsynced := d.n.crash()
		d.n.sim.recordFault(crashInCommit, "node %d loses power in a commit, %d of %d unsynced commits stay", d.n.id, kept, unsynced)
		d.n.restartLater(2 * time.Second)
		return errNodeDown
	}
	return d.n.commitToDisk(b, sync)
}

// Close is part of store.KV.
func (d *disk) Close() error { return nil }

// scheduleAfterLatency runs f after the disk's latency, or parks it during a stall.
func (d *disk) scheduleAfterLatency(f func()) {
	sim := d.n.sim
	if d.stalledUntil > sim.loop.now {
		d.stalledWrites = append(d.stalledWrites, f)
		return
	}
	sim.loop.after(d.latency(), func() { d.dispatcher.Schedule(f) })
}

// latency returns the duration of the log writer's next run. In the overload scenario it is
// proportional to the number of commits in the previous run.
func (d *disk) latency() time.Duration {
	sim := d.n.sim
	if sim.costs != nil {
		return sim.costs.commit * time.Duration(max(1, d.writer.commitCount))
	}
	return sim.randomDuration(0, max(d.slowLatencyMax, sim.config.commitLatencyMax[int(d.n.id-1)%len(sim.config.commitLatencyMax)]))
}

// stall blocks all writes for the given duration.
func (d *disk) stall(length time.Duration) {
	d.stalledUntil = d.n.sim.loop.now + length
	d.n.sim.loop.after(length, d.unstall)
}

// unstall resumes writes, unless a later stall is still in effect.
func (d *disk) unstall() {
	if d.stalledUntil > d.n.sim.loop.now {
		return
	}
	parked := d.stalledWrites
	d.stalledWrites, d.blockedSince, d.healthySince = nil, nil, d.n.sim.loop.now
	for _, f := range parked {
		d.scheduleAfterLatency(f)
	}
}

// healthy reports whether the disk has been neither slow nor stalled for healthyAfterDuration.
func (d *disk) healthy() bool {
	return d.slowLatencyMax == 0 && d.stalledUntil <= d.n.sim.loop.now && d.n.sim.loop.now-d.healthySince >= healthyAfterDuration
}

// In half of the simulations the nodes' disks use the journal, as in production. Each node also
// keeps a plain MemKV, and both must have the same contents after every start.

// randomUseJournal decides whether the disks use the journal. A cluster that is being upgraded does
// not have one yet.
func randomUseJournal(seed uint64, u *rollingUpgrade) bool {
	return u.rnd == nil && rand.New(rand.NewPCG(seed, 15)).IntN(3) > 0
}

// Journal sizes, kept small so that there are many segments and many journaled values.
const (
	journalSegmentBytes    = 16 << 10
	journaledValueBytesMin = 32
)

// journaledDisk is an in-memory disk with a journal and an index.
type journaledDisk struct {
	sim   *simulation
	rnd   *rand.Rand // used only by this disk
	files *journal.Memory
	index *store.MemKV
	kv    *store.JournaledKV
	// writeCounts and endPositions have one element per unsynced commit: the total number of file
	// writes after the commit, and the journal position at which it ends.
	writeCounts  []uint64
	endPositions []journal.Position
	syncedWrites uint64 // file writes before the first unsynced commit
	crashed      bool   // power was lost since the last node start
}

// openJournal opens the node's journal at process start. The first call fills it from the MemKV.
func (n *node) openJournal() {
	if !n.sim.useJournal {
		return
	}
	j := n.journaled
	if j == nil {
		j = &journaledDisk{sim: n.sim, rnd: rand.New(rand.NewPCG(n.sim.seed, 1000+n.id)), files: journal.NewMemory(), index: store.NewMem()}
		j.open()
		b := new(store.Batch)
		forEachKV(n.sim, n.memStore.Synced(), func(key, value []byte) { b.Set(bytes.Clone(key), bytes.Clone(value)) })
		j.commit(b, true)
		n.journaled = j
		return
	}
	if !j.crashed { // after a process exit the files are intact, but the index's memory is lost
		j.index = j.index.Crash(nil)
		j.open()
	}
	j.crashed = false
	if !slices.EqualFunc(dumpKV(n.sim, j.kv), dumpKV(n.sim, n.memStore), bytes.Equal) {
		n.sim.failf("journal", "node %d starts with something else than what was committed", n.id)
	}
}

func (j *journaledDisk) open() {
	kv, err := store.OpenJournaled(store.MemIndex{MemKV: j.index}, store.JournalOptions{
		Segments: j.files, SegmentBytes: journalSegmentBytes, ValueBytesMin: journaledValueBytesMin,
	})
	if err != nil {
		j.sim.failf("journal", "a journal does not open: %v", err)
		return
	}
	j.kv = kv
}

func (j *journaledDisk) commit(b *store.Batch, sync bool) {
	err := j.kv.Commit(b, sync)
	j.writeCounts, j.endPositions = append(j.writeCounts, j.files.Writes()), append(j.endPositions, j.kv.End())
	if sync {
		j.writeCounts, j.endPositions, j.syncedWrites = nil, nil, j.files.Writes()
	}
	if err == nil && j.rnd.IntN(8) == 0 {
		err = j.runMaintenance()
	}
	if err != nil {
		j.sim.failf("journal", "%v", err)
	}
}

// runMaintenance performs one random step of the journal's background goroutine.
func (j *journaledDisk) runMaintenance() error {
	switch j.rnd.IntN(4) {
	case 0:
		return j.kv.WriteSyncMarker()
	case 1:
		return j.kv.Flush()
	}
	return j.kv.Collect(func(int) bool { return j.rnd.IntN(4) > 0 })
}

// crash simulates a power loss in which the oldest keep unsynced commits survive, along with a
// random part of the next write. It returns the number of surviving commits, which can exceed keep
// because the journal fsyncs a segment when it is full.
func (j *journaledDisk) crash(keep int) (kept int) {
	last := j.syncedWrites
	if keep > 0 {
		last = j.writeCounts[keep-1]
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
		j.sim.failf("journal", "%v", err)
	}
	for kept < len(j.endPositions) && j.endPositions[kept] <= at {
		kept++
	}
	if kept < keep {
		j.sim.failf("journal", "of %d commits %d are left, and %d were written", len(j.endPositions), kept, keep)
	}
	j.writeCounts, j.endPositions, j.syncedWrites, j.crashed = nil, nil, j.files.Writes(), true
	return kept
}

// diskView returns a read view of the node's disk.
func (n *node) diskView() (store.View, error) {
	if n.journaled != nil {
		return n.journaled.kv.View()
	}
	return n.memStore.View()
}

// commitToDisk writes b to the MemKV and, if there is one, to the journal.
func (n *node) commitToDisk(b *store.Batch, sync bool) error {
	if n.journaled != nil {
		n.journaled.commit(b, sync)
	}
	return n.memStore.Commit(b, sync)
}

// dumpKV returns the contents of kv as alternating keys and values.
func dumpKV(sim *simulation, kv store.KV) (all [][]byte) {
	v, err := kv.View()
	if err != nil {
		sim.failf("journal", "%v", err)
		return nil
	}
	forEachKV(sim, v, func(key, value []byte) { all = append(all, bytes.Clone(key), bytes.Clone(value)) })
	return all
}

func forEachKV(sim *simulation, v store.View, f func(key, value []byte)) {
	err := v.Scan(nil, bytes.Repeat([]byte{0xff}, 64), false, func(key, value []byte) bool {
		f(key, value)
		return true
	})
	if err != nil {
		sim.failf("journal", "%v", err)
	}
	if err := v.Close(); err != nil {
		sim.failf("journal", "%v", err)
	}
}
