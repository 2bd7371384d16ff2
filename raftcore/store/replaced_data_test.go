package store

import (
	"testing"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/layout"
)

// The replaced replica has applied entry 20, and has acknowledged the entries up to 30 of term 3.
func TestReplacedDataNeedsNewerCommittedEntry(t *testing.T) {
	for _, c := range []struct {
		name          string
		index         raftcore.Index
		term          uint64
		replacements  raftcore.ReplicaID
		corrupt, want bool
	}{
		{"it has later entries", 25, 3, 1, false, false},
		{"it acknowledged the entry", 30, 3, 1, false, false},
		{"the leader is stale", 40, 2, 1, false, false},
		{"it lacks the entry", 31, 3, 1, false, true},
		{"its tail was never committed", 25, 4, 1, false, true},
		{"an empty replica does not hide it", 30, 3, 2, false, false},
		{"its end is unknown", 31, 3, 1, true, false},
		{"its end is unknown, but it stopped earlier", 31, 3, 2, true, true},
	} {
		kv := NewMem()
		b := new(Batch)
		createLogForSnapshot(t, kv, 30, 20, 12, 64)
		if c.corrupt {
			b.Delete(layout.GenerationDataKey(testGroup, layout.FirstKeyGeneration, layout.KeyKindAppliedState))
		}

		for i := range c.replacements {
			PutReplacementReplica(b, testGroup, 10+i)
		}

		must(t, kv.Commit(b, true))

		b = new(Batch)
		dropped, err := openLog(t, kv, 0).DropReplacedDataBefore(b, raftcore.Position{Index: c.index, Term: c.term})
		must(t, err)
		must(t, kv.Commit(b, true))

		if kept := openLog(t, kv, 0).HasReplacedData(); dropped != c.want || kept == c.want {
			t.Errorf("%s: DropReplacedDataBefore() = %t, data kept: %t, want %t", c.name, dropped, kept, c.want)
		}
	}
}
