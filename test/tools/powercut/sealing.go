package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"time"
)

const (
	// smallDiskBytes gives journal segments of 1 MiB, so that a few seconds of load are sealed and
	// merged.
	smallDiskBytes    = 256 << 20
	smallSegmentBytes = 1 << 20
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
	c.SetMrctl("")
	for i, addr := range c.layout.clientAddrs {
		c.SetBinary(i+1, "")
		c.SetNodeFlags(i+1, []string{"--kafka-addr", addr, "--seal-after", "0"})
	}
}

// prepareCut waits until a node has a sealed file.
func (c sealingCluster) prepareCut(ctx context.Context) error {
	return poll(ctx, "no node has written a sealed file", func() (bool, error) {
		files, err := filepath.Glob(filepath.Join(c.layout.dataDir, "*", "sealed", "*"))
		return len(files) > 0, err
	})
}

func poll(ctx context.Context, failure string, isDone func() (bool, error)) error {
	for {
		if done, err := isDone(); done || err != nil {
			return err
		}

		select {
		case <-ctx.Done():
			return fmt.Errorf("%s: %w", failure, ctx.Err())
		case <-time.After(pollInterval):
		}
	}
}

// reusingCluster loses power while its journal segments overwrite deleted ones.
type reusingCluster struct{ sealingCluster }

func newReusingCluster(ctx context.Context, layout clusterLayout) (cluster, error) {
	c, err := newSealingCluster(ctx, layout)
	if err != nil {
		return nil, err
	}
	return reusingCluster{c.(sealingCluster)}, nil
}

// prepareCut waits until the newest segments of a majority have been spare files.
func (c reusingCluster) prepareCut(ctx context.Context) error {
	var spares []fs.FileInfo
	return poll(ctx, "no majority is overwriting spare files", func() (bool, error) {
		dirs, err := filepath.Glob(filepath.Join(c.layout.dataDir, "*", "journal"))
		overwriting := 0
		for i := 0; i < len(dirs) && err == nil; i++ {
			var files []fs.FileInfo
			files, err = statFiles(dirs[i])
			for _, f := range files {
				if filepath.Ext(f.Name()) == ".spare" && !containsFile(spares, f) {
					spares = append(spares, f)
				}
			}

			// A new file can get the inode of a removed one, but does not start at full size.
			if n := len(files); n > 0 && containsFile(spares, files[n-1]) && files[n-1].Size() >= smallSegmentBytes {
				overwriting++
			}
		}
		return overwriting > serverCount/2, err
	})
}

func containsFile(files []fs.FileInfo, f fs.FileInfo) bool {
	return slices.ContainsFunc(files, func(other fs.FileInfo) bool { return os.SameFile(f, other) })
}

// statFiles returns the files of a directory by name, without those that disappear meanwhile.
func statFiles(dir string) (files []fs.FileInfo, err error) {
	entries, err := os.ReadDir(dir)
	for _, entry := range entries {
		if info, statErr := entry.Info(); statErr == nil {
			files = append(files, info)
		} else if !errors.Is(statErr, fs.ErrNotExist) {
			return nil, statErr
		}
	}
	return files, err
}

// convertingCluster starts with the last release without sealed files, and is upgraded with a full
// stop before the cut.
type convertingCluster struct{ sealingCluster }

func newConvertingCluster(ctx context.Context, layout clusterLayout) (cluster, error) {
	c, err := newMultiraftdCluster(ctx, layout)
	if err != nil {
		return nil, err
	}

	converting := convertingCluster{sealingCluster{c.(multiraftdCluster), layout}}
	converting.SetMrctl(filepath.Join(layout.binDir, "v9", "mrctl"))
	for id := 1; id <= serverCount; id++ {
		converting.SetBinary(id, filepath.Join(layout.binDir, "v9", "multiraftd"))
	}
	return converting, nil
}

func (c convertingCluster) prepareCut(ctx context.Context) error {
	c.useThisBuild()
	for id := 1; id <= serverCount; id++ {
		if _, err := c.Stop(id); err != nil {
			return err
		}
	}
	if err := c.start(ctx); err != nil {
		return err
	}

	err := c.sealingCluster.prepareCut(ctx)
	time.Sleep(rand.N(conversionTimeMax))
	return err
}
