package diskmonitor

import (
	"bytes"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/multiraftd/multiraftd/actors"
)

const mib = 1 << 20

func TestDiskSpaceLevelHasHysteresis(t *testing.T) {
	var space actors.Space
	for _, step := range []struct {
		free uint64
		want actors.SpaceLevel
	}{
		{512, actors.DiskSpaceEnough},
		{511, actors.DiskSpaceLow},
		{512, actors.DiskSpaceLow},
		{639, actors.DiskSpaceLow},
		{640, actors.DiskSpaceEnough},
		{128, actors.DiskSpaceLow},
		{127, actors.DiskSpaceCritical},
		{255, actors.DiskSpaceCritical},
		{256, actors.DiskSpaceLow},
		{0, actors.DiskSpaceCritical},
		{640, actors.DiskSpaceEnough},
		{127, actors.DiskSpaceCritical},
		{639, actors.DiskSpaceLow},
	} {
		if level := space.Update(step.free*mib, 100<<30); level != step.want {
			t.Fatalf("Update(%d MiB free) = %v, want %v", step.free, level, step.want)
		}
	}
}

func TestReserveFileIsDeletedAndRecreated(t *testing.T) {
	var free uint64
	var fault error
	var said bytes.Buffer
	w := &Monitor{
		dir:              t.TempDir(),
		preallocate:      preallocateFile,
		sharedDiskStatus: &actors.Space{},
		log:              slog.New(slog.NewTextHandler(&said, nil)),
		queryFreeSpace:   func(string) (uint64, uint64, error) { return free, 1 << 30, fault },
	}

	reserve := func() int64 {
		t.Helper()
		info, err := os.Stat(filepath.Join(w.dir, ReserveFileName))
		if errors.Is(err, fs.ErrNotExist) {
			return 0
		}
		if err != nil {
			t.Fatal(err)
		}
		return info.Size()
	}

	for _, step := range []struct {
		free    uint64
		level   actors.SpaceLevel
		reserve int64
	}{
		// With 383 MiB free, creating the reserve file would leave too little free space.
		{383, actors.DiskSpaceEnough, 0},
		{384, actors.DiskSpaceEnough, 64 * mib},
		{100, actors.DiskSpaceLow, 64 * mib},
		{63, actors.DiskSpaceCritical, 0},
		{300, actors.DiskSpaceLow, 0},
		{320, actors.DiskSpaceEnough, 0},
		{900, actors.DiskSpaceEnough, 64 * mib},
	} {
		free = step.free * mib
		w.Poll()
		if level, have := w.sharedDiskStatus.Level(), reserve(); level != step.level || have != step.reserve {
			t.Fatalf("with %d MiB free, level = %v and reserve file = %d bytes, want %v and %d",
				step.free, level, have, step.level, step.reserve)
		}
	}

	if err := os.Truncate(filepath.Join(w.dir, ReserveFileName), 5); err != nil {
		t.Fatal(err)
	}

	w.Poll()
	if reserve() != 64*mib {
		t.Fatal("Poll() did not restore a truncated reserve file to 64 MiB")
	}

	said.Reset()
	fault = errors.New("planted")
	for range 3 {
		w.Poll()
	}

	if w.sharedDiskStatus.Level() != actors.DiskSpaceEnough || strings.Count(said.String(), "planted") != 1 {
		t.Fatalf("got level %v and log %q, want DiskSpaceEnough and the error logged once",
			w.sharedDiskStatus.Level(), said.String())
	}
}

// The reserve file (emergency disk space) must also be created on a file system without fallocate,
// such as ext2. If creating the file fails on a disk quota, the node must retry only once a minute.
func TestReserveFileWithoutFallocate(t *testing.T) {
	t.Parallel()
	const total = 256 * mib
	asked := 0
	refusal := error(syscall.EOPNOTSUPP)
	w := &Monitor{dir: t.TempDir(), sharedDiskStatus: &actors.Space{}, log: slog.New(slog.DiscardHandler),
		queryFreeSpace: func(string) (uint64, uint64, error) { return total, total, nil },
		preallocate: func(*os.File, int64) error {
			asked++
			return refusal
		}}

	want := int64(reserveFileBytes(total))
	for range want / reserveFileChunkBytes {
		w.Poll()
	}

	var st syscall.Stat_t
	if err := syscall.Stat(w.reserveFilePath(), &st); err != nil || st.Size != want || st.Blocks*512 < want ||
		asked != 1 {
		t.Errorf(
			"reserve file = %d bytes in %d blocks, %v after %d fallocate calls, want %d allocated bytes and 1 call",
			st.Size, st.Blocks, err, asked, want)
	}

	if err := os.Remove(w.reserveFilePath()); err != nil {
		t.Fatal(err)
	}

	w.fallocateUnsupported = false
	refusal = syscall.EDQUOT
	asked = 0
	for range reserveFileRetryPollCount + 2 {
		w.Poll()
	}

	if asked != 2 {
		t.Errorf("fallocate was called %d times in a minute over the disk quota, want 2", asked)
	}
}

func TestFreeSpaceQueriesFileSystem(t *testing.T) {
	free, total, err := FreeSpace(t.TempDir())
	if err != nil || free == 0 || total < free {
		t.Fatalf("FreeSpace() = %d free of %d, %v, want 0 < free <= total", free, total, err)
	}
	if _, _, err := FreeSpace(filepath.Join(t.TempDir(), "nothing")); err == nil {
		t.Fatal("FreeSpace(missing directory) succeeded, want an error")
	}
}

// ZFS reports success for fallocate, but creates a sparse file, which reserves no space. The disk
// monitor must detect this and write the reserve file's blocks itself.
func TestReserveFileIsNotSparse(t *testing.T) {
	t.Parallel()
	const total = 256 * mib
	w := &Monitor{dir: t.TempDir(), sharedDiskStatus: &actors.Space{}, log: slog.New(slog.DiscardHandler),
		queryFreeSpace: func(string) (uint64, uint64, error) { return total, total, nil },
		preallocate:    func(f *os.File, bytes int64) error { return f.Truncate(bytes) }}
	want := int64(reserveFileBytes(total))
	for range want / reserveFileChunkBytes {
		w.Poll()
	}

	var st syscall.Stat_t
	if err := syscall.Stat(w.reserveFilePath(), &st); err != nil || st.Size != want || st.Blocks*512 < want {
		t.Errorf("reserve file = %d bytes in %d blocks, %v, want %d allocated bytes", st.Size, st.Blocks, err, want)
	}
}
