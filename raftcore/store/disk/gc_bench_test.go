package disk

import (
	"fmt"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/kvtest"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/layout"
)

// readMeterFS counts the bytes read from the index's files and from the journal's.
type readMeterFS struct {
	vfs.FS
	indexBytes, journalBytes atomic.Int64
}

func (m *readMeterFS) Open(name string, o ...vfs.OpenOption) (vfs.File, error) {
	f, err := m.FS.Open(name, o...)
	return readMeterFile{f, &m.indexBytes}, err
}

func (m *readMeterFS) OpenReadWrite(name string, c vfs.DiskWriteCategory, o ...vfs.OpenOption) (vfs.File, error) {
	f, err := m.FS.OpenReadWrite(name, c, o...)
	return readMeterFile{f, &m.journalBytes}, err
}

type readMeterFile struct {
	vfs.File
	bytes *atomic.Int64
}

func (f readMeterFile) ReadAt(p []byte, at int64) (int, error) {
	n, err := f.File.ReadAt(p, at)
	f.bytes.Add(int64(n))
	return n, err
}

func createStoreOnDisk(b testing.TB, fs vfs.FS, format raftcore.Version) PebbleOptions {
	dir := b.TempDir()
	o := PebbleOptions{Dir: filepath.Join(dir, "store"), JournalDir: filepath.Join(dir, "journal"), FS: fs}
	o.setDefaults()

	index, err := openPebble(o)
	must(b, err)
	kvtest.CommitFormat(b, index, format)
	must(b, index.Flush())
	must(b, index.Close())
	return o
}

// BenchmarkFreeGiB measures the reads that free 1 GiB of 16 KiB entries, which lie between permanent
// ones, after a restart. They include Pebble's compactions. Run it with -benchtime=1x.
func BenchmarkFreeGiB(b *testing.B) {
	for _, format := range []raftcore.Version{kvtest.FormatWithoutLedger, kvtest.FormatWithLedger} {
		for _, millions := range []int{1, 10} {
			b.Run(fmt.Sprintf("format=%d/keys=%dM", format, millions), func(b *testing.B) {
				for range b.N {
					measureFreeingGiB(b, format, millions)
				}
			})
		}
	}
}

func measureFreeingGiB(b *testing.B, format raftcore.Version, oldMillions int) {
	b.StopTimer()
	meter := &readMeterFS{FS: vfs.Default}
	o := createStoreOnDisk(b, meter, format)
	kv, index, err := openIndexAndJournal(o)
	must(b, err)
	reopen := func() {
		kvtest.CollectThreeTimes(b, kv)
		must(b, kv.Close())
		kv, index, err = openIndexAndJournal(o)
		must(b, err)
	}

	kvtest.WriteOldEntries(b, kv, kvtest.SecondKeptGroup, 1000*oldMillions) // between the other two in the index
	reopen()

	value := make([]byte, 16<<10)
	for i := range 1 << 16 {
		batch := new(store.Batch)
		batch.Set(kvtest.EntryKeyOf(kvtest.ExpiringGroup, i), value)
		if i%8 == 0 {
			batch.Set(kvtest.EntryKeyOf(kvtest.KeptGroup, i/8), value)
		}
		must(b, kv.Commit(batch, false))
	}

	reopen()
	meter.indexBytes.Store(0)
	meter.journalBytes.Store(0)
	b.StartTimer()
	freed := kvtest.DeleteAndCollect(b, kv, kvtest.ExpiringGroup)
	lo, hi := layout.GroupDataRange(kvtest.ExpiringGroup)
	must(b, index.compact(b.Context(), layout.KeyRange{Lo: lo, Hi: hi}))
	b.StopTimer()

	must(b, kv.Close())
	b.ReportMetric(float64(freed)/(1<<20), "MiB-freed")
	b.ReportMetric(float64(meter.indexBytes.Load())/(1<<20), "index-MiB-read")
	b.ReportMetric(float64(meter.journalBytes.Load())/(1<<20), "journal-MiB-read")
}

// BenchmarkCommitAndCount measures what space accounting adds to the index's work for a commit of
// eight entries of 1 KiB.
func BenchmarkCommitAndCount(b *testing.B) {
	for _, format := range []raftcore.Version{kvtest.FormatWithoutLedger, kvtest.FormatWithLedger} {
		b.Run(fmt.Sprint("format=", format), func(b *testing.B) {
			kv, _, err := openIndexAndJournal(createStoreOnDisk(b, vfs.Default, format))
			must(b, err)

			value := make([]byte, 1<<10)
			batch := new(store.Batch)
			b.ResetTimer()
			for i := range b.N {
				batch.Reset()
				for g := range 8 {
					batch.Set(kvtest.EntryKeyOf(raftcore.GroupID(i%6*8+g), i/6), value)
				}
				must(b, kv.Commit(batch, false))
			}

			must(b, kv.CollectGarbage(func(int) bool { return true }))
			must(b, kv.Close())
		})
	}
}
