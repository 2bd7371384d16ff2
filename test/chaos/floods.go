package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"time"
)

const (
	// normalLoadFractionOfPeak is the append rate of the normal clients that run alongside a
	// flood, as a fraction of the cluster's peak rate.
	normalLoadFractionOfPeak = 0.25
	normalLoadTopic          = "others"
	memorySampleInterval     = 200 * time.Millisecond
)

// floodKinds lists the attacks that the flood command (test/chaos/flood) can run, from the lowest
// protocol layer to the highest.
var floodKinds = []string{
	"silence", "connections", "streams", "resets", "pings", "headers", "garbage", "elements", "unfinished",
	"slow-readers", "deaf-appends",
	"unknown-groups", "refused-frames", "empty-frames",
}

// floodResult is the effect of one kind of flood on the flooded node and on the well-behaved
// clients.
type floodResult struct {
	kind                      string
	floodOperationCount       uint64
	withoutFlood, duringFlood mrbenchReport // results of the well-behaved clients' load
	extraCPUCores             float64       // additional CPU use of the flooded node
	peakResidentBytes         int64
}

// throughputVersusBaseline returns the well-behaved clients' append rate during the flood, as a
// fraction of their rate without the flood.
func (f floodResult) throughputVersusBaseline() float64 {
	return f.duringFlood.Append.PerSecond / f.withoutFlood.Append.PerSecond
}

// runFloods floods one node with each kind of flood, while regular clients append to all nodes. The
// floods run at the lowest priority, because a real attacker would not use the cluster's CPUs.
func runFloods(ctx context.Context, st *scenarioEnv) (result string, err error) {
	c, err := st.newCluster(3, 0)
	if err != nil {
		return "", err
	}
	defer c.close(&err)

	if err := c.start(ctx); err != nil {
		return "", err
	}

	peak, err := c.measurePeakRate(ctx, st.partitions, 3*st.floodDuration)
	if err != nil {
		return "", err
	}

	at, err := c.createFloodTopic(ctx)
	if err != nil {
		return "", err
	}

	var worst floodResult
	for i, kind := range st.floodKinds {
		f, err := c.measureFlood(ctx, st, kind, append(at, "-from", fmt.Sprintf("127.0.1.%d", i+1)),
			normalLoadFractionOfPeak*peak)
		if err != nil {
			return "", fmt.Errorf("%s: %w", kind, err)
		}

		logProgress("%-14s %9d times: others got %5.1f %%, p99 %6.1f ms (%.1f alone); "+
			"the node took %+.2f cores, %d MiB at most",
			f.kind, f.floodOperationCount, 100*f.throughputVersusBaseline(), f.duringFlood.Append.Latency.P99,
			f.withoutFlood.Append.Latency.P99, f.extraCPUCores, f.peakResidentBytes>>20)
		if worst.kind == "" || f.throughputVersusBaseline() < worst.throughputVersusBaseline() {
			worst = f
		}
	}

	if err := c.waitHealthy(ctx); err != nil {
		return "", err
	}

	return fmt.Sprintf(
		"%d floods of one node beside %.0f records/s (%.0f %% of the peak): others got at least %.1f %% (%s)",
		len(st.floodKinds), normalLoadFractionOfPeak*peak, 100*normalLoadFractionOfPeak,
		100*worst.throughputVersusBaseline(), worst.kind), nil
}

// createFloodTopic creates a topic of a few MiB. It returns the flags that make the flood command
// (test/chaos/flood) target node 1, the topic and the topic's Raft group.
func (c *cluster) createFloodTopic(ctx context.Context) (args []string, err error) {
	var cl struct {
		ID string `json:"cluster_id"`
	}
	if err := c.runMrctlJSON(ctx, &cl, "cluster", "status"); err != nil {
		return nil, err
	}
	if _, err := c.runMrctl(ctx, "topic", "create", "big", "--partitions", "1", "--replicas", "3"); err != nil {
		return nil, err
	}
	if err := c.Command(ctx, "mrbench", "append", "--addr", c.ClientAddrsFlagValue(), "--topic", "big",
		"--size", "65536", "--records", "320").Run(); err != nil {
		return nil, fmt.Errorf("filling a topic: %w", err)
	}

	var topic struct {
		ID         uint64 `json:"id"`
		Partitions []partitionInfo
	}
	if err := c.runMrctlJSON(ctx, &topic, "topic", "describe", "big"); err != nil {
		return nil, err
	}

	return []string{"-client", c.ClientAddr(1), "-peer", c.PeerAddr(1), "-node", "1", "-cluster", cl.ID,
		"-topic", fmt.Sprint(topic.ID), "-group", fmt.Sprint(topic.Partitions[0].Group)}, nil
}

