package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"time"
)

const (
	// smallDiskBytes gives journal segments of 1 MiB, so that a few seconds of load are sealed and
	// merged.
	smallDiskBytes = 256 << 20
	// conversionTimeMax is about the time that the conversion of a round's records takes.
	conversionTimeMax = 2 * time.Second
	pollInterval      = 20 * time.Millisecond
)

// preparer is a cluster that must reach some state under load before the power is cut.
type preparer interface {
	prepareCut(context.Context) error
}

// sealingCluster seals each segment as soon as it ends.
type sealingCluster struct {
	multiraftdCluster
	layout clusterLayout
}

func newSealingCluster(ctx context.Context, layout clusterLayout) (cluster, error) {
	c, err := newMultiraftdCluster(ctx, layout)
	if err != nil {
		return nil, err
	}

	s := sealingCluster{c.(multiraftdCluster), layout}
	s.useThisBuild()
	return s, nil
}

func (c sealingCluster) useThisBuild() {
	for i, addr := range c.layout.clientAddrs {
		c.SetBinary(i+1, "")
		c.SetNodeFlags(i+1, []string{"--kafka-addr", addr, "--seal-after", "0"})
	}
}

// prepareCut waits until a node has a sealed file.
func (c sealingCluster) prepareCut(ctx context.Context) error {
	for {
		files, err := filepath.Glob(filepath.Join(c.layout.dataDir, "*", "sealed", "*"))
		if err != nil || len(files) > 0 {
			return err
		}

		select {
		case <-ctx.Done():
			return fmt.Errorf("no node has written a sealed file: %w", ctx.Err())
		case <-time.After(pollInterval):
		}
	}
}

// convertingCluster starts with the last release without sealed files, and is upgraded before the cut.
type convertingCluster struct{ sealingCluster }

func newConvertingCluster(ctx context.Context, layout clusterLayout) (cluster, error) {
	c, err := newMultiraftdCluster(ctx, layout)
	if err != nil {
		return nil, err
	}

	converting := convertingCluster{sealingCluster{c.(multiraftdCluster), layout}}
	for id := 1; id <= serverCount; id++ {
		converting.SetBinary(id, filepath.Join(layout.binDir, "v9", "multiraftd"))
	}
	return converting, nil
}

func (c convertingCluster) prepareCut(ctx context.Context) error {
	c.useThisBuild()
	for id := 1; id <= serverCount; id++ {
		_, err := c.Stop(id)
		if err := errors.Join(err, c.start(ctx)); err != nil {
			return err
		}
	}

	if out, err := c.MrctlCommand(ctx, "cluster", "finalize").CombinedOutput(); err != nil {
		return fmt.Errorf("mrctl cluster finalize: %w: %s", err, out)
	}

	err := c.sealingCluster.prepareCut(ctx)
	time.Sleep(rand.N(conversionTimeMax))
	return err
}
