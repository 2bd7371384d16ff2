package journal

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/multiraftd/multiraftd/test/testkit"
)

// simulatePowerLoss simulates a power loss. Any prefix of each unsynced write may survive, so a
// later write can survive while an earlier one does not.
func simulatePowerLoss(m FS, rnd *rand.Rand) *MemFS {
	luck := rnd.IntN(4)
	return m.(*MemFS).Crash(func(_ uint64, bytes int) int {
		if rnd.IntN(4) < luck {
			return bytes
		}
		return rnd.IntN(bytes + 1)
	})
}

func sortedFileNames(m *MemFS) []string { return slices.Sorted(maps.Keys(m.files)) }

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// appendedFrame records one frame that a test has appended.
type appendedFrame struct {
	encodedOps string
	values     []string
	spans      []ValueSpan
	end        Position
}

func (c *appendedFrame) equal(o *appendedFrame) bool {
	return c.encodedOps == o.encodedOps && slices.Equal(c.values, o.values) && slices.Equal(c.spans, o.spans) &&
		c.end == o.end
}

func appendTestFrame(t testing.TB, j *Journal, ops string, values ...string) appendedFrame {
	t.Helper()
	var vs []Value
	for _, v := range values {
		vs = append(vs, Value{Header: []byte(v[:len(v)/3]), Data: []byte(v[len(v)/3:])})
	}
	spans, err := j.Append([]byte(ops), vs)
	must(t, err)
	return appendedFrame{ops, values, slices.Clone(spans), j.EndPosition()}
}

// openAndReplay opens a journal and returns the contents of each replayed frame, including its
// values.
func openAndReplay(o Options, from Position) (j *Journal, replayed []appendedFrame, err error) {
	j, err = Open(o, from, func(f *Frame) error {
		if len(f.EncodedOps) > 0 {
			replayed = append(replayed, appendedFrame{
				encodedOps: string(f.EncodedOps),
				spans:      slices.Clone(f.ValueSpans),
				end:        f.EndPosition,
			})
		}
		return nil
	})
	if err != nil {
		return nil, nil, err
	}

	for i := range replayed {
		for _, s := range replayed[i].spans {
			v, err := j.ReadValueInto(nil, s)
			if err != nil {
				return nil, nil, err
			}
			replayed[i].values = append(replayed[i].values, string(v))
		}
	}

	return j, replayed, nil
}

func appendRandomFrame(t testing.TB, j *Journal, rnd *rand.Rand, n int) appendedFrame {
	var values []string
	for range rnd.IntN(4) {
		values = append(values, string(bytes.Repeat([]byte{byte('a' + n%26)}, rnd.IntN(700))))
	}
	return appendTestFrame(t, j, fmt.Sprintf("commit %d", n), values...)
}

func TestCrashKeepsSyncedPrefix(t *testing.T) {
	for seed := range testkit.ShortOrFull[uint64](100, 500) {
		rnd := rand.New(rand.NewPCG(seed, 1))
		o := Options{FS: NewMemFS(), SegmentBytes: 2 << 10}
		var from Position
		var want []appendedFrame // the commits that the next replay must return

		for range 4 {
			j, replayed, err := openAndReplay(o, from)
			if err != nil {
				t.Fatalf("seed %d: Open() = %v, want success", seed, err)
			}
			if !slices.EqualFunc(replayed, want, func(a, b appendedFrame) bool { return a.equal(&b) }) {
				t.Fatalf("seed %d: Open() replayed %d commits, want the %d stored commits unchanged",
					seed, len(replayed), len(want))
			}

			synced := len(want)
			for range rnd.IntN(30) {
				want = append(want, appendRandomFrame(t, j, rnd, rnd.IntN(1000)))
				switch rnd.IntN(6) {
				case 0:
					must(t, j.Sync())
					synced = len(want)
				case 1:
					must(t, j.Sync())
					must(t, j.WriteSyncMarker())
					synced = len(want)
				}
			}

			if synced > 0 && rnd.IntN(2) == 0 {
				// Sometimes skip the fsynced frames in the next replay. The journal's real user,
				// package store, skips the frames that its on-disk index already covers.
				from = want[synced-1].end
				want = want[synced:]
				synced = 0
			}

			if rnd.IntN(5) == 0 {
				must(t, j.Close())
				synced = len(want)
			}

			o.FS = simulatePowerLoss(o.FS, rnd)
			after, replayed, err := openAndReplay(
				Options{FS: simulatePowerLoss(o.FS, rnd), SegmentBytes: o.SegmentBytes}, from)
			if err != nil {
				t.Fatalf("seed %d: Open() after a crash = %v, want success", seed, err)
			}

			must(t, after.Close())
			if len(replayed) < synced || len(replayed) > len(want) {
				t.Fatalf("seed %d: Open() after a crash replayed %d commits, want %d (synced) to %d (appended)",
					seed, len(replayed), synced, len(want))
			}
			want = want[:len(replayed)]
		}
	}
}

