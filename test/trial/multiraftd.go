package trial

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

const clusterHealthTimeout = 60 * time.Second

// Config describes one benchmark run of multiraftd.
type Config struct {
	BinDir      string   // directory of multiraftd and mrctl
	ServerFlags []string // additional flags for `multiraftd start`
	MrbenchDir  string   // directory of mrbench
	MrbenchArgs []string // arguments for `mrbench append`, without --addr
}

// BenchmarkMultiraftd starts a new three-node cluster, runs "mrbench append" against it once, and
// returns the results.
func BenchmarkMultiraftd(ctx context.Context, config Config) (f Results, err error) {
	dir, err := os.MkdirTemp("", "multiraftd-trial-")
	if err != nil {
		return Results{}, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()

	err = WithCluster(ctx, localcluster.Config{Bin: config.BinDir, Dir: dir, Flags: config.ServerFlags},
		func(c *localcluster.Cluster) error {
			f, err = RunLoadGenerator(exec.CommandContext(ctx, filepath.Join(config.MrbenchDir, "mrbench"),
				append([]string{"append", "--addr", c.ClientAddrsFlagValue(), "-o", "json"}, config.MrbenchArgs...)...))
			return err
		})
	return f, err
}

// WithCluster starts a cluster, calls f once it is healthy, and kills it. It fails if a node exited
// unexpectedly.
func WithCluster(ctx context.Context, config localcluster.Config, f func(*localcluster.Cluster) error) (err error) {
	c, err := localcluster.New(config)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()

	if err := c.StartAll(); err != nil {
		return err
	}

	waiting, cancel := context.WithTimeout(ctx, clusterHealthTimeout)
	defer cancel()

	if err := c.WaitHealthy(waiting); err != nil {
		return err
	}
	return errors.Join(f(c), c.UnexpectedExitError())
}

// RunLoadGenerator runs a load generator to completion and parses its report.
func RunLoadGenerator(cmd *exec.Cmd) (Results, error) {
	output, err := cmd.Output()
	name := filepath.Base(cmd.Path)
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return Results{}, fmt.Errorf("%s: %w: %s", name, err, exit.Stderr)
	}
	if err != nil {
		return Results{}, fmt.Errorf("%s: %w", name, err)
	}

	f, err := ParseReport(output)
	if err != nil {
		return Results{}, fmt.Errorf("%s: %w", name, err)
	}
	return f, nil
}
