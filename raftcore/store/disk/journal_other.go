//go:build !linux

package disk

import "github.com/cockroachdb/pebble/v2/vfs"

func writeParts(f vfs.File, parts [][]byte, at int64) error { return writePartsOneByOne(f, parts, at) }

func (*segmentFS) hasOtherLinks(uint32) bool { return false }

// isWorthOverwriting returns false, because only the Linux build can count the hard links of a file.
func isWorthOverwriting(string) bool { return false }

// FlushRange implements journal.RangeFlusher with an fsync.
func (f *segmentFile) FlushRange(_, _ int64) error { return f.Sync() }
