//go:build linux

package upgrade

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/multiraftd/multiraftd/test/testkit"
)

// A node whose disk the earlier release has filled with replaced packs accepts writes again after an
// upgrade.
func TestUpgradeFreesFullDisk(t *testing.T) {
	b := newBacklog(t, 1, mountSmallDisk(t, "384m"))
	acknowledged := len(b.keyByOffset)
	b.updateUntil(func(err error) bool {
		if err != nil && strings.Contains(err.Error(), "DISK_FULL") {
			return true
		}
		b.must(err)
		acknowledged = len(b.keyByOffset)
		return false
	})

	// The failed append may have stored its first batches.
	frozen := b.freeze()
	lastRecord := frozen[strings.LastIndex(strings.TrimSpace(frozen), "\n")+1:]
	b.keyByOffset = b.keyByOffset[:max(acknowledged, b.offsetOf(lastRecord)+1)]
	b.wantMrctlError("nearly full", "cluster", "health")

	b.upgradeWithFullStop()
	b.updateAndVerify(frozen)
	b.compactFully()
}

// beginTestAsRoot marks the test as parallel, or skips it.
func beginTestAsRoot(t *testing.T) {
	binDirOrSkip(t)
	if os.Geteuid() != 0 {
		t.Skip("needs root: it mounts a small disk")
	}

	t.Parallel()
}

// mountSmallDisk returns a tmpfs. See beginTestAsRoot.
func mountSmallDisk(t *testing.T, size string) string {
	beginTestAsRoot(t)
	dir := t.TempDir()
	testkit.Must(t, syscall.Mount("tmpfs", dir, "tmpfs", 0, "size="+size))
	t.Cleanup(func() { testkit.Must(t, syscall.Unmount(dir, 0)) })

	return dir
}

// mountSparseDisk is like mountSmallDisk for a disk whose unwritten files take no space.
func mountSparseDisk(t *testing.T, bytes int64) string {
	beginTestAsRoot(t)
	image, dir := filepath.Join(t.TempDir(), "image"), t.TempDir()
	testkit.Must(t, errors.Join(os.WriteFile(image, nil, 0o600), os.Truncate(image, bytes)))

	for _, args := range [][]string{{"mkfs.ext4", "-q", "-m", "0", image}, {"mount", "-o", "loop", image, dir}} {
		if out, err := exec.Command(args[0], args[1:]...).CombinedOutput(); err != nil {
			t.Fatalf("run %s: %v: %s", args[0], err, out)
		}
	}
	t.Cleanup(func() { testkit.Must(t, syscall.Unmount(dir, 0)) })
	return dir
}

// Sealing may use less space than the records take, so it has to free its sources on the way.
func TestUpgradeSealsOnFullDisk(t *testing.T) {
	const diskBytes, usedPercent = 6 << 30, 85
	dir := mountSparseDisk(t, diskBytes)
	c := newSealedCluster(t, lastUnsealedRelease, dir, 1, 16)
	c.appendRecords(sealedEntries, 40<<10)

	var disk syscall.Statfs_t
	c.must(syscall.Statfs(dir, &disk))
	freeBytes := int64(disk.Blocks) * disk.Bsize / 100 * (100 - usedPercent)
	filler, err := os.Create(filepath.Join(dir, "filler"))
	c.must(err)
	c.must(errors.Join(syscall.Fallocate(int(filler.Fd()), 0, 0, int64(disk.Bavail)*disk.Bsize-freeBytes),
		filler.Close()))

	c.extraFlags = sealImmediately
	c.stop(1)
	c.SetMrctl(thisBuild)
	c.start(thisBuild, 1)
	c.awaitSealing("converting")
	c.awaitSealing("current")
	c.verifyRecords("old")

	c.stop(1)
	if keys := c.countIndexKeys(c.DataDir(1)); c.hasRecordsInIndex(keys) || keys.Total > keys.Entries/4 {
		t.Errorf("with %d%% of the disk in use, the index has %+v, want few keys and no entries", usedPercent, keys)
	}
}
