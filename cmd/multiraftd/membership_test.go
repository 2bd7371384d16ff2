package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

// startClusterAndJoinNodes bootstraps three nodes and then joins the given number of additional
// nodes.
func startClusterAndJoinNodes(
	t *testing.T, joiningNodes int, flags ...string,
) (*localcluster.Cluster, context.Context) {
	t.Helper()
	c, ctx := startFirstThreeNodes(t, joiningNodes, flags...)
	for id := 4; id < 4+joiningNodes; id++ {
		startJoiningNode(t, c, id)
	}
	return c, ctx
}

// startClusterWithDownNode returns a cluster whose node 4 is down, and has never had a replica of topic
// t. A move to a node that must first delete such a replica would be rejected.
func startClusterWithDownNode(t *testing.T) (*localcluster.Cluster, context.Context) {
	t.Helper()
	c, ctx := startFirstThreeNodes(t, 1)
	mustCreateTopic(t, ctx, openClusterClient(t, c), "t", 1)
	mrctlCombinedOutput(ctx, t, c, "cluster", "rebalance", "--pause")

	startJoiningNode(t, c, 4)
	must(t, killNode(c, 4))
	return c, ctx
}

func startJoiningNode(t *testing.T, c *localcluster.Cluster, id int) {
	t.Helper()
	must(t, c.Start(id))
	waitForLogText(t, c, id, fmt.Sprintf("as node %d", id))
}

func startFirstThreeNodes(t *testing.T, joiningNodes int, flags ...string) (*localcluster.Cluster, context.Context) {
	t.Helper()
	requireBinaries(t)
	ctx, cancel := context.WithTimeout(t.Context(), e2eTimeout)
	t.Cleanup(cancel)

	c, err := localcluster.New(localcluster.Config{
		Bin:          binDir,
		Dir:          t.TempDir(),
		JoiningNodes: joiningNodes,
		Flags:        flags,
	})
	must(t, err)
	t.Cleanup(func() { must(t, c.Close()) })
	must(t, c.StartAll())
	must(t, c.WaitHealthy(ctx))
	return c, ctx
}

// movePartitionToFirstThreeNodes moves partition 0 of topic "t" to nodes 1, 2 and 3. It gives tests
// a known placement, because a new topic may or may not get a replica on the newly joined node 4.
func movePartitionToFirstThreeNodes(ctx context.Context, t *testing.T, c *localcluster.Cluster) {
	t.Helper()
	mrctlCombinedOutput(ctx, t, c, "partition", "move", "t", "0", "--to", "1,2,3")
}

func waitForLogText(t *testing.T, c *localcluster.Cluster, id int, text string) {
	t.Helper()
	testkit.Eventually(t, fmt.Sprintf("node %d logs %q", id, text), func() error {
		if !strings.Contains(c.Log(id), text) {
			return fmt.Errorf("its log ends with:\n%s", c.LogTail(id))
		}
		return nil
	})
}

// mrctlCombinedOutput runs mrctl, which must succeed, and returns its combined stdout and stderr.
func mrctlCombinedOutput(ctx context.Context, t *testing.T, c *localcluster.Cluster, args ...string) string {
	t.Helper()
	out, err := c.MrctlCommand(ctx, args...).CombinedOutput()
	if err != nil {
		t.Fatalf("mrctl %s failed: %v\n%s", strings.Join(args, " "), err, out)
	}
	return string(out)
}

// runMrctlExpectingExit runs mrctl, which must exit with the given nonzero code, and returns its
// output.
func runMrctlExpectingExit(
	ctx context.Context, t *testing.T, c *localcluster.Cluster, code int, args ...string,
) string {
	t.Helper()
	out, err := c.MrctlCommand(ctx, args...).CombinedOutput()
	var exit *exec.ExitError
	if !errors.As(err, &exit) || exit.ExitCode() != code {
		t.Fatalf("mrctl %s: %v, want exit %d\n%s", strings.Join(args, " "), err, code, out)
	}
	return string(out)
}

