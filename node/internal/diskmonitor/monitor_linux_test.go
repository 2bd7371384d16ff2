package diskmonitor

import (
	"syscall"
	"testing"
)

func TestFreeSpaceUsesFragmentSize(t *testing.T) {
	virtiofs := &syscall.Statfs_t{Bsize: 1 << 20, Frsize: 4096, Blocks: 1000, Bavail: 10}
	if free, total := statfsBytes(virtiofs); free != 40960 || total != 4096000 {
		t.Errorf("statfsBytes() = %d free of %d, want 40960 of 4096000", free, total)
	}
}