// After one bit of an fsynced journal is flipped, Open must either report corruption or replay all
// data unchanged.
func TestBitFlipIsDetectedOrHarmless(t *testing.T) {
	for seed := range uint64(700) {
		rnd := rand.New(rand.NewPCG(seed, 2))
		m := NewMemFS()
		o := Options{FS: m, SegmentBytes: 2 << 10}
		j, _, err := openAndReplay(o, 0)
		must(t, err)
		var want []appendedFrame
		for n := range 10 {
			want = append(want, appendRandomFrame(t, j, rnd, n))
			must(t, j.Sync())
		}

		must(t, j.WriteSyncMarker())
		all := sortedFileNames(m)
		f := m.files[all[rnd.IntN(len(all))]]
		used := len(bytes.TrimRight(f.data, "\x00"))
		f.data[rnd.IntN(used)] ^= 1 << rnd.IntN(8)
		f.syncedData = bytes.Clone(f.data)

		j, replayed, err := openAndReplay(o, 0)
		if errors.Is(err, ErrDamaged) {
			continue
		}
		if err != nil {
			t.Fatalf("seed %d: Open() after a bit flip = %v, want nil or ErrDamaged", seed, err)
		}

		// Open reported no corruption, so it must have replayed all data unchanged. This happens if
		// the flipped bit was in the final sync marker, which holds no data.
		if !slices.EqualFunc(replayed, want, func(a, b appendedFrame) bool { return a.equal(&b) }) {
			t.Fatalf("seed %d: Open() after a bit flip replayed %d commits, want ErrDamaged or all %d unchanged",
				seed, len(replayed), len(want))
		}
		must(t, j.Close())
	}
}

func TestWriteFailureIsPermanent(t *testing.T) {
	for _, first := range []string{"write", "sync", "rotation"} {
		m := NewMemFS()
		j, _, err := openAndReplay(Options{FS: m, SegmentBytes: 1 << 10}, 0)
		must(t, err)
		size := 1
		if first == "rotation" {
			size = 2 << 10
		}

		appendTestFrame(t, j, string(make([]byte, size)))
		broken := errors.New("broken")
		m.InjectWriteError(broken)
		if first == "sync" {
			err = j.Sync()
		} else {
			_, err = j.Append([]byte("second"), nil)
		}

		if !errors.Is(err, broken) {
			t.Fatalf("%s on a failing disk = %v, want the injected error", first, err)
		}

		m.InjectWriteError(nil)
		// The order of the checks does not matter.
		for what, err := range map[string]error{
			"Sync":            j.Sync(),
			"WriteSyncMarker": j.WriteSyncMarker(),
			"Close":           j.Close(),
		} {
			if !errors.Is(err, broken) {
				t.Fatalf("%s() after a failed %s = %v, want the injected error", what, first, err)
			}
		}
	}
}

func TestPinnedSegmentStaysReadable(t *testing.T) {
	m := NewMemFS()
	j, _, err := openAndReplay(Options{FS: m, SegmentBytes: 100}, 0)
	must(t, err)
	var old []appendedFrame
	for n := range 10 {
		old = append(old, appendTestFrame(t, j, "x", fmt.Sprintf(
			"value %d of a segment of its own, which has to be longer than the limit of a hundred bytes", n)))
	}

	early := j.Pin()
	count := len(m.files)
	j.Drop(1, 2)
	late := j.Pin()
	j.Drop(3)
	j.Unpin(late)
	must(t, j.DeleteDropped())

	if _, err := j.ReadValueInto(nil, old[2].spans[0]); err != nil || len(m.files) != count ||
		len(j.Segments()) != count-3 {
		t.Fatalf("reading a dropped but pinned segment = %v with %d files and %d segments, want nil with %d and %d",
			err, len(m.files), len(j.Segments()), count, count-3)
	}

	j.Unpin(early)
	must(t, j.DeleteDropped())
	if _, err := j.ReadValueInto(nil, old[2].spans[0]); !errors.Is(err, ErrDamaged) || len(m.files) != count-3 {
		t.Fatalf("reading a deleted segment = %v with %d files, want ErrDamaged with %d", err, len(m.files), count-3)
	}

	must(t, j.Close())
	j, replayed, err := openAndReplay(Options{FS: m}, old[5].end)
	must(t, err)
	if len(replayed) != 4 {
		t.Fatalf("Open() replayed %d commits, want 4", len(replayed))
	}
	must(t, j.Close())
}

func TestOpenFilesAreLimited(t *testing.T) {
	j, _, err := openAndReplay(Options{FS: NewMemFS(), SegmentBytes: 10}, 0)
	must(t, err)
	var all []appendedFrame
	for range 3 * openFilesMax {
		all = append(all, appendTestFrame(t, j, "x", "value"))
	}

	for _, c := range all {
		v, err := j.ReadValueInto([]byte("a "), c.spans[0])
		if err != nil || string(v) != "a value" || j.openSegments.Len() > openFilesMax {
			t.Fatalf("ReadValueInto() = %q, %v with %d open files, want \"a value\" with at most %d",
				v, err, j.openSegments.Len(), openFilesMax)
		}
	}

	must(t, j.Close())
	if j.openSegments.Len() != 0 {
		t.Fatalf("%d files are open after Close(), want 0", j.openSegments.Len())
	}
}

