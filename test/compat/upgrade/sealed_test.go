package upgrade

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/internal/async"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store/disk"
	"github.com/multiraftd/multiraftd/raftcore/store/engine"
	"github.com/multiraftd/multiraftd/test/compat/appender"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

const (
	// sealedEntries is enough for one run of offset index rows per partition.
	sealedEntries = 1100
	sealingWait   = testkit.WaitTimeout(3 * time.Minute)
)

// lastUnsealedRelease is the newest release whose records an upgrade converts to sealed files.
var lastUnsealedRelease = lastReleaseWithout(raftcore.FeatureSealedFiles)

// sealedCluster has a topic whose partitions hold one record per Raft entry.
type sealedCluster struct {
	*upgradeCluster
	lines  []string // by partition
	groups []raftcore.GroupID
}

func newSealedCluster(t *testing.T, from raftcore.Version, dir string, nodes, partitions int) *sealedCluster {
	cfg := localcluster.Config{Dir: dir, Nodes: nodes}
	c := &sealedCluster{upgradeCluster: startOldRelease(t, from, cfg), lines: make([]string, partitions)}

	c.runMrctl("", "topic", "create", "old", "--partitions", fmt.Sprint(partitions), "--replicas", fmt.Sprint(nodes))

	var topic struct {
		Partitions []struct{ Group raftcore.GroupID }
	}
	c.must(json.Unmarshal([]byte(c.runMrctl("", "topic", "describe", "old", "-o", "json")), &topic))
	for _, p := range topic.Partitions {
		c.groups = append(c.groups, p.Group)
	}
	return c
}

func (c *sealedCluster) hasRecordsInIndex(keys engine.IndexKeyCounts) bool {
	return slices.ContainsFunc(c.groups, func(g raftcore.GroupID) bool { return g == 0 || keys.InlineEntries[g] > 0 })
}

// appendRecords alternates between records that earlier releases keep in the index and in the journal.
func (c *sealedCluster) appendRecords(count, largeBytes int) {
	producer, err := appender.Open(c.ctx, strings.Split(c.ClientAddrsFlagValue(), ","), "old")
	c.must(err)
	defer func() { c.must(producer.Close()) }()

	c.must(async.Try(c.ctx, len(c.lines), len(c.lines), func(ctx context.Context, p int) error {
		var lines strings.Builder
		for i := range count {
			value := fmt.Sprintf("%d %d %d %s", p, len(c.lines[p]), i, strings.Repeat("x", i%2*largeBytes))
			if err := producer.Append(ctx, p, []byte(value)); err != nil {
				return err
			}
			lines.WriteString(value + "\n")
		}

		c.lines[p] += lines.String()
		return nil
	}))
}

func (c *sealedCluster) verifyRecords(topic string) {
	c.t.Helper()
	for p, want := range c.lines {
		got := c.runMrctl("", "read", topic, "--partition", fmt.Sprint(p), "--from", "start", "--to", "end")
		if got != want {
			c.t.Fatalf("partition %d of %s has %d bytes of records, which differ from the %d that were appended",
				p, topic, len(got), len(want))
		}
	}
}

var sealImmediately = []string{"--seal-after", "0"}

// upgradeAndSeal upgrades with a full stop, which ends each node's segment. The new nodes seal
// without a delay.
func (c *sealedCluster) upgradeAndSeal() {
	c.extraFlags = sealImmediately
	c.upgradeWithFullStop()
}

func (c *sealedCluster) awaitSealing(state string) {
	c.t.Helper()
	testkit.Eventually(c.t, "the state of sealing is "+state, func() error {
		var report struct {
			Nodes []struct {
				State string
				Files int
			}
		}
		out := c.runMrctl("", "cluster", "sealing", "-o", "json")
		c.must(json.Unmarshal([]byte(out), &report))

		for _, n := range report.Nodes {
			if n.State != state || state == "current" && n.Files == 0 {
				return errors.New(out)
			}
		}
		return nil
	}, sealingWait)
}

func (c *sealedCluster) sealedDir(id int) string {
	return filepath.Join(c.DataDir(id), disk.SealedDirName)
}

// countIndexKeys takes the directory of a stopped node.
func (c *sealedCluster) countIndexKeys(dir string) engine.IndexKeyCounts {
	kv, err := disk.OpenReadOnly(disk.PebbleOptions{
		Dir: filepath.Join(dir, "store"), JournalDir: filepath.Join(dir, "journal"),
	})
	c.must(err)

	counts, err := kv.(*engine.JournaledKV).CountIndexKeys()
	c.must(errors.Join(err, kv.Close()))
	return counts
}

