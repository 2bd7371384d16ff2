package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

type options struct {
	binDir     string
	dir        string
	keepDir    bool
	inputLines int // the number of input lines to use; 0 means all
	// leaderKills is how many times the leader is killed in the one-partition phase. The
	// three-partition phase has a quarter as many kills.
	leaderKills  int
	killInterval time.Duration // time between kills
}

func main() {
	var o options
	flag.StringVar(&o.binDir, "bin", "bin", "directory with multiraftd and mrctl")
	flag.StringVar(&o.dir, "dir", "", "directory for input, output, data and logs (default: a temporary directory)")
	flag.BoolVar(&o.keepDir, "keep", false, "keep that directory")
	flag.IntVar(&o.inputLines, "lines", 0, "lines of input (0: all of the toolchain's source)")
	flag.IntVar(&o.leaderKills, "kills", 12, "kills of the leader while appending to one partition")
	flag.DurationVar(&o.killInterval, "every", 5*time.Second, "time from kill to kill")
	flag.Parse()
	if flag.NArg() > 0 || o.inputLines < 0 || o.leaderKills < 1 || o.killInterval <= 0 {
		flag.Usage()
		os.Exit(2)
	}

	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	err := run(ctx, o)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "demo:", err)
		os.Exit(1)
	}
}

// run runs the demo in a scratch directory. It removes the directory afterwards, unless the demo
// failed or the user gave -keep or -dir.
func run(ctx context.Context, o options) (err error) {
	if o.dir == "" {
		o.dir, err = os.MkdirTemp("", "multiraftd-demo-")
		if err != nil {
			return fmt.Errorf("creating a temporary directory: %w", err)
		}
	} else {
		o.keepDir = true
	}
	defer func() {
		if o.keepDir || err != nil {
			logProgress("data, logs, input and output are in %s", o.dir)
		} else {
			err = os.RemoveAll(o.dir)
		}
	}()

	in, err := writeInput(ctx, filepath.Join(o.dir, "input"), o.inputLines)
	if err != nil {
		return err
	}

	printResult("input: %d lines, %d bytes, the longest %d bytes", in.lines, in.bytes, in.longestLineBytes)
	return runFailoverDemos(ctx, o, in)
}

// runFailoverDemos runs the one-partition phase and the three-partition phase on one cluster.
func runFailoverDemos(ctx context.Context, o options, in inputFile) (err error) {
	c, err := localcluster.New(localcluster.Config{Bin: o.binDir, Dir: o.dir})
	if err != nil {
		return err
	}
	defer func() {
		if closed := errors.Join(c.UnexpectedExitError(), c.Close()); err == nil {
			err = closed
		}
	}()

	if err := c.StartAll(); err != nil {
		return err
	}

	for _, p := range []failoverRun{
		{topic: "one", partitions: 1, leaderKills: o.leaderKills, verify: verifyOnePartition},
		{topic: "three", partitions: 3, leaderKills: (o.leaderKills + 3) / 4, verify: verifyThreePartitions},
	} {
		p.cluster = c
		p.input = in
		p.killInterval = o.killInterval
		p.dir = o.dir
		if err := p.run(ctx); err != nil {
			return fmt.Errorf("%s: %w", &p, err)
		}
	}

	return nil
}

func printResult(format string, args ...any) { fmt.Printf(format+"\n", args...) }
func logProgress(format string, args ...any) { fmt.Fprintf(os.Stderr, format+"\n", args...) }
