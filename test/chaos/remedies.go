package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"
)

const (
	fixScenarioElectionTimeout = time.Second
	rollbackTriesMax           = 5
	// bulkTopicRecords is the number of records that testFullDisk writes to the topic "bulk". They
	// must take more space than the write-ahead log files that a node keeps for reuse. Otherwise
	// deleting the records would free no disk space.
	bulkTopicRecords = 400 << 20 / lineBytes
)

// suggestedFixCluster is a cluster for testing the fixes that `mrctl cluster health` suggests. Node
// 2 has its own disk, which can be filled and stalled. The topic "t" has four partitions, and the
// topic "log" has one partition of numbered lines.
type suggestedFixCluster struct {
	*cluster
	binDir        string
	disk          *loopDeviceDisk
	linesAppended int
	nodeToReplace int // ID of the node to replace next: initially 3, later its replacement
}

// suggestedFixCase causes a problem that `mrctl cluster health` reports, and then applies the fix
// that the report suggests.
type suggestedFixCase struct {
	name string
	run  func(*suggestedFixCluster, context.Context) error
}

var suggestedFixCases = []suggestedFixCase{
	{"dead node", (*suggestedFixCluster).testDeadNode},
	{"group without quorum", (*suggestedFixCluster).testNoQuorum},
	{"stalled disk", (*suggestedFixCluster).testStalledDisk},
	{"nearly full disk", (*suggestedFixCluster).testFullDisk},
	{"lagging follower", (*suggestedFixCluster).testLaggingFollower},
	{"stuck drain", (*suggestedFixCluster).testStuckDrain},
	{"replica back in time", (*suggestedFixCluster).testReplicaRolledBack},
	{"wiped node", (*suggestedFixCluster).testWipedNode},
	{"disk back in time", (*suggestedFixCluster).testNodeRolledBack},
}

// runSuggestedFixScenario causes each problem that `mrctl cluster health` can report, and applies
// the suggested fix.
func runSuggestedFixScenario(ctx context.Context, st *scenarioEnv) (result string, err error) {
	c, err := st.newCluster(3, 3, "--election-timeout", fixScenarioElectionTimeout.String(), "--replace-after", "0",
		"--snapshot-rate", "2MiB")
	if err != nil {
		return "", err
	}

	d, err := newLoopDisk(ctx, c.DataDir(2))
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, d.remove(context.WithoutCancel(ctx))) }()
	defer c.close(&err)
	defer func() { err = errors.Join(err, d.thaw(context.WithoutCancel(ctx))) }()

	w := &suggestedFixCluster{cluster: c, binDir: st.binDir, disk: d, nodeToReplace: 3}
	if err := w.startAndCreateTopics(ctx); err != nil {
		return "", err
	}

	var all []string
	for _, i := range suggestedFixCases {
		began := time.Now()
		if err := i.run(w, ctx); err != nil {
			return "", fmt.Errorf("%s: %w", i.name, err)
		}
		if err := c.waitHealthy(ctx); err != nil {
			return "", fmt.Errorf("%s, after the remedy: %w", i.name, err)
		}

		logProgress("%s: healthy again", i.name)
		all = append(all, fmt.Sprintf("%s %s", i.name, formatSeconds(time.Since(began))))
		if err := w.appendAndVerifyLines(ctx); err != nil {
			return "", fmt.Errorf("%s, after the remedy: %w", i.name, err)
		}
	}

	return fmt.Sprintf("each fault was reported with exit 10 and cleared by its suggested fix, "+
		"and all %d appended lines are intact: %s", w.linesAppended, strings.Join(all, ", ")), nil
}

func (w *suggestedFixCluster) startAndCreateTopics(ctx context.Context) error {
	if err := w.start(ctx); err != nil {
		return err
	}

	for topic, partitions := range map[string]string{"t": "4", "log": "1"} {
		_, err := w.runMrctl(ctx, "topic", "create", topic, "--partitions", partitions, "--replicas", "3")
		if err != nil {
			return err
		}
	}

	return w.appendMoreLines(ctx, 1000)
}

// appendMoreLines appends the next n numbered lines to the topic "log".
func (w *suggestedFixCluster) appendMoreLines(ctx context.Context, n int) error {
	w.linesAppended += n
	return w.appendNumberedLines(ctx, "log", w.linesAppended-n, w.linesAppended)
}

