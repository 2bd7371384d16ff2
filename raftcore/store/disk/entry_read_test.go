package disk

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/diskbudget"
	"github.com/multiraftd/multiraftd/raftcore/store/engine"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/kvtest"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/layout"
)

// logShape describes Raft logs in a store on the real disk.
type logShape struct {
	groups, entries, entryBytes int
	neighbors                   int // consecutive entries of a log in each commit
	isSealed                    bool
}

func (s logShape) dataOf(g raftcore.GroupID, i raftcore.Index) []byte {
	data := make([]byte, s.entryBytes)
	copy(data, fmt.Sprintf("entry %d of group %d.", i, g))
	return data
}

func (s logShape) valueOf(g raftcore.GroupID, i raftcore.Index) []byte {
	const kind, term = 0, 1
	return append([]byte{layout.ValueEncodingVersion, kind, term}, s.dataOf(g, i)...)
}

// write returns the store, the directory with the entries, and the indexes of each log.
func (s logShape) write(t testing.TB) (kv *engine.JournaledKV, dir string, indexes []raftcore.Index) {
	o := createStoreOnDisk(t, vfs.Default, raftcore.FeatureSealedFiles.Version())
	kv, _, err := openIndexAndJournal(o)
	must(t, err)
	kvtest.CollectThreeTimes(t, kv)

	for i := range s.entries {
		indexes = append(indexes, raftcore.Index(i+1))
	}
	for part := range slices.Chunk(indexes, s.neighbors) {
		var b store.Batch
		for g := range raftcore.GroupID(s.groups) {
			for _, i := range part {
				b.Set(layout.EntryKey(g+1, 1, i), s.valueOf(g+1, i))
			}
		}
		must(t, kv.Commit(&b, false))
	}

	// Reopening ends the segment, so that it can be sealed.
	must(t, kv.Close())
	kv, _, err = openIndexAndJournal(o)
	must(t, err)
	t.Cleanup(func() { must(t, kv.Close()) })
	if !s.isSealed {
		return kv, o.JournalDir, indexes
	}

	for hasWorked := true; hasWorked; {
		kvtest.CollectThreeTimes(t, kv)
		hasWorked, err = kv.Seal(engine.SealOptions{LastSegment: math.MaxUint32})
		must(t, err)
	}
	return kv, filepath.Join(filepath.Dir(o.JournalDir), SealedDirName), indexes
}

// flipBitAfter flips a bit after the only occurrence of text in the files of dir, and returns the
// file's name.
func flipBitAfter(t *testing.T, dir, text string) string {
	files, err := os.ReadDir(dir)
	must(t, err)

	for _, file := range files {
		path := filepath.Join(dir, file.Name())
		data, err := os.ReadFile(path)
		must(t, err)
		if at := bytes.Index(data, []byte(text)); at >= 0 {
			data[at+len(text)] ^= 1
			must(t, os.WriteFile(path, data, 0o600))
			return file.Name()
		}
	}

	t.Fatalf("no file in %s contains %q", dir, text)
	return ""
}

// reusedMemory is a store.Allocator that counts its calls.
type reusedMemory struct {
	buffer []byte
	used   int
	calls  int
}

func (m *reusedMemory) Allocate(bytes, _ int) []byte {
	m.calls++
	m.used += bytes
	return m.buffer[m.used-bytes : m.used]
}

