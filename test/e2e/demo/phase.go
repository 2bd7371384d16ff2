package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

const (
	healthWaitMax = 60 * time.Second // how long to wait for the cluster to become healthy
	// How long to wait for the first acknowledgment after a kill.
	ackWaitMax         = 30 * time.Second
	leaderPollInterval = 50 * time.Millisecond
)

// failoverRun appends the input to one topic while leaders are killed, and then reads it back.
type failoverRun struct {
	cluster      *localcluster.Cluster
	input        inputFile
	dir          string
	topic        string
	partitions   int
	leaderKills  int
	killInterval time.Duration
	verify       func(context.Context, *failoverRun) error
}

func (p *failoverRun) String() string {
	if p.partitions == 1 {
		return "1 partition"
	}
	return fmt.Sprintf("%d partitions", p.partitions)
}

func (p *failoverRun) run(ctx context.Context) error {
	if err := p.waitHealthy(ctx); err != nil {
		return err
	}
	if err := p.createTopic(ctx); err != nil {
		return err
	}

	began := time.Now()
	gaps, err := p.appendWhileKillingLeaders(ctx)
	if err != nil {
		return err
	}

	printResult("%s: %d records appended in %.1f s, through %d kills of the leader",
		p, p.input.lines, time.Since(began).Seconds(), len(gaps))
	if err := p.waitHealthy(ctx); err != nil {
		return err
	}
	if err := p.verify(ctx, p); err != nil {
		return err
	}

	slices.Sort(gaps)
	printResult("%s: SIGKILL to first new acknowledgement: median %s, max %s",
		p, formatSeconds(median(gaps)), formatSeconds(gaps[len(gaps)-1]))
	return nil
}

func (p *failoverRun) createTopic(ctx context.Context) error {
	out, err := p.cluster.MrctlCommand(ctx, "topic", "create", p.topic, "--partitions", fmt.Sprint(p.partitions),
		"--replicas", "3").CombinedOutput()
	if err != nil {
		return fmt.Errorf("creating topic %s: %w: %s", p.topic, err, out)
	}
	return nil
}

func (p *failoverRun) waitHealthy(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, healthWaitMax)
	defer cancel()
	return p.cluster.WaitHealthy(ctx)
}

// appendWhileKillingLeaders appends the input while leaders are killed, and returns how long
// appends stalled after each kill. The append is rate-limited, so that it ends two kill intervals
// after the last kill.
func (p *failoverRun) appendWhileKillingLeaders(ctx context.Context) ([]time.Duration, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	a, err := p.startAppend(ctx)
	if err != nil {
		return nil, err
	}

	gaps, killErr := p.killLeadersPeriodically(ctx, a)
	if killErr != nil {
		cancel()
	}

	<-a.exited
	switch {
	case killErr != nil:
		return nil, fmt.Errorf("%w (last output of mrctl append: %s)", killErr, lastLine(a.stderr.String()))
	case a.exitErr != nil:
		return nil, fmt.Errorf("mrctl append: %w: %s", a.exitErr, lastLine(a.stderr.String()))
	}

	if want := fmt.Sprintf("appended %d records", p.input.lines); lastLine(a.stderr.String()) != want {
		return nil, fmt.Errorf("mrctl append ends with %q, not with %q", lastLine(a.stderr.String()), want)
	}
	return gaps, a.ackTracker.checkCountAndQuorum(p.input.lines)
}

// appendProcess is a running `mrctl append`.
type appendProcess struct {
	ackTracker *ackTracker
	stderr     bytes.Buffer  // safe to read only after exited is closed
	exited     chan struct{} // closed when the process has exited and err is set
	exitErr    error
}

func (p *failoverRun) startAppend(ctx context.Context) (*appendProcess, error) {
	rate := float64(p.input.lines) / (float64(p.leaderKills+2) * p.killInterval.Seconds())
	args := []string{
		"append", p.topic, "--receipt", "--rate", fmt.Sprint(int(rate) + 1), "--timeout", ackWaitMax.String(),
		"--input", "bytes", // a few lines of Go's source end in CR LF
	}
	if p.partitions == 1 {
		args = append(args, "--partition", "0")
	}

	in, err := os.Open(p.input.path)
	if err != nil {
		return nil, fmt.Errorf("opening the input: %w", err)
	}
	defer in.Close() // Closing is safe: the mrctl process has its own descriptor for the file.

	a := &appendProcess{ackTracker: newAckTracker(), exited: make(chan struct{})}
	cmd := p.cluster.MrctlCommand(ctx, args...)
	cmd.Stdin = in
	cmd.Stderr = &a.stderr

	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, fmt.Errorf("making a pipe: %w", err)
	}
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("starting mrctl append: %w", err)
	}

	go a.readAcks(cmd, out)
	return a, nil
}