// replicaNodes returns the IDs of the nodes that host each partition of a topic.
func replicaNodes(ctx context.Context, t *testing.T, c *localcluster.Cluster, topic string) (nodesByPartition [][]int) {
	t.Helper()
	out, err := c.MrctlCommand(ctx, "topic", "describe", topic, "-o", "json").Output()
	must(t, err)
	var d struct{ Partitions []struct{ Replicas []int } }
	must(t, json.Unmarshal(out, &d))
	for _, p := range d.Partitions {
		nodesByPartition = append(nodesByPartition, p.Replicas)
	}
	return nodesByPartition
}

func metadataLeader(ctx context.Context, t *testing.T, cl *client.Client) int {
	t.Helper()
	var leader int
	testkit.Eventually(t, "a metadata leader", func() bool {
		st, err := cl.ClusterStatus(ctx)
		leader = int(st.GetMetadataLeader())
		return err == nil && leader != 0
	})
	return leader
}

func TestNodeJoinMoveDrainAndRemove(t *testing.T) {
	testkit.SkipUnlessLong(t, "a scenario on real processes")
	t.Parallel()
	c, ctx := startClusterAndJoinNodes(t, 1)
	cl := openClusterClient(t, c)
	mustCreateTopic(t, ctx, cl, "t", 4)
	movePartitionToFirstThreeNodes(ctx, t, c)

	l := startBackgroundProducer(ctx, t, cl, "t")
	l.waitForMoreAcks(t, 500)
	output := mrctlCombinedOutput(ctx, t, c, "partition", "move", "t", "0", "--to", "2,3,4")
	if !strings.Contains(output, "MOVED") || !strings.Contains(output, "t/0: replicas on nodes [2 3 4]") {
		t.Fatalf("partition move printed:\n%s\nwant MOVED and replicas on nodes [2 3 4]", output)
	}

	output = mrctlCombinedOutput(ctx, t, c, "partition", "move", "t", "0", "--to", "3,4,2")
	if leader := awaitPartitionZeroLeader(ctx, t, c, "t"); leader != 3 || !strings.Contains(output, "[3 4 2]") ||
		!strings.Contains(output, "t/0: the leader is node 3") {
		t.Fatalf("leader after partition move --to 3,4,2 = node %d, want node 3, and that leader and replica order "+
			"in the output:\n%s", leader, output)
	}

	for _, stage := range []string{"msg=learner ", "learner -> caught up", "learner -> caught up -> voter"} {
		waitForLogText(t, c, 4, stage)
	}

	runMrctlExpectingExit(ctx, t, c, 1, "partition", "move", "t", "0", "--to", "2,3,77")
	runMrctlExpectingExit(ctx, t, c, 1, "node", "remove", "1")
	mrctlCombinedOutput(ctx, t, c, "partition", "transfer-leader", "t", "0", "--to", "4")
	if leader := awaitPartitionZeroLeader(ctx, t, c, "t"); leader != 4 {
		t.Fatalf("leader after transfer-leader = node %d, want node 4", leader)
	}

	output = mrctlCombinedOutput(ctx, t, c, "node", "drain", "1")
	if !strings.Contains(output, "no replicas or leaders remain") || !strings.Contains(output, "DRAINED") {
		t.Fatalf("node drain printed:\n%s\nwant DRAINED and 'no replicas or leaders remain'", output)
	}

	for p, nodes := range replicaNodes(ctx, t, c, "t") {
		if slices.Contains(nodes, 1) {
			t.Errorf("replicas of partition %d after the drain = %v, want none on node 1", p, nodes)
		}
	}

	mrctlCombinedOutput(ctx, t, c, "node", "can-stop", "1")
	must(t, killNode(c, 1))
	l.waitForMoreAcks(t, 500)
	wantRecordsInPartitionZero(ctx, t, cl, "t", l.stopAndCountAcked(t))
	mrctlCombinedOutput(ctx, t, c, "node", "remove", "1")
	must(t, c.WaitHealthy(ctx))

	// Node 1 has been removed from the cluster, so it must refuse to start on its old data
	// directory and print what to do instead.
	must(t, c.Start(1))
	logTail := wantExitWithDataDirError(ctx, t, c, 1)
	if !strings.Contains(logTail, "was removed") || !strings.Contains(logTail, "--join") {
		t.Fatalf("removed node 1 logged:\n%s\nwant 'was removed' and a --join hint", logTail)
	}
}

