package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strings"
	"time"
)

// loadGenerator is a running `mrbench append --verify`, which reads all records back before it
// exits.
type loadGenerator struct {
	stdin          io.Closer
	stdout, stderr bytes.Buffer  // safe to read only after exited is closed
	exited         chan struct{} // closed when mrbench has exited and err is set
	exitErr        error
}

// mrbenchReport is the output of `mrbench -o json`.
type mrbenchReport struct {
	Append struct {
		Records   uint64
		PerSecond float64 `json:"records_per_s"`
		Errors    uint64
		Latency   struct{ P99, Max float64 } `json:"latency_ms"`
	}
	Stops struct {
		All        appendStall
		Partitions []appendStall
		Listed     []appendStall
	}
	Verify *struct{ Acknowledged, Missing, Doubled, Changed, Reordered uint64 }
}

type appendStall struct {
	Partition int
	Millis    float64 `json:"ms"`
	At        time.Time
}

func (s appendStall) duration() time.Duration {
	return time.Duration(s.Millis * float64(time.Millisecond))
}

// startLoad creates a topic and appends to it until stopAndVerify is called. It returns once every
// partition has records.
func (c *cluster) startLoad(ctx context.Context, topic string, partitions int, args ...string) (*loadGenerator, error) {
	all := append([]string{
		"append", "--addr", c.ClientAddrsFlagValue(), "--topic", topic,
		"--create", "--partitions", fmt.Sprint(partitions), "--replicas", "3",
		"--until-eof", "--verify", "-o", "json",
	}, args...)

	l := &loadGenerator{exited: make(chan struct{})}
	cmd := c.Command(ctx, "mrbench", all...)
	cmd.Stdout = &l.stdout
	cmd.Stderr = &l.stderr

	in, err := cmd.StdinPipe()
	if err != nil {
		return nil, fmt.Errorf("making a pipe: %w", err)
	}

	l.stdin = in
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("starting mrbench: %w", err)
	}

	go l.wait(cmd)
	return l, l.waitStarted(ctx, c, topic)
}

func (l *loadGenerator) wait(cmd *exec.Cmd) {
	l.exitErr = cmd.Wait()
	close(l.exited)
}

var errLoadEnded = errors.New("the load ended by itself")

// waitStarted waits until every partition has records.
func (l *loadGenerator) waitStarted(ctx context.Context, c *cluster, topic string) error {
	return waitUntil(ctx, "the load is running", func() (bool, error) {
		select {
		case <-l.exited:
			return false, fmt.Errorf("%w: %w: %s", errLoadEnded, l.exitErr, l.stderr.String())
		default:
		}

		parts, err := c.describeTopic(ctx, topic)
		if err != nil && ctx.Err() == nil && strings.Contains(err.Error(), "UNKNOWN_TOPIC") {
			return false, nil // The topic is still being created.
		}

		for _, p := range parts {
			if p.HighWatermark == 0 {
				return false, err
			}
		}
		return len(parts) > 0, err
	})
}

// stopAndVerify stops the load and returns its report. It fails unless every acknowledged record
// was read back exactly once and in order.
func (l *loadGenerator) stopAndVerify() (*mrbenchReport, error) {
	select {
	case <-l.exited:
		return nil, fmt.Errorf("%w: %w: %s", errLoadEnded, l.exitErr, l.stderr.String())
	default:
	}

	if err := l.stdin.Close(); err != nil {
		return nil, fmt.Errorf("ending mrbench: %w", err)
	}

	<-l.exited
	r, err := parseBenchReport(l.stdout.Bytes())
	switch {
	case l.exitErr != nil:
		return nil, fmt.Errorf("mrbench: %w: %s%s", l.exitErr, l.stdout.Bytes(), l.stderr.Bytes())
	case err != nil:
		return nil, err
	case r.Verify == nil || r.Verify.Acknowledged == 0 || r.Verify.Acknowledged != r.Append.Records ||
		len(r.Stops.Partitions) == 0:
		return nil, fmt.Errorf("mrbench verified nothing, or not all: %s", l.stdout.Bytes())
	case r.Verify.Missing+r.Verify.Doubled+r.Verify.Changed+r.Verify.Reordered > 0:
		return nil, fmt.Errorf("mrbench found faults and ended with 0: %s", l.stdout.Bytes())
	}

	return r, nil
}

func parseBenchReport(out []byte) (*mrbenchReport, error) {
	r := new(mrbenchReport)
	if err := json.Unmarshal(out, r); err != nil {
		return nil, fmt.Errorf("reading mrbench's report %q: %w", out, err)
	}
	return r, nil
}

// measurePeakRate returns the cluster's maximum rate of 16 B records per second, measured over d.
func (c *cluster) measurePeakRate(ctx context.Context, partitions int, d time.Duration) (float64, error) {
	out, err := c.Command(ctx, "mrbench", "append", "--addr", c.ClientAddrsFlagValue(), "--topic", "peak",
		"--create", "--partitions", fmt.Sprint(partitions),
		"--replicas", "3", "--size", "16", "--duration", d.String(), "-o", "json").Output()
	if err != nil {
		return 0, fmt.Errorf("mrbench: %w", err)
	}

	r, err := parseBenchReport(out)
	if err != nil {
		return 0, err
	}

	// A topic that can still be undeleted would prevent the removal of its nodes.
	_, err = c.runMrctl(ctx, "topic", "delete", "peak", "--now")
	return r.Append.PerSecond, err
}
