package engine

import (
	"bytes"
	"sort"

	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/runindex"
)

// keyWatch records which of some key ranges commits change. The ranges ascend, and do not overlap.
type keyWatch struct {
	ranges    []runindex.Range
	isChanged []bool
}

// checkThenWrite lets maintenance write what depends on the index, although it must not read the index
// under writeMu. It checks in two overlapping parts: a view that check takes shows the earlier changes,
// and write, which runs under writeMu, learns which ranges have changed since before that.
//
// The caller must hold rewriteMu.
func (k *JournaledKV) checkThenWrite(
	ranges []runindex.Range, check func() error, write func(isChanged []bool) error,
) error {
	isChanged := make([]bool, len(ranges))
	k.writeMu.Lock()
	k.watch = keyWatch{ranges, isChanged}
	k.writeMu.Unlock()

	err := check()

	k.writeMu.Lock()
	defer k.writeMu.Unlock()

	k.watch = keyWatch{}
	if err != nil {
		return err
	}
	return write(isChanged)
}

func (w *keyWatch) markChanges(b *store.Batch) {
	if len(w.ranges) == 0 {
		return
	}

	for _, op := range b.Ops() {
		reaches := func(key []byte) bool {
			if op.Kind == store.DeleteRange {
				return bytes.Compare(key, op.Value) < 0
			}
			return bytes.Compare(key, op.Key) <= 0
		}

		i := sort.Search(len(w.ranges), func(i int) bool { return bytes.Compare(w.ranges[i].Hi, op.Key) > 0 })
		for ; i < len(w.ranges) && reaches(w.ranges[i].Lo); i++ {
			w.isChanged[i] = true
		}
	}
}
