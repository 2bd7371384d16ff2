package main

import (
	"bytes"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/engine"
	"github.com/multiraftd/multiraftd/raftcore/store/journal"
)

var (
	errIO       = errors.New("injected: input/output error")
	errNodeDown = errors.New("the node is down")
)

// disk wraps a node's key-value store and injects I/O faults. Each start of the node creates a new
// disk. Fields such as readsUntilError count down the operations before a fault; 0 means that no
// fault is scheduled.
type disk struct {
	node        *node
	incarnation int

	cache     blockCache
	busyUntil time.Duration // when the disk has served the reads so far

	commitsUntilError  int // countdown to a write error; -1 once that error has been injected
	readsUntilError    int
	commitsUntilCrash  int // the node loses power during the commit that brings this to 0
	slowDiskLatencyMax time.Duration
	stalledUntil       time.Duration
	healthySince       time.Duration
	stalledWrites      []func() // log writer callbacks that wait for the disk stall to end
	logWriter          logWriterState
	dispatcher         actor.Dispatcher // runs the log writer once the disk is ready
	onCorruption       func(*store.CorruptionError)
	// leaderWritesStalledSince holds, for each Raft group that this node leads, the time since
	// which its entries have been waiting for the stalled disk.
	leaderWritesStalledSince map[raftcore.GroupID]time.Duration
}

// countDownToFault decrements *left and reports whether that brought it to zero. A value of 0
// means that no countdown is running, and stays unchanged.
func countDownToFault(left *int) bool {
	if *left == 0 {
		return false
	}
	*left--
	return *left == 0
}

// View implements store.KV.
func (d *disk) View() (store.View, error) {
	if !d.node.stillRunning(d.incarnation) {
		return nil, errNodeDown
	}
	if err := d.maybeFailRead(); err != nil {
		return nil, err
	}

	v, err := d.node.diskView()
	if err == nil && d.node.corruptValues.needsView() {
		v = &corruptView{v, d.node}
	}
	if err != nil || d.readsUntilError == 0 {
		return v, err
	}
	return &readErrorView{v, d}, nil
}

func (d *disk) maybeFailRead() error {
	if !countDownToFault(&d.readsUntilError) {
		return nil
	}
	d.node.hadIOError = true
	d.node.durabilityChecker.copies.AllowLoss() // a replica discards a partial copy that it cannot read
	d.node.sim.recordFault(readError, "node %d: a read fails", d.node.id)
	return errIO
}

// readErrorView is a store view that returns an I/O error when disk.readsUntilError reaches zero.
type readErrorView struct {
	store.View
	disk *disk
}

// Get implements store.View.
func (v *readErrorView) Get(key []byte) ([]byte, error) {
	if err := v.disk.maybeFailRead(); err != nil {
		return nil, err
	}
	return v.View.Get(key)
}

// Scan implements store.View.
func (v *readErrorView) Scan(lo, hi []byte, reverse bool, f func(key, value []byte) bool) error {
	if err := v.disk.maybeFailRead(); err != nil {
		return err
	}
	return v.View.Scan(lo, hi, reverse, f)
}

// Commit implements store.KV.
func (d *disk) Commit(b *store.Batch, sync bool) error {
	if !d.node.stillRunning(d.incarnation) {
		return errNodeDown
	}

	d.cache.addWrites(b)
	d.checkWritesWereBatched(b, sync)
	d.node.corruptValues.checkLastCopyNotDeleted(b)
	d.node.corruptValues.clearOverwrittenCorruption(b)
	switch {
	case d.node.hadIOError && d.commitsUntilError < 0:
		d.node.sim.failf("fail-stop", "node %d writes again after a write that failed", d.node.id)
		return errIO
	case countDownToFault(&d.commitsUntilError):
		d.commitsUntilError = -1
		d.node.hadIOError = true
		d.node.sim.recordFault(writeError, "node %d: a write fails", d.node.id)
		if d.node.sim.randomBoolPerMille(500) { // a failed write may still reach the disk
			if err := d.node.commitToDisk(b, false); err != nil {
				return err
			}
		}
		return errIO
	case countDownToFault(&d.commitsUntilCrash):
		if err := d.node.commitToDisk(b, false); err != nil {
			return err
		}
		kept, unsynced := d.node.crash()
		d.node.sim.recordFault(crashDuringDiskCommit, "node %d loses power in a commit, %d of %d unsynced commits stay",
			d.node.id, kept, unsynced)
		d.node.restartLater(2 * time.Second)
		return errNodeDown
	}

	return d.node.commitToDisk(b, sync)
}

