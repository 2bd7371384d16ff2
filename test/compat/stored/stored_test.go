package stored

import (
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/client/backup"
	"github.com/multiraftd/multiraftd/node"
	"github.com/multiraftd/multiraftd/node/datadir"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/nodes"
	_ "github.com/multiraftd/multiraftd/test/testkit/zstdinit"
)

// forEachRelease runs test with a fresh copy of each fixture.
func forEachRelease(t *testing.T, test func(*testing.T, *fixture)) {
	testkit.Integration(t)
	archives, err := filepath.Glob("testdata/*")
	testkit.Must(t, err)
	if !slices.Contains(archives, filepath.FromSlash(archivePath(raftcore.OldestRunningVersion))) {
		t.Fatalf("fixtures = %v, want one of cluster version %d too", archives, raftcore.OldestRunningVersion)
	}

	for _, archive := range archives {
		var version raftcore.Version
		_, err := fmt.Sscanf(filepath.Base(archive), "v%d", &version)
		testkit.Must(t, err)
		t.Run(fmt.Sprint("v", version), func(t *testing.T) { test(t, extractFixture(t, version)) })
	}
}

// runningVersion returns the cluster version that the fixture's cluster has once it is opened.
func (f *fixture) runningVersion() raftcore.Version {
	return max(f.ClusterVersion, raftcore.OldestRunningVersion)
}

// inspectReplicas returns the stored state of a stopped node's replicas.
func (f *fixture) inspectReplicas(t *testing.T, id raftcore.NodeID) map[raftcore.GroupID]store.ReplicaSummary {
	kv, err := datadir.OpenOffline(f.dataDir(id), false)
	testkit.Must(t, err)
	view, err := kv.View()
	testkit.Must(t, err)
	defer func() { testkit.Must(t, errors.Join(view.Close(), kv.Close())) }()

	replicas, err := store.LoadReplicas(view)
	testkit.Must(t, err)

	summaries := map[raftcore.GroupID]store.ReplicaSummary{}
	for _, r := range replicas {
		summary, err := store.InspectReplica(view, r.Group)
		if !errors.Is(err, store.ErrReplicaDeleted) {
			testkit.Must(t, err)
			summaries[r.Group] = summary
		}
	}
	return summaries
}

// The other tests cover the rules for applying old entries only if the fixtures have unapplied ones.
func TestFixtureHasUnappliedEntries(t *testing.T) {
	forEachRelease(t, func(t *testing.T, f *fixture) {
		first, third := f.inspectReplicas(t, 1), f.inspectReplicas(t, 3)

		var unapplied, lagging int
		for group, r := range first {
			if r.LastIndex > r.AppliedIndex {
				unapplied++
			}
			if third[group].LastIndex < r.AppliedIndex {
				lagging++
			}
		}

		t.Logf("%d Raft groups: node 1 has unapplied entries in %d, and node 3 lags in %d",
			len(first), unapplied, lagging)
		if unapplied == 0 || lagging == 0 {
			t.Error("want both unapplied entries and lagging replicas")
		}
	})
}

func TestOpenDataDirectories(t *testing.T) {
	forEachRelease(t, func(t *testing.T, f *fixture) {
		testkit.WithFakeClockAt(t, f.KilledAt, func(t *testing.T) {
			want := &f.Data
			c := f.start(t, 1, 2, 3)
			c.awaitAgreement()
			c.verify(want)

			rebalancing, err := c.client.DescribeRebalancing(c.ctx)
			c.must(err)
			if isOn := f.ClusterVersion.Has(raftcore.FeatureRebalancing); rebalancing.GetEnabled() != isOn {
				t.Errorf("DescribeRebalancing() = %v, want enabled %v as before the upgrade", rebalancing, isOn)
			}

			for name, deleted := range want.DeletedTopics {
				_, err := c.client.UndeleteTopic(c.ctx, client.Undelete{Name: name})
				c.must(err)
				want.Topics[name] = deleted
			}
			for _, id := range want.OpenTransactions {
				c.must(c.client.AbortTransaction(c.ctx, id))
			}
			want.OpenTransactions = nil

			c.writeToEveryGroup(want, f.runningVersion())
			c.verify(want)

			c.Stop(1, 2, 3)
			c.Start(1, 2, 3)
			c.awaitAgreement()
			_, err = c.client.FinalizeUpgrade(c.ctx)
			c.must(err)
			c.writeToEveryGroup(want, raftcore.LatestSupportedVersion)
			c.verify(want)
			c.verifyPasswords(want.Users)
		})
	})
}

func TestRestoreBackup(t *testing.T) {
	forEachRelease(t, func(t *testing.T, f *fixture) {
		testkit.WithFakeClockAt(t, f.KilledAt, func(t *testing.T) {
			remote := t.TempDir()
			target := nodes.Start(t, nodeCount, func(cfg *node.Config) { f.addRemoteStorage(t, cfg, remote) })
			c := connect(t, target.Cluster)

			_, err := backup.Restore(c.ctx, c.client, backup.RestoreOptions{Dir: filepath.Join(f.dir, backupDir)})
			c.must(err)
			c.verify(&f.Backup)
		})
	})
}

// Node 1 has every acknowledged write, so a disaster recovery from it alone loses none.
func TestRecoverFromOneNode(t *testing.T) {
	testkit.Integration(t)
	daemon := filepath.Join(t.TempDir(), "multiraftd")
	if out, err := exec.Command("go", "build", "-o", daemon, "../../../cmd/multiraftd").CombinedOutput(); err != nil {
		t.Fatalf("build multiraftd: %v: %s", err, out)
	}

	forEachRelease(t, func(t *testing.T, f *fixture) {
		command := exec.CommandContext(t.Context(), daemon,
			"recover", "--data-dir", f.dataDir(1), "--lost", "2,3", "--apply")
		if out, err := command.CombinedOutput(); err != nil {
			t.Fatalf("multiraftd recover: %v: %s", err, out)
		}

		// The command stores the real time, so the fake clock cannot return to the time of the kill. It
		// starts much later instead, when all that can expire has expired, whatever the fixture's age.
		want := &f.Data
		want.Offsets, want.Sequences, want.OpenTransactions = map[string]int64{}, nil, nil
		testkit.WithFakeClockAt(t, time.Now().AddDate(10, 0, 0), func(t *testing.T) {
			c := f.start(t, 1)
			testkit.Eventually(t, "the deleted topic has expired", func() bool {
				deleted, err := c.client.ListDeletedTopics(c.ctx)
				return err == nil && len(deleted.GetTopics()) == 0
			})

			c.awaitAgreement()
			c.verify(want)
			c.writeToEveryGroup(want, f.runningVersion())
			c.verify(want)
		})
	})
}
