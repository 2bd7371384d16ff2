package engine

import (
	"bytes"
	"encoding/binary"
	"math"
	"slices"

	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/diskbudget"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/layout"
	"github.com/multiraftd/multiraftd/raftcore/store/journal"
	"github.com/multiraftd/multiraftd/raftcore/store/runindex"
	"github.com/multiraftd/multiraftd/raftcore/store/sealer"
)

// sealerStore implements sealer.Store.
type sealerStore struct{ kv *JournaledKV }

func (s sealerStore) ReadIndex(read func(runindex.View) error) error {
	return s.kv.withIndexView(func(v store.View) error { return read(v) })
}

func (s sealerStore) Apply(e sealer.Edit) (changed []int, err error) {
	k := s.kv
	b := new(store.Batch)
	var vacated []runindex.Range

	err = k.checkThenWrite(e.Watched, func() error {
		return s.ReadIndex(func(v runindex.View) (err error) {
			vacated, err = e.Prepare(v, b)
			return err
		})
	}, func(isChanged []bool) error {
		for i := range isChanged {
			if isChanged[i] {
				changed = append(changed, i)
			}
		}
		if len(changed) > 0 || len(b.Ops()) == 0 {
			return nil
		}

		// These keys sort after those of the last commit, so the ledger cannot have passed them.
		for i, r := range vacated {
			key := slices.Concat(pendingDeletionKey(k.journal.EndPosition(), math.MaxInt32), e.ID)
			key = binary.BigEndian.AppendUint32(key, uint32(i))
			b.Set(key, encodePendingDeletion(layout.KeyRange{Lo: r.Lo, Hi: r.Hi}))
		}

		err := k.index.bufferCommit(b)
		k.sealing.editCount.Add(1)
		k.deleteCommitCount.Add(1)
		return err
	})
	return changed, err
}

func (s sealerStore) EntryBlocks(pace sealer.Pace, segment uint32) (blocks []runindex.Range, err error) {
	err = s.kv.pacedJob(pace).eachSummaryPart(segment, func(_ store.View, part []keyBlock) error {
		for _, block := range part {
			if isLogEntryKey([]byte(block)) {
				r := block.keys()
				blocks = append(blocks, runindex.Range{Lo: r.Lo, Hi: r.Hi})
			}
		}
		return nil
	})
	return blocks, err
}

func (s sealerStore) Flush() error { return s.kv.Flush() }

func (sealerStore) RowSeriesOf(entries string) string { return rowSeriesOf(entries) }

func (s sealerStore) ReportIfCorrupt(pace sealer.Pace, key []byte, span journal.ValueSpan) error {
	_, err := s.kv.pacedJob(pace).readIfLive(valueRef{bytes.Clone(key), span})
	return err
}

// pacedJob returns a job that runs its steps through pace.
func (k *JournaledKV) pacedJob(pace sealer.Pace) maintenanceJob {
	return maintenanceJob{kv: k, priority: func() diskbudget.Priority { return diskbudget.Idle }, pace: pace}
}