// Close implements store.KV.
func (d *disk) Close() error { return nil }

// scheduleAfterLatency runs f after the disk's latency. If the disk is stalled, f is queued until
// the stall ends.
func (d *disk) scheduleAfterLatency(f func()) {
	sim := d.node.sim
	if d.stalledUntil > sim.eventLoop.now {
		d.stalledWrites = append(d.stalledWrites, f)
		return
	}
	sim.eventLoop.scheduleAfter(d.queueDelay()+d.nextWriteLatency(), func() { d.dispatcher.Schedule(f) })
}

// nextWriteLatency returns the simulated disk delay before the node's log writer runs again. In the
// overload scenario, the delay grows with the number of disk commits in the log writer's previous
// run.
func (d *disk) nextWriteLatency() time.Duration {
	sim := d.node.sim
	if sim.processingCosts != nil {
		return sim.processingCosts.diskTimePerCommit * time.Duration(max(1, d.logWriter.commitCount))
	}
	return sim.randomDuration(0, max(d.slowDiskLatencyMax,
		sim.config.diskLatencyMaxByNode[int(d.node.id-1)%len(sim.config.diskLatencyMaxByNode)]))
}

// stall blocks all writes for the given duration.
func (d *disk) stall(length time.Duration) {
	d.stalledUntil = d.node.sim.eventLoop.now + length
	d.node.sim.eventLoop.scheduleAfter(length, d.endStall)
}

// endStall resumes writes, unless a later stall is still in effect.
func (d *disk) endStall() {
	if d.stalledUntil > d.node.sim.eventLoop.now {
		return
	}

	parked := d.stalledWrites
	d.stalledWrites = nil
	d.leaderWritesStalledSince = nil
	d.healthySince = d.node.sim.eventLoop.now
	for _, f := range parked {
		d.scheduleAfterLatency(f)
	}
}

// healthy reports whether at least faultFreeDurationMin has passed since the disk was last
// slow or stalled.
func (d *disk) healthy() bool {
	return d.slowDiskLatencyMax == 0 && d.stalledUntil <= d.node.sim.eventLoop.now &&
		d.node.sim.eventLoop.now-d.healthySince >= faultFreeDurationMin
}

// In many simulations the nodes store Raft entries in a journal (append-only files), as in
// production. Each node then also writes the same data to a plain in-memory store (store.MemKV).
// Both stores must have the same contents after every restart.

// seedEnablesJournal decides whether the simulated disks store Raft entries in journal files.
func seedEnablesJournal(seed uint64) bool { return rand.New(rand.NewPCG(seed, 15)).IntN(3) > 0 }

// The journal is the set of append-only files that hold Raft entries. These sizes are small, so
// that a simulation creates many segment files and stores even short values in the journal.
const (
	journalSegmentBytes    = 16 << 10
	journaledValueBytesMin = 32
)

// journaledDisk is an in-memory disk that has a journal (append-only files of Raft entries) and a
// key-value store that indexes the journal.
type journaledDisk struct {
	sim        *simulation
	node       *node
	rnd        *rand.Rand // a separate random stream for this disk
	fileSystem *journal.MemFS
	// The writes of sealedFiles are not ordered with those of the journal.
	sealedFiles *journal.MemFS
	indexStore  *store.MemKV
	kv          *engine.JournaledKV
	// fileWriteCountByCommit and journalEndByCommit each have one element per unsynced commit.
	// fileWriteCountByCommit holds the total number of file writes after that commit.
	// journalEndByCommit holds the journal position at which the commit ends.
	fileWriteCountByCommit []uint64
	journalEndByCommit     []journal.Position
	syncedFileWriteCount   uint64                  // file writes before the first unsynced commit
	flippedValues          map[string]flippedValue // by key
	crashed                bool                    // power was lost since the last node start
}

