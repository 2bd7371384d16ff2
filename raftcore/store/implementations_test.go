package store_test

import (
	"github.com/cockroachdb/pebble/v2/vfs"
	"pgregory.net/rapid"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/disk"
	"github.com/multiraftd/multiraftd/raftcore/store/engine"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/storetest"
	"github.com/multiraftd/multiraftd/raftcore/store/journal"
)

func init() {
	store.OtherKVs = map[string]func(rapid.TB) *store.CrashableKV{
		"pebble": func(t rapid.TB) *store.CrashableKV { return newCrashablePebbleKV(t, vfs.NewCrashableMem()) },
		"disk":   func(t rapid.TB) *store.CrashableKV { return newCrashableDiskKV(t, vfs.NewCrashableMem()) },
		"journal": func(t rapid.TB) *store.CrashableKV {
			return newCrashableJournalKV(t, store.NewMem(), journal.NewMemFS())
		},
	}
}

func newCrashablePebbleKV(t rapid.TB, fs *vfs.MemFS) *store.CrashableKV {
	kv, err := disk.OpenPebble(disk.PebbleOptions{Dir: "dir/store", FS: fs})
	if err != nil {
		t.Fatal(err)
	}

	return store.NewCrashableKV(kv, func(t rapid.TB) *store.CrashableKV {
		after := fs.CrashClone(vfs.CrashCloneCfg{})
		must(t, kv.Close())
		return newCrashablePebbleKV(t, after)
	})
}

func newCrashableJournalKV(t rapid.TB, index *store.MemKV, fs *journal.MemFS) *store.CrashableKV {
	// Use large segments. Starting a new segment fsyncs the journal, which would make unsynced
	// commits survive the simulated crash.
	kv, err := engine.OpenJournaled(engine.MemIndex{MemKV: index},
		engine.JournalOptions{SegmentDir: fs, SegmentBytes: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}

	return store.NewCrashableKV(kv, func(t rapid.TB) *store.CrashableKV {
		return newCrashableJournalKV(t, index.Crash(nil), fs.Crash(func(uint64, int) int { return 0 }))
	})
}

var must = storetest.Must

func newCrashableDiskKV(t rapid.TB, fs *vfs.MemFS) *store.CrashableKV {
	kv := reopenDiskKV(t, fs)

	// The store adds its journal with this commit.
	b := new(store.Batch)
	store.PutFormatVersion(b, raftcore.FeatureJournal.Version())
	must(t, kv.Commit(b, true))
	return kv
}

func reopenDiskKV(t rapid.TB, fs *vfs.MemFS) *store.CrashableKV {
	kv, err := disk.Open(disk.PebbleOptions{Dir: "data/store", JournalDir: "data/journal", FS: fs})
	must(t, err)

	return store.NewCrashableKV(kv, func(t rapid.TB) *store.CrashableKV {
		after := fs.CrashClone(vfs.CrashCloneCfg{})
		must(t, kv.Close())
		return reopenDiskKV(t, after)
	})
}
