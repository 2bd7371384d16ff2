//go:build !linux

package disk

import "github.com/cockroachdb/pebble/v2/vfs"

func writeParts(f vfs.File, parts [][]byte, at int64) error { return writePartsOneByOne(f, parts, at) }

func (*segmentFS) hasOtherLinks(uint32) bool { return false }

// isWorthOverwriting is false, because the hard links are unknown.
func isWorthOverwriting(string) bool { return false }

// FlushRange implements journal.RangeFlusher with an fsync.
func (f *segmentFile) FlushRange(_, _ int64) error { return f.Sync() }
