package journal

import (
	"bytes"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/multiraftd/multiraftd/raftcore/store/diskbudget"
)

// cachingFS has a page cache that holds either everything or nothing.
type cachingFS struct {
	FS
	isCached           bool
	misses, prefetches int
}

type cachingFile struct {
	File
	fs *cachingFS
}

func (fs *cachingFS) Open(name string) (File, error) {
	f, err := fs.FS.Open(name)
	return cachingFile{f, fs}, err
}

func (f cachingFile) ReadCached(b []byte, offset int64) int {
	if n, err := f.ReadAt(b, offset); err == nil && f.fs.isCached {
		return n
	}
	f.fs.misses++
	return 0
}

func (f cachingFile) Prefetch(_, _ int64) error {
	f.fs.prefetches++
	return nil
}

func TestBudgetedReadWaitsOnlyIfUncached(t *testing.T) {
	for _, c := range []struct {
		name               string
		isCached           bool
		values, size, gap  int
		misses, prefetches int
	}{
		{"cached", true, 16, 1000, 16 << 10, 0, 0},
		{"scattered", false, 16, 1000, 16 << 10, 2, 14},
		{"adjacent", false, 16, 1000, 10, 1, 1},
		{"large", false, 1, 1 << 20, 0, 4, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			fs := &cachingFS{FS: NewMemFS(), isCached: c.isCached}
			j, err := Open(Options{FS: fs}, 0, func(*Frame) error { return nil })
			if err != nil {
				t.Fatal(err)
			}

			valueAt := func(i int) []byte { return bytes.Repeat([]byte{byte(i + 1)}, c.size) }
			var spans []ValueSpan
			for i := range c.values {
				written, err := j.Append([]byte("op"), []Value{{Data: valueAt(i)}, {Data: make([]byte, c.gap)}})
				if err != nil {
					t.Fatal(err)
				}
				spans = append(spans, written[0])
			}

			budget := diskbudget.New()
			read := make(chan struct{}, c.values)
			readAll := func() {
				r := j.NewBudgetedReader(budget, diskbudget.Consumer)
				defer r.Close()
				for i, s := range spans {
					got := make([]byte, s.Length)
					err := r.ReadUnverified(got, s, 0, slices.Values(spans[i+1:]))
					if err != nil || !bytes.Equal(got, valueAt(i)) {
						t.Errorf("%s: value %d differs from the written one (error %v)", c.name, i, err)
					}
					read <- struct{}{}
				}
			}

			readDuringStep := 0
			err = budget.Do(diskbudget.Normal, budget.StepLimit(diskbudget.Normal), func() error {
				go readAll()
				synctest.Wait()
				readDuringStep = len(read)
				return nil
			})
			synctest.Wait()

			if err != nil || (readDuringStep > 0) != c.isCached || len(read) != c.values {
				t.Errorf("%s: read %d values while the budget was full and %d in all (error %v), want %d in all",
					c.name, readDuringStep, len(read), err, c.values)
			}
			if fs.misses != c.misses || fs.prefetches != c.prefetches {
				t.Errorf("%s: %d cache misses and %d prefetches, want %d and %d",
					c.name, fs.misses, fs.prefetches, c.misses, c.prefetches)
			}
		})
	}
}