// appendAndVerifyLines appends a few lines to the topic "log" and checks that all of its lines are
// intact.
func (w *suggestedFixCluster) appendAndVerifyLines(ctx context.Context) error {
	if err := w.appendMoreLines(ctx, 100); err != nil {
		return err
	}

	parts, err := w.describeTopic(ctx, "log")
	if err != nil {
		return err
	}

	n, err := w.readAndVerifyLines(ctx, "log", parts[0].Leader, w.linesAppended, math.MaxInt)
	if err == nil && n != w.linesAppended {
		return fmt.Errorf("%d lines of %d are there", n, w.linesAppended)
	}
	return err
}

// testDeadNode kills a node. `mrctl cluster health` must report both the dead node and its
// under-replicated Raft groups, and must suggest starting the node.
func (w *suggestedFixCluster) testDeadNode(ctx context.Context) error {
	if _, err := w.Kill(3); err != nil {
		return err
	}

	for _, what := range []string{"^node 3 is not alive", `^Raft group \d+ .*under-replicated`} {
		r, err := w.waitForHealthProblem(ctx, what)
		if err != nil {
			return err
		}
		if !strings.Contains(r.Try, "start") {
			return fmt.Errorf("the suggested fix does not include starting the node: %q", r.Try)
		}
	}

	return w.Start(3)
}

func (w *suggestedFixCluster) testNoQuorum(ctx context.Context) error {
	for _, id := range []int{1, 3} {
		if _, err := w.Kill(id); err != nil {
			return err
		}
	}

	r, err := w.waitForHealthProblem(ctx, `^Raft group \d+ .*has no leader`)
	if err != nil {
		return err
	}
	if !strings.Contains(r.Try, "start the nodes that are not alive") ||
		!strings.Contains(r.Why, "nodes [1 3] do not respond") {
		return fmt.Errorf("unexpected health finding %+v", r)
	}
	return errors.Join(w.Start(1), w.Start(3))
}

// testStalledDisk freezes the disk of node 2, checks that appends still succeed, and thaws the
// disk.
func (w *suggestedFixCluster) testStalledDisk(ctx context.Context) error {
	if err := w.disk.freeze(ctx); err != nil {
		return err
	}

	ends := make(chan error, 1)
	// Append in the background, because a frozen disk stalls a node only when the node writes.
	go func() { ends <- w.appendMoreLines(ctx, 1000) }()
	_, err := w.waitForHealthProblem(ctx, "^the disk of node 2 has stalled")
	if err := errors.Join(err, <-ends); err != nil {
		return err
	}
	return w.disk.thaw(ctx)
}

// testFullDisk checks two fixes that `mrctl cluster health` suggests for a nearly full disk. It
// fills the disk of node 2 twice. The first time, it frees space by deleting a file outside the
// data directory. The second time, it reduces the data that a topic retains.
func (w *suggestedFixCluster) testFullDisk(ctx context.Context) error {
	const left = loopDiskBytes / 5
	file, err := w.disk.fill(left)
	if err != nil {
		return err
	}

	r, err := w.waitForHealthProblem(ctx, "^the disk of node 2 is nearly full")
	if err != nil {
		return err
	}
	if !strings.Contains(r.Try, "delete files outside the data directory") {
		return fmt.Errorf("the remedy is %q", r.Try)
	}
	if err := os.Remove(file); err != nil {
		return err
	}
	if err := w.waitHealthy(ctx); err != nil {
		return err
	}
	if _, err := w.runMrctl(ctx, "topic", "create", "bulk", "--partitions", "1", "--replicas", "3"); err != nil {
		return err
	}

	// Write records to the topic, so that lowering its retention limit frees disk space later.
	if err := w.appendNumberedLines(ctx, "bulk", 0, bulkTopicRecords); err != nil {
		return err
	}

	file, err = w.disk.fill(left)
	if err != nil {
		return err
	}

	r, err = w.waitForHealthProblem(ctx, "^the disk of node 2 is nearly full")
	if err != nil {
		return err
	}

	// The commands are alternatives. The first one deletes the topic, so it runs last.
	for _, line := range slices.Backward(commandsInSuggestedFix(r.Try)) {
		if strings.HasPrefix(line, "mrctl topic alter") {
			line += " --yes" // an operator confirms the lower retention at the prompt
		}
		if err := w.runSuggestedCommand(ctx, w.binDir, line, "NAME", "bulk"); err != nil {
			return err
		}
	}

	err = w.waitHealthy(ctx)
	return errors.Join(err, os.Remove(file))
}

