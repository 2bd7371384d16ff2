package engine

import (
	"testing"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// adjustableSpace is a disk of 100 GiB.
type adjustableSpace struct {
	free     uint64
	isWanted bool
}

func (s *adjustableSpace) Bytes() (free, total uint64) { return s.free, 100 << 30 }
func (s *adjustableSpace) BytesUntilNextLevel() uint64 { return s.free }
func (s *adjustableSpace) IsWanted() bool              { return s.isWanted }
func (s *adjustableSpace) SetGarbageBytes(uint64)      {}

func TestSpareFilesNeedFormatAndRoom(t *testing.T) {
	for name, tc := range map[string]struct {
		format     raftcore.Version
		later      adjustableSpace
		wantSpares bool
	}{
		"room":               {raftcore.Version11, adjustableSpace{free: 50 << 30}, true},
		"not finalized":      {raftcore.Version10, adjustableSpace{free: 50 << 30}, false},
		"full disk":          {raftcore.Version11, adjustableSpace{free: 100 << 20}, false},
		"a snapshot waiting": {raftcore.Version11, adjustableSpace{free: 50 << 30, isWanted: true}, false},
	} {
		space := &adjustableSpace{free: 50 << 30}
		f := newSealedFixture(t, space)
		b := new(store.Batch)
		store.PutFormatVersion(b, tc.format)
		must(t, f.kv.Commit(b, true))
		must(t, f.seal())

		*space = tc.later
		must(t, f.kv.DeleteDroppedSegments())
		if got := f.kv.journal.SpareBytes(); got > 0 != tc.wantSpares || got > spareFilesMax*(66<<10) {
			t.Errorf("%s: SpareBytes() = %d, want spare files = %t, at most %d",
				name, got, tc.wantSpares, spareFilesMax)
		}
	}
}
