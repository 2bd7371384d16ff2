package cloudvolume

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

const (
	sectorBytes  = 512
	readAheadKiB = 128
)

// Config describes a volume.
type Config struct {
	Model
	// SizeBytes is the capacity. Each block takes memory from its first write until Close.
	SizeBytes int64
	// CachedBytesMax limits the file data that stays in the page cache. The limit is enforced five
	// times per second, and only on clean pages. 0 means no limit.
	CachedBytesMax int64
}

// Volume is a mounted file system.
type Volume struct {
	dir      string
	sysfsDir string // the directory of the loop device
	cleanups []func() error
}

// Mount creates an empty volume at dir. The caller must close it.
func Mount(dir string, cfg Config) (*Volume, error) {
	if cfg.IOPS <= 0 || cfg.BytesPerSecond <= 0 {
		return nil, fmt.Errorf("mounting a cloud volume: the rates of model %+v must be positive", cfg.Model)
	}

	v := &Volume{dir: dir}
	if err := v.mount(cfg); err != nil {
		return nil, fmt.Errorf("mounting a cloud volume at %s (needs root): %w", dir, errors.Join(err, v.Close()))
	}

	if cfg.CachedBytesMax > 0 {
		v.cleanups = append(v.cleanups, startCacheLimiter(dir, cfg.CachedBytesMax))
	}
	return v, nil
}

func (v *Volume) mount(cfg Config) (err error) {
	backingFile := v.dir + ".volume"
	if err := errors.Join(os.MkdirAll(v.dir, 0o700), os.WriteFile(backingFile, nil, 0o600)); err != nil {
		return err
	}
	v.cleanups = append(v.cleanups, func() error { return os.Remove(backingFile) })

	if err := v.startServer(backingFile, cfg); err != nil {
		return err
	}

	// The kernel postpones both detachments until the file system is unmounted. The server then exits.
	defer func() { err = errors.Join(err, unix.Unmount(backingFile, unix.MNT_DETACH)) }()

	device, err := runCommand("losetup", "--find", "--show", "--direct-io=on", backingFile)
	if err != nil {
		return err
	}
	defer func() {
		_, detachErr := runCommand("losetup", "--detach", device)
		err = errors.Join(err, detachErr)
	}()

	if err := unix.Mount(device, v.dir, "ext4", unix.MS_NOATIME, ""); err != nil {
		return fmt.Errorf("mounting %s: %w", device, err)
	}
	v.cleanups = append(v.cleanups, func() error { return unix.Unmount(v.dir, unix.MNT_DETACH) })

	v.sysfsDir = filepath.Join("/sys/block", filepath.Base(device))
	return os.WriteFile(filepath.Join(v.sysfsDir, "queue/read_ahead_kb"), fmt.Append(nil, readAheadKiB), 0)
}

// startServer mounts a new ext4 image over backingFile.
func (v *Volume) startServer(backingFile string, cfg Config) error {
	image, err := newImage(cfg.SizeBytes)
	if err != nil {
		return err
	}
	defer image.Close() // The child has its own descriptor.

	fd, err := unix.Open("/dev/fuse", unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("opening /dev/fuse: %w", err)
	}
	fuse := os.NewFile(uintptr(fd), "/dev/fuse")
	defer fuse.Close() // The child has its own descriptor.

	child := exec.Command("/proc/self/exe", v.dir)
	child.Env = append(child.Environ(),
		fmt.Sprintf("%s=%d %d %d %d", childEnvVar, cfg.SizeBytes, cfg.Latency, cfg.IOPS, cfg.BytesPerSecond))
	child.ExtraFiles = []*os.File{fuse, image}
	child.Stderr = os.Stderr
	child.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // Ctrl-C must not end it before the unmount.
	if _, err := child.StdinPipe(); err != nil {
		return err
	}

	options := fmt.Sprintf("fd=%d,rootmode=%o,user_id=0,group_id=0,allow_other", fd, unix.S_IFREG)
	if err := unix.Mount("cloudvolume", backingFile, "fuse", 0, options); err != nil {
		return fmt.Errorf("mounting %s: %w", backingFile, err)
	}
	if err := child.Start(); err != nil {
		return errors.Join(err, unix.Unmount(backingFile, unix.MNT_DETACH))
	}

	v.cleanups = append(v.cleanups, child.Wait)
	return nil
}

// newImage formats an in-memory file, so that the speed of the machine's own disk does not matter.
func newImage(sizeBytes int64) (*os.File, error) {
	fd, err := unix.MemfdCreate("cloudvolume", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("creating the image: %w", err)
	}

	image := os.NewFile(uintptr(fd), fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), fd))
	if err := image.Truncate(sizeBytes); err != nil {
		return nil, errors.Join(err, image.Close())
	}

	// Lazy initialization would use the volume's IOPS during the test.
	_, err = runCommand("mkfs.ext4", "-q", "-m", "0", "-T", "largefile",
		"-E", "lazy_itable_init=0,lazy_journal_init=0", image.Name())
	if err != nil {
		return nil, errors.Join(err, image.Close())
	}
	return image, nil
}

func runCommand(name string, args ...string) (string, error) {
	out, err := exec.Command(name, args...).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("running %s: %w: %s", name, err, out)
	}
	return strings.TrimSpace(string(out)), nil
}

// Stats describes the use of a volume. The counters cover only the operations that reached the
// device. They may start above zero, so compare two readings.
type Stats struct {
	Reads, ReadBytes     int64
	Writes, WrittenBytes int64
	UsedBytes            int64
}

// Stats returns the current counters.
func (v *Volume) Stats() (Stats, error) {
	text, err := os.ReadFile(filepath.Join(v.sysfsDir, "stat"))
	if err != nil {
		return Stats{}, err
	}

	var s Stats
	var readSectors, writtenSectors, skipped int64
	_, err = fmt.Sscan(string(text), &s.Reads, &skipped, &readSectors, &skipped, &s.Writes, &skipped, &writtenSectors)

	var fs unix.Statfs_t
	if err := errors.Join(err, unix.Statfs(v.dir, &fs)); err != nil {
		return Stats{}, fmt.Errorf("reading the statistics of %s: %w", v.dir, err)
	}

	s.ReadBytes = readSectors * sectorBytes
	s.WrittenBytes = writtenSectors * sectorBytes
	s.UsedBytes = int64(fs.Blocks-fs.Bfree) * fs.Bsize
	return s, nil
}

// Close unmounts the volume and discards its data. It waits until no process uses the volume. It
// also fails if the cache limit could not be enforced.
func (v *Volume) Close() (err error) {
	for i := len(v.cleanups) - 1; i >= 0; i-- {
		err = errors.Join(err, v.cleanups[i]())
	}

	v.cleanups = nil
	return err
}