// testLaggingFollower checks the commands that `mrctl cluster health` suggests for a lagging
// follower. The follower lags because it must catch up through a snapshot that is limited to 2
// MiB/s.
func (w *suggestedFixCluster) testLaggingFollower(ctx context.Context) error {
	if _, err := w.runMrctl(ctx, "topic", "create", "short", "--partitions", "1", "--replicas", "3",
		"--retention-bytes", "12MiB"); err != nil {
		return err
	}
	if _, err := w.Kill(3); err != nil {
		return err
	}
	if err := w.appendNumberedLines(ctx, "short", 0, 30000); err != nil {
		return err
	}

	if err := waitUntil(ctx, "the log is truncated", func() (bool, error) {
		parts, err := w.describeTopic(ctx, "short")
		return err == nil && parts[0].LogStart > 0, err
	}); err != nil {
		return err
	}

	if err := w.Start(3); err != nil {
		return err
	}

	r, err := w.waitForHealthProblem(ctx, `^the replica of Raft group \d+ .*on node 3 lags behind`)
	if err != nil {
		return err
	}

	for _, line := range commandsInSuggestedFix(r.Try) {
		if err := w.runSuggestedCommand(ctx, w.binDir, line); err != nil {
			return err
		}
	}

	if err := w.waitHealthy(ctx); err != nil {
		return err
	}

	_, err = w.readAndVerifyLines(ctx, "short", 3, 30000, 12<<20)
	return err
}

// testStuckDrain starts to drain one of three nodes. The drain cannot finish, because every
// partition needs a replica on all three nodes.
func (w *suggestedFixCluster) testStuckDrain(ctx context.Context) error {
	if _, err := w.runMrctlExpectExit(ctx, 1, "node", "drain", "3", "--timeout", "3s"); err != nil {
		return err
	}

	r, err := w.waitForHealthProblem(ctx, `replicas cannot be moved off node 3`)
	if err != nil {
		return err
	}

	lines := commandsInSuggestedFix(r.Try)
	if len(lines) != 2 {
		return fmt.Errorf("the remedy %q has %d commands, not 2", r.Try, len(lines))
	}

	// The health report suggests two commands. Run the second, which cancels the drain. The first
	// adds a node to the cluster, and testWipedNode covers it.
	if err := w.runSuggestedCommand(ctx, w.binDir, lines[1]); err != nil {
		return err
	}
	return w.waitHealthy(ctx)
}

func removeDirContents(dir string) error {
	all, err := os.ReadDir(dir)
	for _, e := range all {
		err = errors.Join(err, os.RemoveAll(filepath.Join(dir, e.Name())))
	}
	return err
}

var joinCommandPattern = regexp.MustCompile(`^multiraftd start --data-dir NEW_DIR --client-addr HOST:PORT --peer-addr HOST:PORT --http-addr HOST:PORT --join (\S+)$`)

// testWipedNode deletes the data directory of node 3, which must then refuse to start under its old
// ID.
func (w *suggestedFixCluster) testWipedNode(ctx context.Context) error {
	if _, err := w.Kill(3); err != nil {
		return err
	}
	if err := os.RemoveAll(w.DataDir(3)); err != nil {
		return err
	}
	if err := w.Start(3); err != nil {
		return err
	}
	if code, err := w.Wait(ctx, 3); err != nil || code != 3 {
		return fmt.Errorf("the wiped node ended with %d, %w:\n%s", code, err, w.LogTail(3))
	}

	r, err := w.waitForHealthProblem(ctx, "^node 3 is not alive")
	if err != nil {
		return err
	}
	return w.replaceWithNewNode(ctx, r)
}

// replaceWithNewNode replaces a node that has lost its data. It follows the two commands that
// `mrctl cluster health` suggests in r: remove the node, and then join a new node.
func (w *suggestedFixCluster) replaceWithNewNode(ctx context.Context, r healthProblem) error {
	lines := commandsInSuggestedFix(r.Try)
	if len(lines) != 2 {
		return fmt.Errorf("the remedy %q has %d commands, not 2", r.Try, len(lines))
	}
	if err := w.runSuggestedCommand(ctx, w.binDir, lines[0]); err != nil {
		return err
	}

	at := joinCommandPattern.FindStringSubmatch(lines[1])
	if at == nil {
		return fmt.Errorf("the remedy's second command is %q", lines[1])
	}

	logProgress("typed: %s", lines[1])
	id := w.nodeToReplace + 1
	w.nodeToReplace = id
	if err := w.Join(id, at[1]); err != nil {
		return err
	}
	return w.waitForLogMessage(ctx, id, fmt.Sprintf("as node %d", id))
}