func TestOpenRejectsInvalidDirectory(t *testing.T) {
	m := NewMemFS()
	_, err := m.Open("letter.txt")
	must(t, err)
	if _, _, err := openAndReplay(Options{FS: m}, 0); !errors.Is(err, ErrForeignDirectory) {
		t.Fatalf("Open(directory with an unrelated file) = %v, want ErrForeignDirectory", err)
	}

	m = NewMemFS()
	if _, _, err := openAndReplay(Options{FS: m}, PositionAt(3, 7)); !errors.Is(err, ErrDamaged) {
		t.Fatalf("Open(position in a missing segment) = %v, want ErrDamaged", err)
	}
}

// FuzzReplay checks that opening an arbitrary segment succeeds or returns ErrDamaged.
func FuzzReplay(f *testing.F) {
	m := NewMemFS()
	j, _, err := openAndReplay(Options{FS: m}, 0)
	must(f, err)
	appendTestFrame(f, j, "first", "a value", "")
	appendTestFrame(f, j, "second")
	f.Add(bytes.Clone(bytes.TrimRight(m.files[SegmentFileName(1)].data, "\x00")), uint32(0))
	must(f, j.Close())
	f.Add(bytes.TrimRight(m.files[SegmentFileName(1)].data, "\x00"), uint32(0))
	f.Fuzz(func(t *testing.T, data []byte, from uint32) {
		m := NewMemFS()
		m.files[SegmentFileName(1)] = &memoryFile{dir: m, data: data, syncedData: bytes.Clone(data)}
		j, err := Open(Options{FS: m}, PositionAt(1, int64(from)), func(f *Frame) error { return nil })
		if err == nil {
			must(t, j.Close())
		} else if !errors.Is(err, ErrDamaged) {
			t.Fatalf("Open() = %v, want nil or ErrDamaged", err)
		}
	})
}

// writeCountingFS counts the bytes written.
type writeCountingFS struct {
	FS
	writtenBytes int
}

type writeCountingFile struct {
	File
	fs *writeCountingFS
}

func (c *writeCountingFS) Open(name string) (File, error) {
	f, err := c.FS.Open(name)
	return &writeCountingFile{f, c}, err
}

func (f *writeCountingFile) WriteParts(parts [][]byte, at int64) error {
	for _, p := range parts {
		f.fs.writtenBytes += len(p)
	}
	return f.File.WriteParts(parts, at)
}

func TestPreallocateOnlyForSmallFrames(t *testing.T) {
	c := &writeCountingFS{FS: NewMemFS()}
	j, _, err := openAndReplay(Options{FS: c}, 0)
	must(t, err)
	small := make([]byte, 256)
	large := make([]byte, 40<<10)
	for range 200 {
		appendTestFrame(t, j, "set", string(small))
		appendTestFrame(t, j, "set", string(large))
	}

	if appended := 200 * (len(small) + len(large)); float64(c.writtenBytes) > 1.5*float64(appended) {
		t.Errorf("appending %d bytes in mixed frames wrote %d bytes, want at most 50%% more", appended, c.writtenBytes)
	}

	from := c.writtenBytes
	for range 200 {
		appendTestFrame(t, j, "set", string(small))
	}

	if zeros := c.writtenBytes - from - 200*len(small); zeros < 100*len(small) {
		t.Errorf("appending small frames preallocated %d bytes, want at least %d", zeros, 100*len(small))
	}
}

func TestLargeFramesSkipPreallocation(t *testing.T) {
	c := &writeCountingFS{FS: NewMemFS()}
	j, _, err := openAndReplay(Options{FS: c}, 0)
	must(t, err)
	const frames, bytes = 1000, 3 * blockBytes
	for range frames {
		appendTestFrame(t, j, "set", string(make([]byte, bytes)))
	}

	if float64(c.writtenBytes) > 1.05*frames*bytes {
		t.Errorf("appending %d bytes in large frames wrote %d bytes, want at most 5%% more",
			frames*bytes, c.writtenBytes)
	}
}

// removeHookFS calls onRemove before it deletes a file.
type removeHookFS struct {
	FS
	onRemove func()
}

func (s *removeHookFS) Remove(name string) error {
	s.onRemove()
	return s.FS.Remove(name)
}

func TestSegmentDeletionHoldsNoLock(t *testing.T) {
	fs := &removeHookFS{FS: NewMemFS()}
	removed := 0
	j, _, err := openAndReplay(Options{FS: fs, SegmentBytes: 1}, 0)
	must(t, err)
	appendTestFrame(t, j, "first")
	appendTestFrame(t, j, "second")
	fs.onRemove = func() {
		removed++
		if !j.mu.TryLock() {
			t.Fatal("DeleteDropped() holds the journal's mutex while removing a file, want it unlocked")
		}
		j.mu.Unlock()
	}

	j.Drop(1)
	must(t, j.DeleteDropped())
	if removed != 1 {
		t.Fatalf("DeleteDropped() removed %d files, want 1", removed)
	}
}
