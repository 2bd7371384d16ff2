package disk

import (
	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"
)

// ReadCached implements journal.CachedReader.
func (f *segmentFile) ReadCached(b []byte, offset int64) int {
	if f.Fd() == vfs.InvalidFd { // an in-memory file
		return 0
	}

	n, err := unix.Preadv2(int(f.Fd()), [][]byte{b}, offset, unix.RWF_NOWAIT)
	if err != nil { // usually EAGAIN or EOPNOTSUPP; the caller's normal read reports a disk error
		return 0
	}
	return n
}
