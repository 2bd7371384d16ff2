package main

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/client"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

// runRecover runs "multiraftd recover", which must exit with the given code, and returns its
// output.
func runRecover(ctx context.Context, t *testing.T, c *localcluster.Cluster, code int, args ...string) string {
	t.Helper()
	cmd := c.Command(ctx, "multiraftd", append([]string{"recover"}, args...)...)
	cmd.Dir = filepath.Dir(c.DataDir(1))
	out, err := cmd.CombinedOutput()
	if got := cmd.ProcessState.ExitCode(); got != code {
		t.Fatalf("multiraftd recover %s exited with %d (%v), want %d\n%s", strings.Join(args, " "), got, err, code, out)
	}
	return string(out)
}

var suggestedCommandPattern = regexp.MustCompile(`(?m)^    multiraftd (.*)$`)

// lastSuggestedCommandArgs returns the arguments of the last "multiraftd SUBCOMMAND ..." line in
// the output of "multiraftd recover".
func lastSuggestedCommandArgs(t *testing.T, output, subcommand string) []string {
	t.Helper()
	var last []string
	for _, l := range suggestedCommandPattern.FindAllStringSubmatch(output, -1) {
		if words := strings.Fields(l[1]); words[0] == subcommand {
			last = words[1:]
		}
	}

	if last == nil {
		t.Fatalf("multiraftd recover printed:\n%s\nwant a suggested 'multiraftd %s' command", output, subcommand)
	}
	return last
}

// hashFiles returns the SHA-256 hash of every file under dir, by path.
func hashFiles(t *testing.T, dir string) map[string][sha256.Size]byte {
	t.Helper()
	all := map[string][sha256.Size]byte{}
	must(t, filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		content, err := os.ReadFile(path)
		all[path] = sha256.Sum256(content)
		return err
	}))
	return all
}

// awaitCoordinatorRaftGroups waits until every consumer group coordinator has a replica on all
// three nodes, and each replica has applied its first entry. The coordinators are Raft groups 2 to
// 17. The wait is needed because a new cluster reports healthy before they exist.
func awaitCoordinatorRaftGroups(ctx context.Context, t *testing.T, c *localcluster.Cluster) {
	t.Helper()
	cl := openClusterClient(t, c)
	for g := uint64(2); g <= 17; g++ {
		testkit.Eventually(t, fmt.Sprintf("group %d is on all nodes", g), func() error {
			d, err := cl.DescribeGroup(ctx, g)
			behind := func(r *multiraftv1.ReplicaStatus) bool { return r.GetApplied() < 2 }
			if err == nil && (len(d.GetReplicas()) != 3 || slices.ContainsFunc(d.GetReplicas(), behind)) {
				return fmt.Errorf("it is %v", d)
			}
			return err
		})
	}
}

// simulateDiskLoss simulates disk loss on stopped nodes by renaming their data directories, so that
// a test can restore them later.
func simulateDiskLoss(t *testing.T, c *localcluster.Cluster, ids ...int) {
	t.Helper()
	for _, id := range ids {
		must(t, os.Rename(c.DataDir(id), c.DataDir(id)+".lost"))
	}
}

func TestRecoverFromSingleDisk(t *testing.T) {
	testkit.SkipUnlessLong(t, "a scenario on real processes")
	t.Parallel()
	requireBinaries(t)
	ctx, cancel := context.WithTimeout(t.Context(), e2eTimeout)
	defer cancel()

	c, err := localcluster.New(localcluster.Config{Bin: binDir, Dir: t.TempDir(), JoiningNodes: 2})
	must(t, err)
	defer func() { must(t, c.Close()) }()
	must(t, c.StartAll())
	must(t, c.WaitHealthy(ctx))

	cl := openClusterClient(t, c)
	mustCreateTopic(t, ctx, cl, "orders", 2)
	appendRoundRobin(ctx, t, cl, "orders", "before", 20)
	must(t, c.KillAll())
	simulateDiskLoss(t, c, 2, 3)

	before := hashFiles(t, c.DataDir(1))
	report := runRecover(ctx, t, c, 0, "--data-dir", c.DataDir(1))
	runRecover(ctx, t, c, exitUsage, "--data-dir", c.DataDir(1), "-o", "yaml")
	stdout, err := c.Command(ctx, "multiraftd", "recover", "--data-dir", c.DataDir(1), "-o", "json").Output()
	if err != nil || !json.Valid(stdout) {
		t.Errorf("multiraftd recover -o json = %s, %v, want only JSON on standard output", stdout, err)
	}
	if after := hashFiles(t, c.DataDir(1)); !maps.Equal(before, after) {
		t.Error("multiraftd recover without --apply modified the data directory, want it unchanged")
	}

	applied := runRecover(ctx, t, c, 0, lastSuggestedCommandArgs(t, report, "recover")...)
	t.Logf("%s%s", report, applied)
	if !strings.Contains(applied, "topic orders partition 1") {
		t.Error("multiraftd recover --apply does not list the recovered partitions, want the preview's table")
	}

	must(t, c.Start(1))
	number := regexp.MustCompile(`Recovery (\S+)`).FindStringSubmatch(applied)[1]
	appendRoundRobin(ctx, t, cl, "orders", "after", 20)
	for p := range 2 {
		got := mrctlCombinedOutput(ctx, t, c, "read", "orders", "--partition", fmt.Sprint(p),
			"--from", "start", "--to", "end")
		if strings.Count(got, "before") != 10 || strings.Count(got, "after") != 10 {
			t.Errorf("read of partition %d printed:\n%s\nwant 10 records from before the recovery and 10 from after",
				p, got)
		}
	}

	group := regexp.MustCompile(`(\d+) +topic orders partition 0`).FindStringSubmatch(applied)[1]
	for _, args := range [][]string{{"cluster", "status"}, {"group", "describe", group}} {
		if output := mrctlCombinedOutput(ctx, t, c, args...); !strings.Contains(output, number) {
			t.Errorf("output of mrctl %v does not mention recovery %s:\n%s", args, number, output)
		}
	}

	for _, id := range []int{2, 3} {
		must(t, os.Rename(c.DataDir(id)+".lost", c.DataDir(id)))
		must(t, c.Start(id))
	}

	for _, id := range []int{2, 3} {
		code, err := c.Wait(ctx, id)
		if code != exitDataDirError || err != nil || !strings.Contains(c.LogTail(id), "must not be started again") {
			t.Errorf("lost node %d, restarted on its old disk, exited with %d, %v, want exitDataDirError with 'must "+
				"not be started again':\n%s", id, code, err, c.LogTail(id))
		}
	}

	wantExcludedNodeFailsToStart(ctx, t, c)

	for _, id := range []int{4, 5} {
		must(t, c.Start(id))
	}

	testkit.Eventually(t, "both partitions have three copies again", func() bool {
		for _, nodes := range replicaNodes(ctx, t, c, "orders") {
			if len(nodes) != 3 {
				return false
			}
		}
		return true
	})
	must(t, c.WaitHealthy(ctx))
	appendRoundRobin(ctx, t, cl, "orders", "still", 2)
}

