package forgetful

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	fuse "github.com/hanwen/go-fuse/v2/fs"
	wire "github.com/hanwen/go-fuse/v2/fuse"
)

// The writeback intervals are Linux's defaults for dirty_expire_centisecs and
// dirty_writeback_centisecs.
const (
	writebackAge   = 30 * time.Second
	writebackEvery = 5 * time.Second
	writeBytesMax  = 1 << 20
	cachedFor      = time.Second
)

// Fault is a failure mode of the disk.
type Fault int32

// The failure modes. Sound means that the disk works correctly.
const (
	Sound Fault = iota
	// Lying makes fsync report success without storing the data.
	Lying
	// Failing stores nothing and makes fsync return an error.
	Failing
)

// Disk is a mounted file system. It is not safe for concurrent use.
type Disk struct {
	live, kept, at string
	server         *wire.Server
	files          *files
	stop           chan struct{} // closed to stop writeBack
	stopped        chan struct{}
}

// Mount creates a disk in the empty directory dir, mounts it on a subdirectory, and returns that
// mount point.
func Mount(dir string) (d *Disk, at string, err error) {
	d = &Disk{live: filepath.Join(dir, "live"), kept: filepath.Join(dir, "kept"), at: filepath.Join(dir, "disk")}
	for _, folder := range []string{d.live, d.kept, d.at} {
		if err := os.Mkdir(folder, 0o755); err != nil {
			return nil, "", err
		}
	}
	return d, d.at, d.mount()
}

func (d *Disk) mount() error {
	d.files = &files{live: d.live, kept: d.kept, unsynced: make(map[uint64]*unsynced)}
	var st syscall.Stat_t
	if err := syscall.Stat(d.live, &st); err != nil {
		return err
	}
	root := &fuse.LoopbackRoot{Path: d.live, Dev: uint64(st.Dev)}
	root.RootNode = newNode(root, d.files)
	cached := cachedFor
	server, err := fuse.Mount(d.at, root.RootNode, &fuse.Options{EntryTimeout: &cached, AttrTimeout: &cached,
		MountOptions: wire.MountOptions{DirectMountStrict: true, FsName: "forgetful", MaxWrite: writeBytesMax}})
	if err != nil {
		return fmt.Errorf("mounting %s: %w", d.at, err)
	}
	d.server, d.stop, d.stopped = server, make(chan struct{}), make(chan struct{})
	go d.writeBack(d.stop)
	return nil
}

// writeBack periodically persists old unsynced data, until the disk is unmounted.
func (d *Disk) writeBack(stop <-chan struct{}) {
	defer close(d.stopped)
	tick := time.NewTicker(writebackEvery)
	defer tick.Stop()
	for {
		select {
		case <-stop:
			return
		case <-tick.C:
			if err := d.keep(writebackAge); err != nil {
				fmt.Fprintln(os.Stderr, "writing back:", err)
			}
		}
	}
}

// Sync persists all data, like sync(1).
func (d *Disk) Sync() error { return d.keep(0) }

// keep persists the files that have had unsynced data for at least age.
func (d *Disk) keep(age time.Duration) error {
	return filepath.WalkDir(d.live, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() {
			err = d.files.keepPath(path, age)
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil // the file or its directory was deleted or renamed concurrently
		}
		return err
	})
}

// Become sets the disk's failure mode.
func (d *Disk) Become(f Fault) { d.files.fault.Store(int32(f)) }

// Tear is like Cut, but a random half of the unsynced sectors survives.
func (d *Disk) Tear() error {
	err := filepath.WalkDir(d.live, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() {
			err = d.files.tear(path)
		}
		return err
	})
	return errors.Join(err, d.Cut())
}

// Cut simulates a power cut by discarding all unsynced data. The processes that use the disk must
// have exited first.
func (d *Disk) Cut() error {
	if err := d.unmount(); err != nil {
		return err
	}
	if err := errors.Join(os.RemoveAll(d.live), os.Rename(d.kept, d.live)); err != nil {
		return err
	}
	if said, err := exec.Command("cp", "-a", "--sparse=always", d.live, d.kept).CombinedOutput(); err != nil {
		return fmt.Errorf("copying what was kept: %w: %s", err, said)
	}
	return d.mount()
}

// Close unmounts the disk and leaves its directories in place.
func (d *Disk) Close() error { return d.unmount() }

func (d *Disk) unmount() error {
	if d.stop == nil {
		return nil // a failed Cut has already unmounted it
	}
	close(d.stop)
	d.stop = nil
	<-d.stopped
	if err := d.server.Unmount(); err != nil {
		return fmt.Errorf("unmounting %s: %w", d.at, err)
	}
	d.server.Wait()
	return nil
}