// openJournal opens the node's journal when the node starts. On the first start, it copies the
// contents of memStore into the journal.
func (n *node) openJournal() {
	if !n.sim.useJournal {
		return
	}

	j := n.journaledDisk
	if j == nil {
		j = &journaledDisk{
			sim:           n.sim,
			node:          n,
			rnd:           rand.New(rand.NewPCG(n.sim.seed, 1000+n.id)),
			fileSystem:    journal.NewMemFS(),
			sealedFiles:   journal.NewMemFS(),
			indexStore:    store.NewMem(),
			flippedValues: map[string]flippedValue{},
		}

		j.open()
		b := new(store.Batch)
		forEachKV(n.sim, n.memStore.SyncedView(), func(key, value []byte) {
			b.Set(bytes.Clone(key), bytes.Clone(value))
		})
		j.commit(b, true)
		n.journaledDisk = j
		return
	}

	// Without a power loss, the journal files are intact after the process exits. The key-value
	// store that indexes them still loses its unflushed writes.
	if !j.crashed {
		j.indexStore = j.indexStore.Crash(nil)
		j.open()
	}

	j.crashed = false
	j.trackUndeletedCorruption()
	if !slices.EqualFunc(n.dumpIntact(j.kv), n.dumpIntact(n.memStore), bytes.Equal) {
		n.sim.failf("journal", "node %d starts with something else than what was committed", n.id)
	}
}

func (j *journaledDisk) open() {
	kv, err := engine.OpenJournaled(meteredIndex{engine.MemIndex{MemKV: j.indexStore}, j.node}, engine.JournalOptions{
		SegmentDir: reuseCountingFS{j.fileSystem, j.sim}, SegmentBytes: journalSegmentBytes,
		LargeValueBytesMin: journaledValueBytesMin, HasOtherReplica: func(g raftcore.GroupID) bool { return g%4 != 0 },
		DiskSpace: j.node.diskSpace, SealedDir: j.sealedFiles, SealLimits: simulatedSealLimits,
		RunInBackground: j.scheduleIndexJob,
	})
	if err != nil {
		j.sim.failf("journal", "a journal does not open: %v", err)
		return
	}

	j.kv = kv
	kv.OnCorruption(func(e *store.CorruptionError) {
		if !j.node.corruptValues.byKey[string(e.Key)].isOnDisk && !j.isCorruptOnlyInOldViews(string(e.Key)) {
			j.sim.failf("journal", "node %d reports intact key %x as corrupt: %v", j.node.id, e.Key, e)
		} else if j.node.up && j.node.disk.onCorruption != nil {
			j.node.disk.onCorruption(e)
		}
	})
}

// scheduleIndexJob lets further commits, views and crashes come first.
func (j *journaledDisk) scheduleIndexJob(job func()) {
	kv := j.kv
	j.sim.eventLoop.scheduleAfter(time.Duration(j.rnd.Int64N(int64(offloadedWorkDelayMax))), func() {
		if j.kv == kv {
			job()
		}
	})
}

// reuseCountingFS counts the segments that overwrite a spare file.
type reuseCountingFS struct {
	*journal.MemFS
	sim *simulation
}

func (f reuseCountingFS) Rename(from, to string) error {
	if journal.IsSpareFileName(from) {
		f.sim.recordFault(segmentReused, "")
	}
	return f.MemFS.Rename(from, to)
}