// wantExcludedNodeFailsToStart checks that node 2 refuses to start after a disaster recovery has
// excluded it from the cluster. It stops node 1 first, so that node 2 cannot learn of the recovery
// from a peer.
func wantExcludedNodeFailsToStart(ctx context.Context, t *testing.T, c *localcluster.Cluster) {
	t.Helper()
	_, err := c.Stop(1)
	must(t, errors.Join(err, c.Start(2)))
	if code, err := c.Wait(ctx, 2); code != exitDataDirError || err != nil ||
		!strings.Contains(c.LogTail(2), "EXCLUDED-BY-RECOVERY") {
		t.Errorf("excluded node 2 exited with %d, %v, want exitDataDirError with EXCLUDED-BY-RECOVERY:\n%s",
			code, err, c.LogTail(2))
	}
	must(t, c.Start(1))
}

// appendRoundRobin appends records alternately to partitions 0 and 1.
func appendRoundRobin(ctx context.Context, t *testing.T, cl *client.Client, topic, value string, records int) {
	t.Helper()
	p, err := cl.NewProducer(ctx, topic, client.ProducerConfig{})
	must(t, err)
	for i := range records {
		_, err := p.Append(ctx, i%2, client.Record{Value: fmt.Appendf(nil, "%s %d", value, i)})
		must(t, err)
	}
	must(t, p.Close(ctx))
}

func TestRecoverRefusesIfUnsafeOrUnneeded(t *testing.T) {
	testkit.SkipUnlessLong(t, "a scenario on real processes")
	t.Parallel()
	c, ctx := startCluster(t)
	awaitCoordinatorRaftGroups(ctx, t, c)

	refused := func(code int, words string, args ...string) {
		t.Helper()
		if output := runRecover(ctx, t, c, code, args...); !strings.Contains(output, words) {
			t.Errorf("output of multiraftd recover %v does not contain %q:\n%s", args, words, output)
		}
	}

	one := c.DataDir(1)
	all := []string{"--data-dir", c.DataDir(1), "--lost", "2,3", "--apply"}
	refused(exitDataDirError, "in use by another process", "--data-dir", one)
	_, err := c.Kill(1)
	must(t, err)

	before := hashFiles(t, one)
	refused(exitDataDirError, "node 2 is still running at "+c.PeerAddr(2), all...)
	refused(exitUsage, "without a report from nodes 2 and 3", "--data-dir", one, "--apply")
	refused(exitUsage, `not "two"`, "--data-dir", one, "--lost", "two")
	refused(exitDataDirError, "is listed as lost but is not a member of the cluster", "--data-dir", one, "--lost", "9")
	refused(exitDataDirError, "is not a node's data directory", "--data-dir", t.TempDir())

	_, err = c.Kill(2)
	must(t, err)
	refused(exitOK, "There is no report from nodes 1 and 3", "--data-dir", c.DataDir(2), "--report", "two.json")
	refused(exitOK, "No recovery is needed", "--data-dir", one, "--reports", "two.json", "--lost", "3")
	refused(exitDataDirError, "no recovery is needed",
		"--data-dir", one, "--reports", "two.json", "--lost", "3", "--apply")
	refused(exitDataDirError, "is listed as lost but also has a report",
		"--data-dir", one, "--reports", "two.json", "--lost", "2,3")
	refused(exitUsage, "not a report written by multiraftd recover",
		"--data-dir", one, "--reports", c.DataDir(1)+".log")
	if after := hashFiles(t, one); !maps.Equal(before, after) {
		t.Error("a refused multiraftd recover modified the data directory, want it unchanged")
	}

	must(t, c.Start(1))
	must(t, c.Start(2))
	must(t, c.WaitHealthy(ctx))
}
