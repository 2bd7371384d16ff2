package journaled

import (
	"errors"
	"maps"
	"slices"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// scrubCalls is enough to end the current pass and make a whole one.
const scrubCalls = 5

// corruptSealedFile flips bits, lets maintenance run, and then repairs what the scrub reports.
func (sc *scenario) corruptSealedFile() {
	sc.releaseView()
	sizes, err := sc.sealedFiles.List()
	names := slices.Sorted(maps.Keys(sizes))
	if !sc.check(err) || len(names) == 0 || !sc.check(sc.kv.Flush()) {
		return
	}

	name := names[sc.rnd.IntN(len(names))]
	if sizes[name] == 0 {
		return
	}

	// One bit must never cost a log, but many can hit both copies of a directory.
	first, count := sc.rnd.Int64N(sizes[name]), int64(1+sc.rnd.IntN(2)*400)
	for at := first; at < min(first+count, sizes[name]); at++ {
		sc.check(sc.sealedFiles.FlipBit(name, at, uint8(sc.rnd.IntN(8))))
	}

	var reports []*store.CorruptionError
	sc.kv.OnCorruption(func(e *store.CorruptionError) { reports = append(reports, e) })
	for range sc.rnd.IntN(4) {
		sc.check(errors.Join(sc.seal(), sc.collectGarbage()))
	}
	sc.checkNoWrongValue()

	reports = nil
	for range scrubCalls {
		sc.check(sc.kv.Scrub(1 << 30))
	}

	isReplaced := map[raftcore.GroupID]bool{}
	for _, report := range reports {
		_, isEntry := report.CorruptEntryRef()
		if !isEntry && count == 1 {
			sc.failf("one flipped bit makes a run unreadable: %v", report)
		}

		if !isReplaced[report.Group] {
			sc.repair(report)
			isReplaced[report.Group] = !isEntry
		}
	}

	// This rewrites a file with one corrupt copy, which the next flipped bit could otherwise make two.
	sc.check(errors.Join(sc.collectGarbage(), sc.collectGarbage(), sc.kv.Flush()))

	sc.kv.OnCorruption(func(e *store.CorruptionError) { sc.check(e) })
	sc.compare("after a repair", sc.viewOf(sc.kv), sc.viewOf(sc.model))
}

func (sc *scenario) checkNoWrongValue() {
	v := sc.viewOf(sc.kv)
	for _, p := range sc.dump(sc.viewOf(sc.model), "") {
		if got, err := v.Get([]byte(p.key)); string(got) != p.value && !errors.Is(err, store.ErrDamaged) {
			sc.failf("in a corrupt store, key %x reads as %q, %v, want %q or an error", p.key, got, err, p.value)
		}
	}
	sc.check(v.Close())
}

// repair restores an entry, or deletes a log as the replacement of its replica does.
func (sc *scenario) repair(report *store.CorruptionError) {
	if _, isEntry := report.CorruptEntryRef(); !isEntry {
		if generation, _ := report.KeyGeneration(); generation != 1 {
			sc.failf("the report of a corrupt run names no replica: %v", report)
		}

		sc.counts.ReplacedLogs++
		b := new(store.Batch)
		sc.workload.startOver(b, int(report.Group))
		sc.commit(b, true)
		return
	}

	model := sc.viewOf(sc.model)
	intact, err := model.Get(report.Key)
	if !sc.check(errors.Join(err, model.Close())) {
		return
	}

	sc.counts.RepairedEntries++
	if isRestored, err := sc.kv.Restore(report.Key, intact); sc.check(err) && !isRestored {
		sc.failf("the intact value of key %x is not accepted", report.Key)
	}
}