// measureFlood runs the append load of well-behaved clients twice: first alone, and then while a
// flood of the given kind hits node 1.
func (c *cluster) measureFlood(
	ctx context.Context, st *scenarioEnv, kind string, args []string, rate float64,
) (f floodResult, err error) {
	f.kind = kind
	cores, err := c.runFixedRateLoad(ctx, st, rate, &f.withoutFlood, nil)
	if err != nil {
		return f, err
	}

	cmd := exec.CommandContext(ctx, "nice", append(
		[]string{"-n", fmt.Sprint(st.floodNiceLevel), filepath.Join(st.binDir, "flood"), "-kind", kind}, args...)...)
	var out, stderr bytes.Buffer
	cmd.Stdout = &out
	cmd.Stderr = &stderr

	in, err := cmd.StdinPipe()
	if err != nil {
		return f, fmt.Errorf("making a pipe: %w", err)
	}
	if err := cmd.Start(); err != nil {
		return f, fmt.Errorf("starting the flood: %w", err)
	}

	during, err := c.runFixedRateLoad(ctx, st, rate, &f.duringFlood, &f.peakResidentBytes)
	err = errors.Join(err, stopFlood(cmd, in))
	if err != nil {
		return f, fmt.Errorf("%w: %s", err, stderr.Bytes())
	}

	f.extraCPUCores = during - cores
	var did struct{ Did uint64 }
	if err := json.Unmarshal(out.Bytes(), &did); err != nil {
		return f, fmt.Errorf("reading what the flood did, %q: %w", out.Bytes(), err)
	}

	f.floodOperationCount = did.Did
	if f.floodOperationCount == 0 {
		return f, errors.New("the flood did nothing")
	}
	return f, nil
}

func stopFlood(cmd *exec.Cmd, in io.Closer) error { return errors.Join(in.Close(), cmd.Wait()) }

// runFixedRateLoad appends at a fixed rate and returns the number of CPU cores that node 1 used. If
// peakMemory is not nil, it receives that node's peak resident bytes.
func (c *cluster) runFixedRateLoad(
	ctx context.Context, st *scenarioEnv, rate float64, report *mrbenchReport, peakMemory *int64,
) (cores float64, err error) {
	before, err := cpuTime(c.PID(1))
	if err != nil {
		return 0, err
	}

	began := time.Now()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	peakBytes := make(chan int64, 1)
	go func() { peakBytes <- c.samplePeakMemory(ctx, 1) }()
	out, err := c.Command(ctx, "mrbench", "append", "--addr", c.ClientAddrsFlagValue(), "--topic", normalLoadTopic,
		"--create", "--partitions", fmt.Sprint(st.partitions),
		"--replicas", "3", "--size", "16", "--rate", fmt.Sprint(rate), "--duration", st.floodDuration.String(),
		"--verify", "-o", "json").Output()
	if err != nil {
		return 0, fmt.Errorf("mrbench: %w", err)
	}

	r, err := parseBenchReport(out)
	if err != nil {
		return 0, err
	}

	*report = *r
	after, err := cpuTime(c.PID(1))
	cores = float64(after-before) / float64(time.Since(began))
	cancel()
	if most := <-peakBytes; peakMemory != nil {
		*peakMemory = most
	}
	return cores, err
}

// samplePeakMemory samples a node's resident memory until ctx is done, and returns the maximum.
func (c *cluster) samplePeakMemory(ctx context.Context, id int) (peakBytes int64) {
	pid := c.PID(id)
	for {
		// Ignore errors: other checks detect a node that has exited.
		if n, err := residentBytes(pid); err == nil {
			peakBytes = max(peakBytes, n)
		}
		if sleepWithContext(ctx, memorySampleInterval) != nil {
			return peakBytes
		}
	}
}