func TestControllerFailoverDuringMoveAndDrain(t *testing.T) {
	testkit.SkipUnlessLong(t, "a scenario on real processes")
	t.Parallel()
	c, ctx := startClusterAndJoinNodes(t, 2)
	cl := openClusterClient(t, c)
	mustCreateTopic(t, ctx, cl, "t", 12)
	testkit.Eventually(t, "five voters of the metadata group", func() bool {
		out, err := c.MrctlCommand(ctx, "group", "describe", "1", "-o", "json").Output()
		return err == nil && bytes.Contains(out, []byte(`"voters":[1,2,3,4,5]`))
	})

	l := startBackgroundProducer(ctx, t, cl, "t")
	l.waitForMoreAcks(t, 2000)
	for round, what := range []string{"move", "move", "drain"} {
		controller := metadataLeader(ctx, t, cl)
		args := []string{"node", "drain", strconv.Itoa(1 + controller%5)}
		if what == "move" {
			args = []string{
				"partition", "move", "t", "0", "--to", pickNewReplicaNodes(replicaNodes(ctx, t, c, "t")[0], controller),
			}
		}

		cmd := c.MrctlCommand(ctx, append(args, "--timeout", "60s")...)
		var output bytes.Buffer
		cmd.Stdout = &output
		cmd.Stderr = &output
		must(t, cmd.Start())
		l.waitForMoreAcks(t, 20) // give the move or drain time to start
		must(t, killNode(c, controller))
		if err := cmd.Wait(); err != nil {
			t.Fatalf("round %d: after controller %d was killed, mrctl %v failed: %v\n%s",
				round, controller, args, err, output.String())
		}

		l.waitForMoreAcks(t, 200)
		must(t, c.Start(controller))
		must(t, c.WaitHealthy(ctx))
	}

	wantRecordsInPartitionZero(ctx, t, cl, "t", l.stopAndCountAcked(t))
}

// pickNewReplicaNodes picks three of the five nodes as a partition's new replicas, and returns them
// as the value of --to. It prefers nodes that do not have a replica yet. It never picks
// excludedNode, because a move to a node that is down cannot finish.
func pickNewReplicaNodes(currentNodes []int, excludedNode int) string {
	var to []string
	for _, old := range []bool{false, true} {
		for id := 1; id <= 5; id++ {
			if id != excludedNode && slices.Contains(currentNodes, id) == old {
				to = append(to, strconv.Itoa(id))
			}
		}
	}
	return strings.Join(to[:3], ",")
}

func TestMoveWaitsForDownNode(t *testing.T) {
	testkit.SkipUnlessLong(t, "a scenario on real processes")
	t.Parallel()
	c, ctx := startClusterWithDownNode(t)

	to := pickNewReplicaNodes(replicaNodes(ctx, t, c, "t")[0], 5)
	cmd := c.MrctlCommand(ctx, "partition", "move", "t", "0", "--to", to, "--timeout", "60s")
	output, err := cmd.StderrPipe()
	must(t, err)
	must(t, cmd.Start())

	lines := bufio.NewScanner(output)
	why := false
	for lines.Scan() {
		t.Log(lines.Text())
		if !why && strings.Contains(lines.Text(), "waiting for node 4, which is not alive") {
			why = true
			must(t, c.Start(4))
		}
	}

	must(t, lines.Err())
	if !why {
		t.Error("partition move to a stopped node never printed 'waiting for node 4, which is not alive'")
	}
	if err := cmd.Wait(); err != nil {
		t.Fatalf("partition move to a temporarily stopped node failed: %v", err)
	}
}

func TestMoveToDownNodeCanBeCanceled(t *testing.T) {
	testkit.SkipUnlessLong(t, "a scenario on real processes")
	t.Parallel()
	c, ctx := startClusterWithDownNode(t)

	before := replicaNodes(ctx, t, c, "t")[0]
	output := mrctlCombinedOutput(ctx, t, c, "partition", "move", "t", "0", "--to", pickNewReplicaNodes(before, 5),
		"--no-wait")
	if !strings.Contains(output, "MOVING") {
		t.Fatalf("partition move --no-wait printed %q, want MOVING", output)
	}
	if output := mrctlCombinedOutput(ctx, t, c, "partition", "move", "t", "0",
		"--cancel"); !strings.Contains(output, "TAKEN BACK") {
		t.Fatalf("partition move --cancel printed %q, want TAKEN BACK", output)
	}

	after := replicaNodes(ctx, t, c, "t")[0]
	slices.Sort(before)
	slices.Sort(after)
	if !slices.Equal(after, before) {
		t.Errorf("replicas after the canceled move = %v, want %v", after, before)
	}
}

