package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"syscall"
)

const (
	memoryDiskBytes = 384 << 20
	// writesStopPercent is the usage at which a node rejects appends, on a disk below 2 GiB.
	writesStopPercent = 75
)

// memoryDisks is a set of small tmpfs file systems.
type memoryDisks struct {
	dirs        []string
	peakPercent float64 // set by watch
}

// mount adds a disk at dir, which must not exist yet.
func (d *memoryDisks) mount(ctx context.Context, dir string) error {
	if os.Geteuid() != 0 {
		return errNotRoot
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		return fmt.Errorf("making a disk: %w", err)
	}

	options := fmt.Sprintf("size=%d,mode=700", memoryDiskBytes)
	if err := runCommand(ctx, "mount", "-t", "tmpfs", "-o", options, "tmpfs", dir); err != nil {
		return err
	}

	d.dirs = append(d.dirs, dir)
	return nil
}

// unmount discards the disks. No node may still be running on them.
func (d *memoryDisks) unmount(ctx context.Context) (err error) {
	for _, dir := range d.dirs {
		err = errors.Join(err, runCommand(ctx, "umount", dir))
	}
	return err
}

func (d *memoryDisks) usedPercents() (used []float64, err error) {
	for _, dir := range d.dirs {
		var st syscall.Statfs_t
		if err := syscall.Statfs(dir, &st); err != nil {
			return nil, fmt.Errorf("measuring the disk at %s: %w", dir, err)
		}
		used = append(used, 100-100*float64(st.Bavail)/float64(st.Blocks))
	}
	return used, nil
}

// watch measures the disks until ctx is done. It fails if one is so full that writes stop.
func (d *memoryDisks) watch(ctx context.Context) error {
	for sleepWithContext(ctx, pollInterval) == nil {
		used, err := d.usedPercents()
		if err != nil {
			return err
		}

		d.peakPercent = max(d.peakPercent, slices.Max(used))
		if d.peakPercent >= writesStopPercent {
			return fmt.Errorf("the disks are %.0f%% full, and writes stop at %d%%", used, writesStopPercent)
		}
	}
	return nil
}
