package disk

import (
	"bytes"
	"math/rand/v2"
	"os"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/multiraftd/multiraftd/raftcore/store"
)

func TestDirectAndBufferedWritesMix(t *testing.T) {
	for name, fs := range map[string]vfs.FS{"disk": vfs.Default, "memory": vfs.NewMem()} {
		t.Run(name, func(t *testing.T) {
			f := openSegment(t, fs)
			page := os.Getpagesize()
			noise := rand.NewChaCha8([32]byte{})
			at := int64(0)

			for _, size := range [][2]int{
				{0, page},
				{page, 2 * page},
				{1, 5},
				{0, page - 6},
				{7, page},
				{100, 3*page + 1},
				{33, directIOBufferBytes + 3*page},
			} {
				want := make([]byte, size[0]+size[1])
				warm := size[0]
				_, err := noise.Read(want)
				must(t, err)

				// Write zeros through the page cache first, as the journal does to preallocate
				// space.
				must(t, f.WriteParts([][]byte{make([]byte, 8*page)}, at))
				must(t,
					f.WriteUncached([][]byte{want[:warm]}, [][]byte{nil, want[warm : warm+3], nil, want[warm+3:]}, at))

				// The check is deferred, so that it also detects corruption by later writes.
				defer wantBytesAt(t, f, at, want)
				at += int64(len(want))
			}

			must(t, f.Sync())
		})
	}
}

func openSegment(t *testing.T, fs vfs.FS) *segmentFile {
	in := &segmentFS{FS: fs, dir: t.TempDir(), counters: new(store.Counters)}
	must(t, in.createDirDurably())
	f, err := in.Open("segment")
	must(t, err)
	t.Cleanup(func() { must(t, f.Close()) })
	return f.(*segmentFile)
}

func wantBytesAt(t *testing.T, f *segmentFile, at int64, want []byte) {
	got := make([]byte, len(want))
	if _, err := f.ReadAt(got, at); err != nil || !bytes.Equal(got, want) {
		t.Errorf("ReadAt(%d bytes at offset %d) failed or returned other data (error %v), want the written bytes",
			len(want), at, err)
	}
}