func TestDeadNodeIsReplacedAutomatically(t *testing.T) {
	testkit.SkipUnlessLong(t, "a scenario on real processes")
	t.Parallel()
	c, ctx := startClusterAndJoinNodes(t, 1, "--replace-after", "2s")
	cl := openClusterClient(t, c)
	mustCreateTopic(t, ctx, cl, "t", 6)

	l := startBackgroundProducer(ctx, t, cl, "t")
	l.waitForMoreAcks(t, 500)
	begin := time.Now()
	must(t, killNode(c, 3))
	testkit.Eventually(t, "node 3 is shown as dead", func() bool {
		st, err := cl.ClusterStatus(ctx)
		return err == nil && !st.GetNodes()[2].GetAlive()
	})
	t.Logf("shown as dead after %v", time.Since(begin))
	testkit.Eventually(t, "all replicas are elsewhere", func() bool {
		return !slices.ContainsFunc(replicaNodes(ctx, t, c, "t"), func(nodes []int) bool {
			return slices.Contains(nodes, 3) || len(nodes) != 3
		})
	})

	t.Logf("replaced after %v", time.Since(begin))
	must(t, c.Start(3)) // node 3 deletes its replaced replicas and becomes usable again
	must(t, c.WaitHealthy(ctx))

	// Move the partition back to node 3, with retries. The cluster rejects a new move until the
	// controller has marked the automatic replacement of node 3 as complete. That happens shortly
	// after the Raft membership changes.
	testkit.Eventually(t, "the replacement is settled, and the partition goes back", func() bool {
		output, err := c.MrctlCommand(ctx, "partition", "move", "t", "0", "--to", "1,2,3").CombinedOutput()
		if err != nil && !strings.Contains(string(output), "MOVE_UNDER_WAY") {
			t.Fatalf("partition move back to node 3 = %v, want success or MOVE_UNDER_WAY: %s", err, output)
		}
		return err == nil
	})
	wantRecordsInPartitionZero(ctx, t, cl, "t", l.stopAndCountAcked(t))
}

func TestWipedNodeRejoinsWithNewID(t *testing.T) {
	testkit.SkipUnlessLong(t, "a scenario on real processes")
	t.Parallel()
	c, ctx := startCluster(t)
	cl := openClusterClient(t, c)
	mustCreateTopic(t, ctx, cl, "t", 2)

	l := startBackgroundProducer(ctx, t, cl, "t")
	l.waitForMoreAcks(t, 500)
	wipeAndRestart(t, c, 3)
	logTail := wantExitWithDataDirError(ctx, t, c, 3)
	if !strings.Contains(logTail, "mrctl node remove 3 --force") ||
		!strings.Contains(logTail, "--join "+c.PeerAddr(1)) {
		t.Fatalf("wiped node 3 logged:\n%s\nwant hints for 'node remove 3 --force' and --join with node 1's address",
			logTail)
	}

	var health string
	// Node 3 sent messages to the other nodes during its failed start, and "mrctl cluster health"
	// reports those messages for a while. Wait until it no longer does.
	testkit.Eventually(t, "health stops reporting peer traffic from node 3", func() bool {
		health = runMrctlExpectingExit(ctx, t, c, 10, "cluster", "health")
		return !strings.Contains(health, "still sends peer traffic to node")
	})

	if !strings.Contains(health, "node 3 is not alive") || !strings.Contains(health, "mrctl node remove 3 --force") ||
		!strings.Contains(health, "--join") {
		t.Fatalf(
			"cluster health printed:\n%s\n"+
				"want 'node 3 is not alive' and hints for 'node remove 3 --force' and --join", health)
	}

	runMrctlExpectingExit(ctx, t, c, 1, "node", "remove", "3") // fails because node 3 still has replicas
	mrctlCombinedOutput(ctx, t, c, "node", "remove", "3", "--force")
	must(t, os.RemoveAll(c.DataDir(3)))
	must(t, c.Join(3, c.ClientAddr(1)))
	waitForLogText(t, c, 3, "as node 4")
	must(t, c.WaitHealthy(ctx))

	for p, nodes := range replicaNodes(ctx, t, c, "t") {
		if !slices.Equal(nodes, []int{1, 2, 4}) {
			t.Errorf("replicas of partition %d after the rejoin = %v, want [1 2 4]", p, nodes)
		}
	}
	wantRecordsInPartitionZero(ctx, t, cl, "t", l.stopAndCountAcked(t))
}

