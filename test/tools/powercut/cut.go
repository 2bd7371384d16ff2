package main

import (
	"context"
	"errors"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/multiraftd/multiraftd/test/tools/powercut/forgetful"
)

// readyMax is how long a cluster may take until all partitions accept records. It allows for
// Kafka's log recovery after a power cut.
const readyMax = 3 * time.Minute

// cutOnce starts a new cluster and simulates one power cut.
func cutOnce(ctx context.Context, o options, s system) (got outcome, err error) {
	dir, err := os.MkdirTemp("", "multiraftd-powercut-")
	if err != nil {
		return got, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	disk, err := newDisk(filepath.Join(dir, "disk"))
	if err != nil {
		return got, err
	}
	defer func() { err = errors.Join(err, disk.Close()) }()
	at := place{bin: o.bin, dir: dir, disk: disk.Dir}
	if err := at.findAddresses(); err != nil {
		return got, err
	}
	c, err := s.make(ctx, at)
	if err != nil {
		return got, err
	}
	return through(ctx, c, disk, at.clients, o.load/2+rand.N(o.load/2))
}

// newDisk starts another instance of this program to serve the simulated disk.
func newDisk(folder string) (*forgetful.Process, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	if err := os.Mkdir(folder, 0o755); err != nil {
		return nil, err
	}
	return forgetful.Launch(exec.Command(self, asDisk, folder))
}

// through starts the cluster and the load, cuts the power after the given time, restarts the
// cluster and verifies the records.
func through(ctx context.Context, c cluster, disk *forgetful.Process, addrs []string, after time.Duration) (got outcome, err error) {
	starting, cancel := context.WithTimeout(ctx, readyMax)
	defer cancel()
	if err := c.start(starting); err != nil {
		return got, errors.Join(err, c.kill())
	}
	l, err := begin(starting, addrs)
	if err == nil {
		err = disk.Sync() // make the setup durable, as on a long-running cluster
	}
	if err != nil {
		return got, errors.Join(err, c.kill())
	}
	l.run(ctx, after, c.kill)
	if err := errors.Join(l.err, disk.Cut()); err != nil {
		return got, err
	}
	again, cancel := context.WithTimeout(ctx, readyMax)
	defer cancel()
	if err = c.start(again); err == nil {
		got, err = l.verify(again, addrs)
	}
	return got, errors.Join(err, c.kill())
}
