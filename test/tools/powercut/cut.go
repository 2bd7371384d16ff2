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

// clusterReadyTimeout is how long a cluster may take until all partitions accept records. It allows
// for Kafka's log recovery after a power cut.
const clusterReadyTimeout = 3 * time.Minute

// runPowerCutRound starts a new cluster and simulates one power cut.
func runPowerCutRound(ctx context.Context, o options, s systemUnderTest) (got recordCounts, err error) {
	dir, err := os.MkdirTemp("", "multiraftd-powercut-")
	if err != nil {
		return got, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()

	disk, err := startDiskServer(filepath.Join(dir, "disk"))
	if err != nil {
		return got, err
	}
	defer func() { err = errors.Join(err, disk.Close()) }()

	if s.diskBytes > 0 {
		if err := disk.ReportSize(s.diskBytes); err != nil {
			return got, err
		}
	}

	layout := clusterLayout{binDir: o.binDir, workDir: dir, dataDir: disk.Dir}
	if err := layout.allocateAddresses(); err != nil {
		return got, err
	}

	c, err := s.newCluster(ctx, layout)
	if err != nil {
		return got, err
	}
	return runLoadAndCutPower(ctx, c, disk, layout.clientAddrs, o.loadDurationMax/2+rand.N(o.loadDurationMax/2))
}

// startDiskServer starts a second process of this program. That process serves a file system that
// can discard unsynced writes, to simulate a power cut.
func startDiskServer(dir string) (*forgetful.Process, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	if err := os.Mkdir(dir, 0o755); err != nil {
		return nil, err
	}
	return forgetful.Launch(exec.Command(self, diskServerSubcommand, dir))
}

// runLoadAndCutPower starts the cluster and the load, cuts the power after the given time, restarts
// the cluster and verifies the records.
func runLoadAndCutPower(
	ctx context.Context, c cluster, disk *forgetful.Process, addrs []string, loadDuration time.Duration,
) (got recordCounts, err error) {
	starting, cancel := context.WithTimeout(ctx, clusterReadyTimeout)
	defer cancel()

	if err := c.start(starting); err != nil {
		return got, errors.Join(err, c.kill())
	}

	l, err := createTopicAndProducer(starting, addrs)
	if err == nil {
		err = disk.Sync() // make the setup durable, as on a long-running cluster
	}
	if err != nil {
		return got, errors.Join(err, c.kill())
	}

	l.produceUntilPowerCut(ctx, loadDuration, func() (err error) {
		if p, ok := c.(preparer); ok {
			err = p.prepareCut(starting)
		}
		return errors.Join(err, c.kill())
	})

	cutPower := disk.CutPower
	if _, isReusing := c.(reusingCluster); isReusing { // a torn write leaves old frames instead of zeros
		cutPower = disk.CutPowerWithTornWrites
	}
	if err := errors.Join(l.err, cutPower()); err != nil {
		return got, err
	}

	restarting, cancel := context.WithTimeout(ctx, clusterReadyTimeout)
	defer cancel()

	if err = c.start(restarting); err == nil {
		got, err = l.verifyProducedRecords(restarting, addrs)
	}
	return got, errors.Join(err, c.kill())
}
