package actors

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store/diskbudget"
)

// applyLoader reads committed entries that are neither applied nor cached, as after a restart.
type applyLoader struct {
	*sharedState
	load          *entryLoad
	previousBytes int
}

// takeEntries returns a prefix of the committed entries [lo, hi). It returns no entries and no error
// while they are being read.
func (a *applyLoader) takeEntries(lo, hi, maxSize uint64) ([]*raftpb.Entry, error) {
	a.dropObsoleteLoad()
	if a.load == nil {
		end := min(raftcore.Index(hi), a.log.FirstCachedIndex())
		window := catchUpWindowID{node: a.cfg.Node, isExpedited: true}
		a.load = a.loadEntries(raftcore.Index(lo), end, window, diskbudget.Urgent, a.previousBytes)
	}

	switch {
	case !a.load.isDone:
		return nil, nil
	case len(a.load.entries) == 0:
		return nil, a.load.err
	}

	a.previousBytes = a.load.entries.Bytes()
	entries := a.load.entries.Take(lo, hi, maxSize)
	a.log.RecordTerms(entries)
	a.load.lo += raftcore.Index(len(entries))
	if len(a.load.entries) == 0 {
		a.shutdown()
	}
	return entries, nil
}

func (a *applyLoader) isLoading() bool { return a.load != nil && !a.load.isDone }

// dropObsoleteLoad drops a load that a snapshot has overtaken.
func (a *applyLoader) dropObsoleteLoad() {
	if a.load != nil && a.load.lo != a.appliedState.AppliedIndex+1 {
		a.shutdown()
	}
}

func (a *applyLoader) advanceTicks(int) { a.dropObsoleteLoad() }

func (a *applyLoader) hasPendingWork() bool { return a.load != nil }

func (a *applyLoader) shutdown() {
	if a.load != nil {
		a.load.release()
		a.load = nil
	}
}