func (j *journaledDisk) commit(b *store.Batch, sync bool) {
	err := j.kv.Commit(b, sync)
	j.fileWriteCountByCommit, j.journalEndByCommit =
		append(j.fileWriteCountByCommit, j.fileSystem.WriteCount()),
		append(j.journalEndByCommit, j.kv.JournalEndPosition())
	if sync {
		j.fileWriteCountByCommit, j.journalEndByCommit, j.syncedFileWriteCount = nil, nil, j.fileSystem.WriteCount()
	}
	if err == nil && !j.sim.schedulesJournalGC && j.rnd.IntN(8) == 0 {
		j.node.runAs(diskReader{}, func() { err = j.runRandomBackgroundTask() })
	}
	if err != nil {
		j.sim.failf("journal", "%v", err)
	}
}

// runRandomBackgroundTask runs one of the journal's background tasks at random: a flush, sealing, a
// garbage collection, or writing down the position up to which the journal is fsynced.
func (j *journaledDisk) runRandomBackgroundTask() error {
	switch j.rnd.IntN(6) {
	case 0:
		return j.kv.WriteSyncMarker()
	case 1:
		return j.kv.Flush()
	case 2, 3:
		return j.seal(1 + j.rnd.IntN(4))
	}
	return j.kv.CollectGarbage(func(int) bool { return j.rnd.IntN(4) > 0 })
}

// crash simulates a power loss. The first keepCommits unsynced commits survive, along with a random
// part of the next write. crash returns the number of commits that survived. That can exceed
// keepCommits, because the journal fsyncs a segment when it is full.
func (j *journaledDisk) crash(keepCommits int) (kept int) {
	last := j.syncedFileWriteCount
	if keepCommits > 0 {
		last = j.fileWriteCountByCommit[keepCommits-1]
	}

	torn := false
	j.fileSystem = j.fileSystem.Crash(func(write uint64, bytes int) int {
		if write <= last {
			return bytes
		}
		if torn {
			return 0
		}
		torn = true
		return j.rnd.IntN(bytes + 1)
	})

	j.sealedFiles = j.sealedFiles.Crash(func(_ uint64, bytes int) int { return j.rnd.IntN(bytes + 1) })
	j.indexStore = j.indexStore.Crash(nil)
	j.open()
	at, err := engine.LoadReplayPosition(j.indexStore)
	if err != nil {
		j.sim.failf("journal", "%v", err)
	}

	for kept < len(j.journalEndByCommit) && j.journalEndByCommit[kept] <= at {
		kept++
	}

	if kept < keepCommits {
		j.sim.failf("journal", "of %d commits %d are left, and %d were written",
			len(j.journalEndByCommit), kept, keepCommits)
	}

	j.fileWriteCountByCommit, j.journalEndByCommit, j.syncedFileWriteCount, j.crashed =
		nil, nil, j.fileSystem.WriteCount(), true
	return kept
}

// diskView returns a read view of the node's disk.
func (n *node) diskView() (store.View, error) {
	if n.journaledDisk != nil {
		return n.journaledDisk.kv.View()
	}
	return n.meteredViewOf(n.memStore)
}

// commitToDisk writes b to the node's memStore, and to its journaledDisk if it has one.
func (n *node) commitToDisk(b *store.Batch, sync bool) error {
	if n.journaledDisk != nil {
		n.journaledDisk.commit(b, sync)
	}
	return n.memStore.Commit(b, sync)
}

// dumpIntact returns the contents of kv as alternating keys and values, without the corrupt ones.
func (n *node) dumpIntact(kv store.KV) (all [][]byte) {
	v, err := kv.View()
	if err != nil {
		n.sim.failf("journal", "%v", err)
		return nil
	}

	var from []byte
	for _, end := range append(slices.Sorted(maps.Keys(n.corruptValues.byKey)), "\xff") {
		err = errors.Join(err, v.Scan(from, []byte(end), false, func(key, value []byte) bool {
			all = append(all, bytes.Clone(key), bytes.Clone(value))
			return true
		}))
		from = []byte(end + "\x00")
	}

	if err := errors.Join(err, v.Close()); err != nil {
		n.sim.failf("journal", "%v", err)
	}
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