func (a *appendProcess) readAcks(cmd *exec.Cmd, out io.Reader) {
	err := a.ackTracker.readAll(out)
	if err != nil {
		err = errors.Join(err, cmd.Process.Kill())
	}
	a.exitErr = errors.Join(err, cmd.Wait())
	close(a.exited)
}

// killLeadersPeriodically kills and restarts a leader at fixed intervals, cycling through the
// partitions.
func (p *failoverRun) killLeadersPeriodically(ctx context.Context, a *appendProcess) ([]time.Duration, error) {
	var gaps []time.Duration
	next := time.Now()
	for k := range p.leaderKills {
		next = next.Add(p.killInterval)
		if err := sleepUnlessAppendExits(ctx, a, time.Until(next)); err != nil {
			return nil, fmt.Errorf("after %d of %d kills: %w", k, p.leaderKills, err)
		}

		gap, err := p.killLeaderOnce(ctx, a, k%p.partitions)
		if err != nil {
			return nil, fmt.Errorf("kill %d of %d: %w", k+1, p.leaderKills, err)
		}
		gaps = append(gaps, gap)
	}
	return gaps, nil
}

var errAppendEndedEarly = errors.New("the append ended before all kills were done")

// sleepUnlessAppendExits sleeps for d. It fails if the append process exits first.
func sleepUnlessAppendExits(ctx context.Context, a *appendProcess, d time.Duration) error {
	t := time.NewTimer(d)
	defer t.Stop()

	select {
	case <-t.C:
		return nil
	case <-a.exited:
		return errors.Join(errAppendEndedEarly, a.exitErr)
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (p *failoverRun) killLeaderOnce(ctx context.Context, a *appendProcess, partition int) (time.Duration, error) {
	node, term, err := p.waitStableLeader(ctx, a, partition)
	if err != nil {
		return 0, err
	}

	seen := a.ackTracker.watchForNewTerm(partition, term)
	killed, err := p.cluster.Kill(node)
	if err != nil {
		return 0, err
	}

	gap, err := awaitAck(ctx, a, seen, killed)
	if err != nil {
		return 0, fmt.Errorf("node %d, which led partition %d in term %d: %w", node, partition, term, err)
	}

	logProgress("killed node %d, leader of partition %d in term %d: "+
		"appends went on after %s in term %d (%d records acknowledged)",
		node, partition, term, formatSeconds(gap), a.ackTracker.highestTerm(partition), a.ackTracker.ackedRecordCount())
	if err := sleepUnlessAppendExits(ctx, a, time.Until(killed.Add(p.killInterval*2/5))); err != nil {
		return 0, err
	}
	return gap, p.cluster.Start(node)
}

// waitStableLeader waits until the cluster is healthy and the partition's leader has acknowledged
// an append in its current Raft term. It returns the leader's node ID and term.
func (p *failoverRun) waitStableLeader(
	ctx context.Context, a *appendProcess, partition int,
) (node int, term uint64, err error) {
	if err := p.waitHealthy(ctx); err != nil {
		return 0, 0, err
	}

	ctx, cancel := context.WithTimeout(ctx, healthWaitMax)
	defer cancel()

	for {
		node, term, err = p.cluster.Leader(ctx, p.topic, partition)
		if err != nil {
			return 0, 0, err
		}
		if node != 0 && term == a.ackTracker.highestTerm(partition) {
			return node, term, nil
		}
		if err := sleepUnlessAppendExits(ctx, a, leaderPollInterval); err != nil {
			return 0, 0, fmt.Errorf("waiting for a leader (now node %d, term %d; receipts carry term %d): %w",
				node, term, a.ackTracker.highestTerm(partition), err)
		}
	}
}

func awaitAck(
	ctx context.Context, a *appendProcess, ackTimes <-chan time.Time, killedAt time.Time,
) (time.Duration, error) {
	t := time.NewTimer(ackWaitMax)
	defer t.Stop()

	select {
	case at := <-ackTimes:
		if at.Before(killedAt) {
			return 0, errors.New("leadership moved by itself right before the kill: run it again")
		}
		return at.Sub(killedAt), nil
	case <-t.C:
		return 0, fmt.Errorf("no acknowledgement within %s", ackWaitMax)
	case <-a.exited:
		return 0, errors.Join(errAppendEndedEarly, a.exitErr)
	case <-ctx.Done():
		return 0, ctx.Err()
	}
}

// median returns the median of ds, which must be sorted.
func median(ds []time.Duration) time.Duration {
	return (ds[(len(ds)-1)/2] + ds[len(ds)/2]) / 2
}

func formatSeconds(d time.Duration) string { return fmt.Sprintf("%.3f s", d.Seconds()) }

func lastLine(s string) string {
	s = strings.TrimRight(s, "\n")
	return s[strings.LastIndexAny(s, "\n\r")+1:]
}
