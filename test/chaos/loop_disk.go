package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"syscall"
)

// loopDiskBytes is the size of a loopDeviceDisk. A node refuses appends when less than a quarter of
// this disk is free.
const loopDiskBytes = 2 << 30

var errNotRoot = errors.New("this scenario makes file systems of its own, fills and freezes them: run it as root")

// loopDeviceDisk is an ext4 file system in a file, mounted at a node's data directory.
type loopDeviceDisk struct {
	imageFile, dir string
	frozen         bool
}

// newLoopDisk creates a disk and mounts it at dir, which must not exist yet.
func newLoopDisk(ctx context.Context, dir string) (*loopDeviceDisk, error) {
	if os.Geteuid() != 0 {
		return nil, errNotRoot
	}

	d := &loopDeviceDisk{imageFile: dir + ".img", dir: dir}
	f, err := os.Create(d.imageFile)
	if err != nil {
		return nil, fmt.Errorf("making a disk: %w", err)
	}
	if err := errors.Join(f.Truncate(loopDiskBytes), f.Close(), os.Mkdir(dir, 0o700)); err != nil {
		return nil, fmt.Errorf("making a disk: %w", err)
	}

	for _, args := range [][]string{{"mkfs.ext4", "-q", "-F", d.imageFile}, {"mount", "-o", "loop", d.imageFile, dir}} {
		if err := runCommand(ctx, args...); err != nil {
			return nil, err
		}
	}
	return d, nil
}

func runCommand(ctx context.Context, args ...string) error {
	if out, err := exec.CommandContext(ctx, args[0], args[1:]...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", args[0], err, out)
	}
	return nil
}

// freeze blocks all writes and fsyncs on the disk until thaw is called. A process that is blocked
// on the frozen disk cannot be killed.
func (d *loopDeviceDisk) freeze(ctx context.Context) error {
	err := runCommand(ctx, "fsfreeze", "-f", d.dir)
	d.frozen = err == nil
	return err
}

func (d *loopDeviceDisk) thaw(ctx context.Context) error {
	if !d.frozen {
		return nil
	}
	d.frozen = false
	return runCommand(ctx, "fsfreeze", "-u", d.dir)
}

// fill creates a filler file that leaves only freeBytes of free space on the disk.
func (d *loopDeviceDisk) fill(freeBytes int64) (file string, err error) {
	var st syscall.Statfs_t
	if err := syscall.Statfs(d.dir, &st); err != nil {
		return "", fmt.Errorf("asking for free space: %w", err)
	}

	f, err := os.CreateTemp(d.dir, "somebody-else-")
	if err != nil {
		return "", fmt.Errorf("filling a disk: %w", err)
	}

	file = f.Name()
	return file, errors.Join(syscall.Fallocate(int(f.Fd()), 0, 0, int64(st.Bavail)*st.Bsize-freeBytes), f.Close())
}

// remove unmounts the disk. No node may still be running on it.
func (d *loopDeviceDisk) remove(ctx context.Context) error {
	return errors.Join(d.thaw(ctx), runCommand(ctx, "umount", d.dir))
}