func TestBitFlipAmongNeighbors(t *testing.T) {
	const g, flipped = 2, 50
	for _, shape := range []logShape{
		{groups: 3, entries: 100, entryBytes: 2000, neighbors: 100},
		{groups: 3, entries: 100, entryBytes: 2000, neighbors: 1, isSealed: true},
	} {
		t.Run(fmt.Sprint("sealed=", shape.isSealed), func(t *testing.T) {
			kv, dir, indexes := shape.write(t)
			var reported []*store.CorruptionError
			kv.OnCorruption(func(e *store.CorruptionError) { reported = append(reported, e) })

			readAll := func() (failed []raftcore.Index, requests int) {
				v, err := store.BackgroundView(kv, diskbudget.Consumer)
				must(t, err)
				defer func() { must(t, v.Close()) }()

				memory := &reusedMemory{buffer: make([]byte, 1<<20)}
				r := store.NewEntryReader(v, g, 1, memory)
				for n, i := range indexes {
					_, data, err := r.Read(i, indexes[n+1:]...)
					if errors.Is(err, store.ErrDamaged) && data == nil {
						failed = append(failed, i)
					} else if err != nil || !bytes.Equal(data, shape.dataOf(g, i)) {
						t.Fatalf("Read(%d) = %.30q, %v, want the written data or ErrDamaged", i, data, err)
					}
				}
				return failed, memory.calls
			}

			file := flipBitAfter(t, dir, fmt.Sprintf("entry %d of group %d.", flipped, g))
			if failed, requests := readAll(); !slices.Equal(failed, []raftcore.Index{flipped}) || requests != 1 {
				t.Fatalf("the entries %v failed in %d requests, want entry %d in 1", failed, requests, flipped)
			}

			key := layout.EntryKey(g, 1, flipped)
			if len(reported) != 1 || !bytes.Equal(reported[0].Key, key) || reported[0].File != file {
				t.Fatalf("the store reported %v, want only the key %x in %s", reported, key, file)
			}

			readConsecutive := func() store.ConsecutiveEntries {
				v, err := store.BackgroundView(kv, diskbudget.Consumer)
				must(t, err)
				c, err := store.NewEntryReader(v, g, 1, nil).ReadConsecutive(indexes[0], 1000, 1<<20, nil)
				must(t, errors.Join(err, v.Close()))
				return c
			}
			if c := readConsecutive(); len(c.Entries) != slices.Index(indexes, flipped) ||
				!errors.Is(c.NextErr, store.ErrDamaged) {
				t.Fatalf("ReadConsecutive() = %d entries, %v, want those before %d", len(c.Entries), c.NextErr, flipped)
			}

			if isRestored, err := kv.Restore(key, shape.valueOf(g, flipped)); !isRestored || err != nil {
				t.Fatalf("Restore() = %v, %v, want true", isRestored, err)
			}
			if c := readConsecutive(); len(c.Entries) != len(indexes) || c.NextErr != nil {
				t.Errorf("after the repair, ReadConsecutive() = %d entries, %v, want all", len(c.Entries), c.NextErr)
			}
			if failed, requests := readAll(); len(failed) > 0 || requests != 3 {
				t.Errorf("after the repair, the entries %v failed in %d requests, want none in 3", failed, requests)
			}
		})
	}
}

// BenchmarkReadEntries reads 1 MiB at a time from the page cache, from 12 interleaved logs.
func BenchmarkReadEntries(b *testing.B) {
	const groups, logBytes, readBytes = 12, 4 << 20, 1 << 20
	for _, entryBytes := range []int{1 << 10, 16 << 10, 256 << 10} {
		for _, isSealed := range []bool{false, true} {
			b.Run(fmt.Sprintf("KiB=%d/sealed=%v", entryBytes>>10, isSealed), func(b *testing.B) {
				kv, _, indexes := logShape{groups, logBytes / entryBytes, entryBytes, 1, isSealed}.write(b)
				reads := slices.Collect(slices.Chunk(indexes, readBytes/entryBytes))
				memory := &reusedMemory{buffer: make([]byte, 2*readBytes)}
				b.SetBytes(readBytes)
				b.ReportAllocs()

				for n := 0; b.Loop(); n++ {
					v, err := store.BackgroundView(kv, diskbudget.Consumer)
					must(b, err)

					memory.used = 0
					r := store.NewEntryReader(v, raftcore.GroupID(1+n%groups), 1, memory)
					for rest := reads[n/groups%len(reads)]; len(rest) > 0 && err == nil; rest = rest[1:] {
						_, _, err = r.Read(rest[0], rest[1:]...)
					}
					must(b, errors.Join(err, v.Close()))
				}
			})
		}
	}
}
