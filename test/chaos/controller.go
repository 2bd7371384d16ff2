package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

const (
	controllerTopicPartitions  = 6
	controllerLoadRate         = 3000 // records of 1 KiB per second
	controllerReplaceNodeAfter = 6 * time.Second
	// controllerWarmup is how long the load runs before partitions are moved, so that they have
	// data to copy.
	controllerWarmup = 3 * time.Second
)

// controllerKiller runs operations on a cluster and kills the controller's node during each.
type controllerKiller struct {
	*cluster
	topic              string
	operationSummaries []string // one summary per finished operation
}

// runControllerKillScenario runs joins, partition moves, a drain, a node replacement and a snapshot
// transfer. During each it kills the metadata leader, which runs the controller.
func runControllerKillScenario(ctx context.Context, st *scenarioEnv) (string, error) {
	members, err := st.withControllerKiller(ctx, "members", 3, 3, controllerReplaceNodeAfter,
		(*controllerKiller).runAllControllerOperations)
	if err != nil {
		return "", err
	}

	// The snapshot test needs a cluster with replica replacement disabled, because it keeps a
	// follower down for longer than controllerReplaceNodeAfter.
	filled, err := st.withControllerKiller(ctx, "snapshot", 5, 0, 0, (*controllerKiller).killDuringSnapshotTransfer)
	return "the controller's node killed with -9 in the middle: " + members + "; " + filled, err
}

// withControllerKiller starts a cluster in a subdirectory and passes a controllerKiller for that
// cluster to runOperations. It returns a summary of the operations that ran.
func (st *scenarioEnv) withControllerKiller(
	ctx context.Context,
	subdir string,
	nodes, joiners int,
	replaceAfter time.Duration,
	runOperations func(*controllerKiller, context.Context) error,
) (result string, err error) {
	own := *st
	own.dir = filepath.Join(st.dir, subdir)
	if err := os.Mkdir(own.dir, 0o755); err != nil {
		return "", fmt.Errorf("creating a temporary directory: %w", err)
	}

	c, err := own.newCluster(nodes, joiners, "--replace-after", replaceAfter.String(), "--snapshot-rate", "4MiB",
		"--election-timeout", "500ms")
	if err != nil {
		return "", err
	}
	defer c.close(&err)

	r := &controllerKiller{cluster: c, topic: "kept"}
	if err := c.start(ctx); err != nil {
		return "", err
	}

	err = runOperations(r, ctx)
	return strings.Join(r.operationSummaries, ", "), err
}

// runAllControllerOperations runs every kind of controller operation, under load.
func (r *controllerKiller) runAllControllerOperations(ctx context.Context) error {
	l, err := r.startLoad(ctx, r.topic, controllerTopicPartitions, "--size", "1024",
		"--rate", fmt.Sprint(controllerLoadRate), "--window", "65536")
	if err != nil {
		return err
	}

	for _, act := range []func(*controllerKiller, context.Context) error{
		(*controllerKiller).joinNodes,
		(*controllerKiller).movePartitions,
		(*controllerKiller).drainNode,
		(*controllerKiller).replaceDeadNode,
	} {
		if err := act(r, ctx); err != nil {
			return err
		}
	}

	rep, err := l.stopAndVerify()
	if err != nil {
		return err
	}

	r.operationSummaries = append(r.operationSummaries, fmt.Sprintf(
		"%d records verified, 0 missing, doubled, changed or reordered, longest stop of a partition %.0f ms",
		rep.Verify.Acknowledged, rep.Stops.Partitions[0].Millis))
	return nil
}

// killController finds the node that runs the controller, and kills and restarts it with
// forceControllerFailover.
func (r *controllerKiller) killController(ctx context.Context, operation string, done func() (bool, error)) error {
	s, err := r.status(ctx)
	if err != nil {
		return err
	}
	return r.forceControllerFailover(ctx, operation, s.MetadataLeader, done)
}

// forceControllerFailover kills the controller's node, waits until another node takes over, and
// restarts the killed node. The kill must interrupt the operation, so forceControllerFailover fails
// if done already returns true.
func (r *controllerKiller) forceControllerFailover(
	ctx context.Context, operation string, controller int, done func() (bool, error),
) error {
	if over, err := done(); err != nil || over {
		return errors.Join(err, fmt.Errorf("%s was over before the controller's node could be killed", operation))
	}
	if _, err := r.Kill(controller); err != nil {
		return err
	}

	began := time.Now()
	err := waitUntil(ctx, "another controller", func() (bool, error) {
		now, err := r.status(ctx)
		return err == nil && now.MetadataLeader != 0 && now.MetadataLeader != controller, nil
	})
	if err != nil {
		return err
	}

	logProgress("%s: node %d, which ran the controller, killed; another one after %s",
		operation, controller, formatSeconds(time.Since(began)))
	return r.Start(controller)
}

