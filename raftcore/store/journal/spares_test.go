package journal

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/test/testkit"
)

const testSegmentBytes = 32 << 10

// openWithSpares returns a journal whose first segments were filled with the letter x, and are spare files.
func openWithSpares(t *testing.T, files *MemFS, deleted uint32, countMax int) *Journal {
	j, _, err := openAndReplay(Options{FS: files, SegmentBytes: testSegmentBytes}, 0)
	must(t, err)
	must(t, j.LimitSpareFiles(countMax, math.MaxInt64))

	fillUntil(t, j, deleted+1, "x")
	for id := range deleted {
		j.Drop(id + 1)
	}
	must(t, j.DeleteDropped())
	return j
}

func fillUntil(t *testing.T, j *Journal, segment uint32, letter string) {
	for j.EndPosition().Segment() < segment {
		appendTestFrame(t, j, "fill", strings.Repeat(letter, 1000))
	}
}

func wantFiles(t *testing.T, files *MemFS, want string) {
	t.Helper()
	if got := strings.ReplaceAll(strings.Join(sortedFileNames(files), " "), "0000000", ""); got != want {
		t.Fatalf("the directory has %q, want %q", got, want)
	}
}

func hasOldData(files *MemFS, segment uint32) bool {
	return strings.Contains(string(files.files[SegmentFileName(segment)].data), "xxxx")
}

// Frames of equal size put an old header exactly where replay looks for the next one.
func TestReusedSegmentSurvivesCrash(t *testing.T) {
	for seed := range testkit.ShortOrFull[uint64](100, 500) {
		rnd, files := rand.New(rand.NewPCG(seed, 2)), NewMemFS()
		j := openWithSpares(t, files, 2, 2)
		must(t, j.Sync())

		from, synced := j.EndPosition(), 0
		var written []appendedFrame
		for n := range 30 + rnd.IntN(60) {
			written = append(written, appendTestFrame(t, j, fmt.Sprintf("%04d", n), strings.Repeat("y", 1000)))
			switch rnd.IntN(8) {
			case 0:
				must(t, j.Sync())
				synced = len(written)
			case 1:
				must(t, j.WriteSyncMarker())
				synced = len(written)
			case 2:
				must(t, j.TruncateOldData())
			}
		}

		_, got, err := openAndReplay(Options{FS: simulatePowerLoss(files, rnd), SegmentBytes: testSegmentBytes}, from)
		isPrefix := len(got) <= len(written) &&
			slices.EqualFunc(got, written[:len(got)], func(a, b appendedFrame) bool { return a.equal(&b) })
		if err != nil || !isPrefix || len(got) < synced {
			t.Fatalf("seed %d: Open() replays %d frames, %v, want a prefix of the %d written, with the %d synced",
				seed, len(got), err, len(written), synced)
		}
	}
}

func TestNewSegmentOverwritesSpareFile(t *testing.T) {
	files := NewMemFS()
	j := openWithSpares(t, files, 3, 2)
	wantFiles(t, files, "1.spare 2.spare 4.seg")

	before := files.Bytes()
	fillUntil(t, j, 5, "y")
	wantFiles(t, files, "2.spare 4.seg 5.seg")
	if growth := files.Bytes() - before; !hasOldData(files, 5) || growth > testSegmentBytes+blockBytes {
		t.Errorf("the files grew by %d bytes, want only segment 4 to grow, and segment 5 to have old data", growth)
	}

	must(t, j.Close())
	wantFiles(t, files, "4.seg 5.seg")
	if hasOldData(files, 5) {
		t.Error("a closed segment keeps the data of a deleted one")
	}
}

// A partly overwritten block would have to be read from the disk.
func TestOverwritesEndAtBlocks(t *testing.T) {
	files := NewMemFS()
	j := openWithSpares(t, files, 1, 1)
	fillUntil(t, j, 3, "y")

	toBlockEnd := blockBytes - int(j.writeOffset) - frameHeaderBytes - valueHeaderBytes - len("ops")
	appendTestFrame(t, j, "ops", strings.Repeat("y", toBlockEnd))

	var ends []int64
	for _, w := range files.files[SegmentFileName(3)].unsyncedWrites {
		ends = append(ends, w.offset+int64(len(w.data)))
	}
	if want := []int64{blockBytes, 2 * blockBytes}; !slices.Equal(ends, want) {
		t.Errorf("the writes end at %v, want %v", ends, want)
	}
}

func TestUnusedSpareSpaceIsRemoved(t *testing.T) {
	files := NewMemFS()
	j := openWithSpares(t, files, 2, 2)
	fillUntil(t, j, 4, "y")
	last := appendTestFrame(t, j, "last", "value")

	for i, want := range []string{"2.spare 3.seg 4.seg", "3.seg 4.seg"} {
		must(t, j.RemoveOldSpareFiles())
		must(t, j.TruncateOldData())
		wantFiles(t, files, want)
		if got := hasOldData(files, 4); got != (i == 0) {
			t.Errorf("after %d calls, the current segment has old data = %t, want %t", i+1, got, i == 0)
		}
	}

	if got, err := j.ReadValueInto(nil, last.spans[0]); string(got) != "value" {
		t.Errorf("ReadValueInto() = %q, %v, want the last value", got, err)
	}
}

func TestSpareFilesGiveWay(t *testing.T) {
	files := NewMemFS()
	j := openWithSpares(t, files, 3, 3)
	must(t, j.LimitSpareFiles(3, 2*testSegmentBytes))
	wantFiles(t, files, "1.spare 2.spare 4.seg")

	// An operator may remove them too.
	must(t, files.Remove("00000001.spare"))
	fillUntil(t, j, 5, "y")
	wantFiles(t, files, "2.spare 4.seg 5.seg")

	_, _, err := openAndReplay(Options{FS: files, SegmentBytes: testSegmentBytes}, j.EndPosition())
	must(t, err)
	wantFiles(t, files, "4.seg 5.seg 6.seg")
}

func TestCrashRecoveryRemovesOldData(t *testing.T) {
	files := NewMemFS()
	j := openWithSpares(t, files, 1, 1)
	fillUntil(t, j, 3, "y")
	must(t, j.Sync())

	files = files.Crash(func(uint64, int) int { return 0 })
	j, replayed, err := openAndReplay(Options{FS: files, SegmentBytes: testSegmentBytes}, PositionAt(3, 0))
	must(t, err)
	if len(replayed) != 1 || hasOldData(files, 3) || j.SizeOf(3) > blockBytes {
		t.Errorf("Open() replays %d frames, and keeps %d bytes of the segment, want one frame and no old data",
			len(replayed), j.SizeOf(3))
	}
}
