package disk

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/engine"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/kvtest"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/layout"
)

// Each case starts with a closed segment, and writes for a minute, which is far less than its usual wait.
func TestSealingStartsEarlyOnIdleDisk(t *testing.T) {
	for _, c := range []struct {
		name             string
		after            time.Duration
		entriesPerSecond int
		wantFiles        int
	}{
		{"idle", 0, 0, 1},
		{"trickle", 0, 4, 1},
		{"busy", 0, 100, 0},
		{"fixed wait", time.Hour, 0, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p, write := openWithClosedSegment(t, c.after)
				ticks := time.NewTicker(time.Second)
				defer ticks.Stop()
				for range 60 {
					write(c.entriesPerSecond)
					<-ticks.C
					synctest.Wait()
				}

				if got := p.SealingStatus(); got.Files != c.wantFiles || got.BacklogBytes != 0 || got.Err != nil {
					t.Errorf("SealingStatus() = %+v, want %d files and no backlog", got, c.wantFiles)
				}

				write(100)
				if got := p.lastSegmentToSeal(); got != 0 {
					t.Errorf("lastSegmentToSeal() just after a large write = %d, want 0", got)
				}
			})
		})
	}
}

// openWithClosedSegment returns a store that runs its maintenance, and a function that appends entries
// of 1 KiB.
func openWithClosedSegment(t *testing.T, after time.Duration) (*journaledPebble, func(entries int)) {
	o := createStoreOnDisk(t, vfs.Default, raftcore.FeatureSealedFiles.Version())
	kv, _, err := openIndexAndJournal(o)
	must(t, err)
	kvtest.CollectThreeTimes(t, kv)

	var last raftcore.Index
	write := func(entries int) {
		var b store.Batch
		for range entries {
			last++
			b.Set(layout.EntryKey(1, 1, last), logShape{entryBytes: 1 << 10}.valueOf(1, last))
		}
		must(t, kv.Commit(&b, false))
	}

	// The first round records where the data of an earlier release ends, which is sealed without a wait.
	_, err = kv.Seal(engine.SealOptions{})
	must(t, err)
	write(200)
	must(t, kv.Close())

	o.Sealing = &SealingOptions{After: after}
	kv, index, err := openIndexAndJournal(o)
	must(t, err)
	p := startMaintenance(kv, index, o)
	t.Cleanup(func() { must(t, p.Close()) })
	return p, write
}