func (r *controllerKiller) recordOperationSummary(operation string, began time.Time) {
	r.operationSummaries = append(r.operationSummaries,
		fmt.Sprintf("%s %s", operation, formatSeconds(time.Since(began))))
	logProgress("%s: done", operation)
}

func (r *controllerKiller) joinNodes(ctx context.Context) error {
	for id := 4; id <= 5; id++ {
		began := time.Now()
		joined := fmt.Sprintf("as node %d", id)

		// Look up the controller before the join starts. A join finishes so quickly that a later
		// lookup would delay the kill until the join is over.
		s, err := r.status(ctx)
		if err != nil {
			return err
		}
		if err := r.Join(id, strings.Join([]string{r.PeerAddr(1), r.PeerAddr(2), r.PeerAddr(3)}, ",")); err != nil {
			return err
		}

		if err := r.forceControllerFailover(ctx, "join", s.MetadataLeader, func() (bool, error) {
			return strings.Contains(r.Log(id), joined), nil
		}); err != nil {
			return err
		}

		if err := errors.Join(r.waitForLogMessage(ctx, id, joined), r.waitHealthy(ctx)); err != nil {
			return err
		}
		r.recordOperationSummary("join", began)
	}
	return nil
}

// mrctlProcess is an mrctl command that runs in the background.
type mrctlProcess struct {
	cmd        *exec.Cmd
	output     bytes.Buffer
	exitResult chan error
}

func (c *cluster) startMrctl(ctx context.Context, args ...string) (*mrctlProcess, error) {
	o := &mrctlProcess{
		cmd:        c.MrctlCommand(ctx, append(args, "--timeout", operationTimeout)...),
		exitResult: make(chan error, 1),
	}
	o.cmd.Stdout = &o.output
	o.cmd.Stderr = &o.output
	if err := o.cmd.Start(); err != nil {
		return nil, fmt.Errorf("starting mrctl: %w", err)
	}

	go func() { o.exitResult <- o.cmd.Wait() }()
	return o, nil
}

func (o *mrctlProcess) exited() (bool, error) { return len(o.exitResult) > 0, nil }

func (o *mrctlProcess) wait() error {
	if err := <-o.exitResult; err != nil {
		return fmt.Errorf("mrctl %v: %w: %s", o.cmd.Args[1:], err, o.output.String())
	}
	return nil
}

// movePartitions moves two partitions. Each one gains replicas on two nodes that did not have it
// before.
func (r *controllerKiller) movePartitions(ctx context.Context) error {
	if err := sleepWithContext(ctx, controllerWarmup); err != nil {
		return err
	}

	for p := range 2 {
		began := time.Now()
		parts, err := r.describeTopic(ctx, r.topic)
		if err != nil {
			return err
		}

		to := []int{4, 5, parts[p].Replicas[p]}
		o, err := r.startMrctl(ctx, "partition", "move", r.topic, fmt.Sprint(p), "--to", formatIDList(to))
		if err != nil {
			return err
		}
		if err := r.waitForLearners(ctx, p); err != nil {
			return err
		}
		if err := r.killController(ctx, "move", o.exited); err != nil {
			return err
		}
		if err := errors.Join(o.wait(), r.waitHealthy(ctx)); err != nil {
			return err
		}
		r.recordOperationSummary("move", began)
	}

	return nil
}

// waitForLearners waits until partition p has learners, which shows that a move is in progress.
func (r *controllerKiller) waitForLearners(ctx context.Context, p int) error {
	return waitUntil(ctx, "the move is in progress", func() (bool, error) {
		parts, err := r.describeTopic(ctx, r.topic)
		return err == nil && len(parts[p].Learners) > 0, err
	})
}

// pickNonController returns the first of nodes that does not run the controller.
func (r *controllerKiller) pickNonController(ctx context.Context, nodes ...int) (int, error) {
	s, err := r.status(ctx)
	i := slices.IndexFunc(nodes, func(n int) bool { return n != s.MetadataLeader })
	return nodes[max(i, 0)], err
}

