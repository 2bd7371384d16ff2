package forgetful

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"time"

	fuse "github.com/hanwen/go-fuse/v2/fs"
	wire "github.com/hanwen/go-fuse/v2/fuse"
)

// Like Linux with its default settings, the disk checks every writebackInterval for data that has
// been unsynced for writebackAge, and persists it (see dirty_writeback_centisecs and
// dirty_expire_centisecs).
const (
	writebackAge      = 30 * time.Second
	writebackInterval = 5 * time.Second
	writeBytesMax     = 1 << 20
	attrCacheTimeout  = time.Second
)

// Fault is a failure mode of the disk.
type Fault int32

// The failure modes of the disk.
const (
	FaultNone Fault = iota
	// FaultIgnoreFsync makes fsync report success without storing the data.
	FaultIgnoreFsync
	// FaultFailFsync makes fsync return an error without storing the data.
	FaultFailFsync
)

// Disk is a mounted file system. It is not safe for concurrent use.
type Disk struct {
	liveDir, durableDir, mountPoint string
	server                          *wire.Server
	tracker                         *dirtyTracker
	stop                            chan struct{} // closed to stop writeBack
	stopped                         chan struct{}
	reportedBytes                   atomic.Uint64 // see Process.ReportSize
}

// Mount creates a disk in the empty directory dir, mounts it on a subdirectory, and returns that
// mount point.
func Mount(dir string) (d *Disk, mountPoint string, err error) {
	d = &Disk{
		liveDir:    filepath.Join(dir, "live"),
		durableDir: filepath.Join(dir, "kept"),
		mountPoint: filepath.Join(dir, "disk"),
	}
	for _, subdir := range []string{d.liveDir, d.durableDir, d.mountPoint} {
		if err := os.Mkdir(subdir, 0o755); err != nil {
			return nil, "", err
		}
	}
	return d, d.mountPoint, d.mount()
}

func (d *Disk) mount() error {
	d.tracker = &dirtyTracker{liveDir: d.liveDir, durableDir: d.durableDir, dirtyByInode: make(map[uint64]*dirtyRange)}
	var st syscall.Stat_t
	if err := syscall.Stat(d.liveDir, &st); err != nil {
		return err
	}

	root := &fuse.LoopbackRoot{Path: d.liveDir, Dev: uint64(st.Dev)}
	root.RootNode = newNode(root, d.tracker, &d.reportedBytes)
	cached := attrCacheTimeout
	server, err := fuse.Mount(d.mountPoint, root.RootNode, &fuse.Options{EntryTimeout: &cached, AttrTimeout: &cached,
		MountOptions: wire.MountOptions{DirectMountStrict: true, FsName: "forgetful", MaxWrite: writeBytesMax}})
	if err != nil {
		return fmt.Errorf("mounting %s: %w", d.mountPoint, err)
	}

	d.server = server
	d.stop = make(chan struct{})
	d.stopped = make(chan struct{})
	go d.writeBack(d.stop)
	return nil
}

// writeBack periodically persists old unsynced data, until the disk is unmounted.
func (d *Disk) writeBack(stop <-chan struct{}) {
	defer close(d.stopped)
	tick := time.NewTicker(writebackInterval)
	defer tick.Stop()

	for {
		select {
		case <-stop:
			return
		case <-tick.C:
			if err := d.persistDirty(writebackAge); err != nil {
				fmt.Fprintln(os.Stderr, "writing back:", err)
			}
		}
	}
}

// Sync persists all data, like sync(1).
func (d *Disk) Sync() error { return d.persistDirty(0) }

// persistDirty persists the files that have had unsynced data for at least minAge.
func (d *Disk) persistDirty(minAge time.Duration) error {
	return filepath.WalkDir(d.liveDir, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() {
			err = d.tracker.persistFile(path, minAge)
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil // the file or its directory was deleted or renamed concurrently
		}
		return err
	})
}

// SetFault sets the disk's failure mode.
func (d *Disk) SetFault(f Fault) { d.tracker.fault.Store(int32(f)) }

// CutPowerWithTornWrites simulates a power cut after which a random half of the unsynced sectors
// survives.
func (d *Disk) CutPowerWithTornWrites() error {
	err := filepath.WalkDir(d.liveDir, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() {
			err = d.tracker.persistRandomSectors(path)
		}
		return err
	})
	return errors.Join(err, d.CutPower())
}

// CutPower simulates a power cut by discarding all unsynced data. The processes that use the disk
// must have exited first.
func (d *Disk) CutPower() error {
	if err := d.unmount(); err != nil {
		return err
	}
	if err := errors.Join(os.RemoveAll(d.liveDir), os.Rename(d.durableDir, d.liveDir)); err != nil {
		return err
	}

	stderr, err := exec.Command("cp", "-a", "--sparse=always", d.liveDir, d.durableDir).CombinedOutput()
	if err != nil {
		return fmt.Errorf("copying what was kept: %w: %s", err, stderr)
	}
	return d.mount()
}

// Close unmounts the disk and leaves its directories in place.
func (d *Disk) Close() error { return d.unmount() }

func (d *Disk) unmount() error {
	if d.stop == nil {
		return nil // a failed CutPower has already unmounted it
	}

	close(d.stop)
	d.stop = nil
	<-d.stopped
	if err := d.server.Unmount(); err != nil {
		return fmt.Errorf("unmounting %s: %w", d.mountPoint, err)
	}

	d.server.Wait()
	return nil
}