func TestUpgradeSealsRecordsOfEveryRelease(t *testing.T) {
	forEachRelease(t, releasesWithout(raftcore.FeatureSealedFiles), func(t *testing.T, from raftcore.Version) {
		t.Parallel()
		c := newSealedCluster(t, from, t.TempDir(), 3, 4)
		c.appendRecords(sealedEntries, 2000)

		c.upgradeAndSeal()
		c.appendRecords(10, 2000)
		c.awaitSealing("current")
		c.verifyRecords("old")

		// The conversion continues after a crash, if that has undone any of it.
		c.must(c.KillAll())
		c.must(c.StartAll())
		c.must(c.WaitHealthy(c.ctx))
		c.verifyRecords("old")
		c.awaitSealing("current")
		c.verifyRecords("old")

		for _, id := range c.nodes {
			c.stop(id)
			if keys := c.countIndexKeys(c.DataDir(id)); c.hasRecordsInIndex(keys) || keys.Total > sealedEntries {
				t.Errorf("the index of node %d has %+v, want few keys and no entries", id, keys)
			}
		}
	})
}

// Until the upgrade is finalized, each build must read the files that the other one has sealed.
func TestUpgradeKeepsSealedFiles(t *testing.T) {
	t.Parallel()
	c := newSealedCluster(t, previousRelease, t.TempDir(), 3, 2)
	c.extraFlags = sealImmediately

	for _, build := range []string{c.oldBinary, thisBuild, c.oldBinary, thisBuild} {
		c.appendRecords(sealedEntries/4, 2000)
		c.rollingRestart(build, c.nodes...)
		c.awaitSealing("current")
		c.verifyRecords("old")
	}

	c.finalize()
	c.appendRecords(10, 2000)
	c.rollingRestart(thisBuild, c.nodes...)
	c.verifyRecords("old")
}

// The copy of a data directory can be incomplete, and a read error can be temporary.
func TestOnlyReplicaSurvivesAbsenceOfSealedFile(t *testing.T) {
	t.Parallel()
	c := newSealedCluster(t, lastUnsealedRelease, t.TempDir(), 1, 2)
	c.appendRecords(sealedEntries, 2000)
	c.upgradeAndSeal()
	c.awaitSealing("current")

	files, err := filepath.Glob(filepath.Join(c.sealedDir(1), "*"))
	c.must(err)
	for _, file := range files {
		aside := filepath.Join(t.TempDir(), "file")
		_, err := c.Stop(1)
		c.must(errors.Join(err, os.Rename(file, aside), c.Start(1)))
		testkit.Eventually(t, "the partitions have leaders", func() error {
			return c.MrctlCommand(c.ctx, "read", "old", "--from", "end", "--to", "end").Run()
		})

		_, err = c.Stop(1)
		c.must(errors.Join(err, os.Rename(aside, file), c.Start(1), c.WaitHealthy(c.ctx)))
		c.verifyRecords("old")
	}
}

func TestTwoOfThreeNodesLoseSealedFiles(t *testing.T) {
	t.Parallel()
	c := newSealedCluster(t, lastUnsealedRelease, t.TempDir(), 3, 3)
	c.appendRecords(sealedEntries, 2000)
	c.upgradeAndSeal()
	c.awaitSealing("current")

	for _, id := range c.nodes {
		_, err := c.Stop(id)
		c.must(err)
	}

	// A node does not start without any of its files, so each keeps its last one.
	for _, id := range c.nodes[:2] {
		files, err := filepath.Glob(filepath.Join(c.sealedDir(id), "*"))
		c.must(err)
		for _, file := range files[:len(files)-1] {
			c.must(os.Remove(file))
		}
	}

	c.must(c.StartAll())
	testkit.Eventually(t, "both nodes have replaced their replicas", func() error {
		metrics, err := c.Metrics(c.ctx, c.nodes...)
		if replaced := metrics["multiraft_router_replicas_damaged_total"]; err == nil && replaced != 6 {
			return fmt.Errorf("%v replicas are replaced", replaced)
		}
		return err
	}, sealingWait)
	c.must(c.WaitHealthy(c.ctx))

	_, err := c.Stop(3)
	c.must(err)
	c.verifyRecords("old")
}