// A node that runs on an old copy of its data directory must be rejected on every start, because a
// supervisor keeps restarting it. A data directory counts the node's starts, including rejected
// ones. The test therefore restarts the node until the old copy's count has passed that of the
// original directory.
func TestStaleDataDirIsAlwaysRejected(t *testing.T) {
	testkit.SkipUnlessLong(t, "a scenario on real processes")
	t.Parallel()
	c, ctx := startCluster(t)
	cl := openClusterClient(t, c)
	mustCreateTopic(t, ctx, cl, "t", 2)

	l := startBackgroundProducer(ctx, t, cl, "t")
	l.waitForMoreAcks(t, 200)
	code, err := c.Stop(3)
	must(t, err)
	if code != 0 {
		t.Fatalf("Stop(node 3) = exit code %d, want 0", code)
	}

	copied := filepath.Join(t.TempDir(), "copy")
	must(t, os.CopyFS(copied, os.DirFS(c.DataDir(3))))
	must(t, c.Start(3))
	must(t, c.WaitHealthy(ctx))
	l.waitForMoreAcks(t, 200)
	must(t, killNode(c, 3))
	must(t, os.RemoveAll(c.DataDir(3)))
	must(t, os.Rename(copied, c.DataDir(3)))

	for try := range 4 {
		// Restart nodes 1 and 2 to clear their in-memory state. They must then detect the stale
		// copy from the cluster metadata alone.
		if try == 2 {
			for id := 1; id <= 2; id++ {
				must(t, killNode(c, id))
				must(t, c.Start(id))
			}
		}

		must(t, c.Start(3))
		logTail := wantExitWithDataDirError(ctx, t, c, 3)
		if !strings.Contains(logTail, "node was started from a copy of its data directory") ||
			!strings.Contains(logTail, "mrctl node remove 3 --force") {
			t.Fatalf("start %d on a stale data directory logged:\n%s\n"+
				"want 'started from a copy' and a 'node remove 3 --force' hint", try+1, logTail)
		}
	}

	mrctlCombinedOutput(ctx, t, c, "node", "remove", "3", "--force")
	must(t, os.RemoveAll(c.DataDir(3)))
	must(t, c.Join(3, c.ClientAddr(1)))
	waitForLogText(t, c, 3, "as node 4")
	must(t, c.WaitHealthy(ctx))
	wantRecordsInPartitionZero(ctx, t, cl, "t", l.stopAndCountAcked(t))
}

func TestNodeRestartsWithNewAddress(t *testing.T) {
	testkit.SkipUnlessLong(t, "a scenario on real processes")
	t.Parallel()
	c, ctx := startClusterAndJoinNodes(t, 1)
	cl := openClusterClient(t, c)
	mustCreateTopic(t, ctx, cl, "t", 4)
	mrctlCombinedOutput(ctx, t, c, "partition", "move", "t", "0", "--to", "2,3,4")

	for _, how := range [][]string{nil, {"--join", c.PeerAddr(2)}} {
		must(t, killNode(c, 4))
		args := append(
			[]string{"start", "--data-dir", c.DataDir(4), "--client-addr", "127.0.0.1:0", "--peer-addr", "127.0.0.1:0"},
			how...)
		cmd := exec.CommandContext(ctx, filepath.Join(binDir, "multiraftd"), args...)
		must(t, cmd.Start())
		must(t, c.WaitHealthy(ctx))
		testkit.Eventually(t, "whichever node is asked knows that node 4 is elsewhere, and alive", func() bool {
			st, err := cl.ClusterStatus(ctx)
			must(t, err)
			n := st.GetNodes()[3]
			return n.GetClientAddr() != c.ClientAddr(4) && n.GetAlive()
		})
		must(t, cmd.Process.Kill())
		_ = cmd.Wait() // always an error, because the process was killed
		must(t, c.Start(4))
		must(t, c.WaitHealthy(ctx))
	}
}