func (r *controllerKiller) drainNode(ctx context.Context) error {
	began := time.Now()
	n, err := r.pickNonController(ctx, 4, 5)
	if err != nil {
		return err
	}

	o, err := r.startMrctl(ctx, "node", "drain", fmt.Sprint(n))
	if err != nil {
		return err
	}

	if err := waitUntil(ctx, "the drain is in progress", func() (bool, error) {
		parts, err := r.describeTopic(ctx, r.topic)
		return err == nil && slices.ContainsFunc(parts, func(p partitionInfo) bool { return len(p.Learners) > 0 }), err
	}); err != nil {
		return err
	}

	if err := r.killController(ctx, "drain", o.exited); err != nil {
		return err
	}
	if err := errors.Join(o.wait(), r.waitHealthy(ctx)); err != nil {
		return err
	}

	// Return the node to service.
	if _, err := r.runMrctl(ctx, "node", "drain", fmt.Sprint(n), "--cancel"); err != nil {
		return err
	}

	r.recordOperationSummary("drain", began)
	return nil
}

// replaceDeadNode kills a node permanently, and kills the controller once it has started to replace
// that node.
func (r *controllerKiller) replaceDeadNode(ctx context.Context) error {
	n, err := r.pickNonController(ctx, 1, 2)
	if err != nil {
		return err
	}

	began, err := r.Kill(n)
	if err != nil {
		return err
	}

	var left int
	done := func() (bool, error) {
		parts, err := r.describeTopic(ctx, r.topic)
		left = 0
		learners := 0
		for _, p := range parts {
			learners += len(p.Learners)
			if slices.Contains(p.Replicas, n) {
				left++
			}
		}
		return left == 0 && learners == 0 && len(parts) > 0, err
	}

	if err := waitUntil(ctx, "the replacement is in progress", func() (bool, error) {
		parts, err := r.describeTopic(ctx, r.topic)
		return err == nil && slices.ContainsFunc(parts, func(p partitionInfo) bool { return len(p.Learners) > 0 }), err
	}); err != nil {
		return err
	}

	if err := r.killController(ctx, "replacement", done); err != nil {
		return err
	}
	if err := waitUntil(ctx, fmt.Sprintf("node %d is replaced", n), done); err != nil {
		return err
	}

	r.recordOperationSummary("replacement (--replace-after "+controllerReplaceNodeAfter.String()+")", began)
	if _, err := r.runMrctl(ctx, "node", "remove", fmt.Sprint(n), "--force"); err != nil {
		return err
	}
	return r.waitHealthy(ctx)
}

// killDuringSnapshotTransfer keeps a follower down until it needs a snapshot, and kills the
// controller's node during the transfer.
func (r *controllerKiller) killDuringSnapshotTransfer(ctx context.Context) error {
	const keeps, lines = 12 << 20, 24000
	if _, err := r.runMrctl(ctx, "topic", "create", "snap", "--partitions", "1", "--replicas", "3",
		"--retention-bytes", fmt.Sprint(keeps)); err != nil {
		return err
	}

	parts, err := r.describeTopic(ctx, "snap")
	if err != nil {
		return err
	}

	n, err := r.pickNonController(ctx, parts[0].Replicas...)
	if err != nil {
		return err
	}
	if _, err := r.Kill(n); err != nil {
		return err
	}
	if err := r.appendNumberedLines(ctx, "snap", 0, lines); err != nil {
		return err
	}

	if err := waitUntil(ctx, "the log is truncated", func() (bool, error) {
		parts, err := r.describeTopic(ctx, "snap")
		return err == nil && parts[0].LogStart > 0, err
	}); err != nil {
		return err
	}

	began := time.Now()
	if err := r.Start(n); err != nil {
		return err
	}

	const received, installed = "multiraft_transport_snapshot_chunks_received_total",
		"multiraft_replica_snapshots_installed_total"
	count := func(name string) float64 {
		v, err := r.sumMetric(ctx, name, n)
		if err != nil { // The node does not serve metrics yet.
			return 0
		}
		return v
	}

	if err := waitUntil(ctx, "a snapshot is on its way", func() (bool, error) {
		return count(received) > 1, nil
	}); err != nil {
		return err
	}

	if err := r.killController(ctx, "snapshot", func() (bool, error) { return count(installed) > 0, nil }); err != nil {
		return err
	}
	if err := errors.Join(r.waitHealthy(ctx), r.waitReplicasEqual(ctx, parts[0].Group, 3)); err != nil {
		return err
	}
	if count(installed) == 0 {
		return errors.New("no snapshot was installed")
	}

	_, err = r.readAndVerifyLines(ctx, "snap", n, lines, keeps)
	r.recordOperationSummary("snapshot", began)
	return err
}
