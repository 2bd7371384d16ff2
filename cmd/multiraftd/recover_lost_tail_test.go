package main

import (
	"context"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/raftcore/store/journal"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

// prepareLostTail returns a function that makes a stopped node lose all later writes. Truncating the journal
// would work only until the node's next index flush, so the function restores the index too.
func prepareLostTail(t *testing.T, dataDir string) (lose func()) {
	replaceStore := func(from, to string) {
		for _, name := range []string{"store", "journal", "sealed"} {
			must(t, os.RemoveAll(filepath.Join(to, name)))
			if _, err := os.Stat(filepath.Join(from, name)); !os.IsNotExist(err) {
				must(t, os.CopyFS(filepath.Join(to, name), os.DirFS(filepath.Join(from, name))))
			}
		}
	}

	saved := t.TempDir()
	replaceStore(dataDir, saved)

	segments, err := filepath.Glob(filepath.Join(saved, "journal", "*.seg"))
	must(t, err)
	var newest uint32
	_, err = fmt.Sscanf(filepath.Base(slices.Max(segments)), "%d.seg", &newest)
	must(t, err)

	beyondEnd := binary.BigEndian.AppendUint64(nil, uint64(journal.PositionAt(newest, 1<<24)))
	beyondEnd = binary.BigEndian.AppendUint32(beyondEnd, crc32.Checksum(beyondEnd, crc32.MakeTable(crc32.Castagnoli)))
	must(t, os.WriteFile(filepath.Join(saved, "store", "journal-synced"), beyondEnd, 0o600))
	return func() { replaceStore(saved, dataDir) }
}

// recoverAllNodes exchanges the reports of the stopped nodes, and applies the recovery to each.
func recoverAllNodes(ctx context.Context, t *testing.T, c *localcluster.Cluster, nodes int) {
	var reports []string
	for id := 1; id <= nodes; id++ {
		before := hashFiles(t, c.DataDir(id))
		reports = append(reports, fmt.Sprint(id, ".json"))
		runRecover(ctx, t, c, exitOK, "--data-dir", c.DataDir(id), "--report", reports[id-1])
		if !maps.Equal(before, hashFiles(t, c.DataDir(id))) {
			t.Errorf("the preview modified the data directory of node %d", id)
		}
	}

	for id := 1; id <= nodes; id++ {
		args := []string{
			"--data-dir", c.DataDir(id), "--report", reports[id-1], "--reports", strings.Join(reports, ","), "--apply",
		}
		runRecover(ctx, t, c, exitOK, args...)
		if id < nodes { // a repeated run must save the report that the next node needs
			runRecover(ctx, t, c, exitDataDirError, args...)
			runRecover(ctx, t, c, exitDataDirError, args[:len(args)-1]...)
			runRecover(ctx, t, c, exitUsage, append(args, "--reports", os.DevNull)...)

			path := filepath.Join(filepath.Dir(c.DataDir(1)), reports[id-1])
			if err := os.Rename(path+".original", path); err != nil {
				t.Fatal(err)
			}
		}
	}

	again := runRecover(ctx, t, c, exitDataDirError, "--data-dir", c.DataDir(1), "--reports", reports[0], "--apply")
	if !strings.Contains(again, "already applied") {
		t.Errorf("a repeated --apply does not say that it is done:\n%s", again)
	}
}

// The damaged nodes lose everything since their latest start, including the record of that start.
func TestRecoverAfterLostTail(t *testing.T) {
	testkit.SkipUnlessLong(t, "a scenario on real processes")
	t.Parallel()
	requireBinaries(t)

	for _, tc := range []struct{ nodes, damaged, wantRecent int }{{1, 1, 0}, {3, 2, 10}, {3, 3, 0}} {
		t.Run(fmt.Sprint(tc.damaged, " of ", tc.nodes), func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), e2eTimeout)
			defer cancel()
			c, err := localcluster.New(localcluster.Config{Bin: binDir, Dir: t.TempDir(), Nodes: tc.nodes})
			must(t, err)
			defer func() { must(t, c.Close()) }()
			start := func() {
				must(t, c.StartAll())
				must(t, c.WaitHealthy(ctx))
			}

			start()
			cl := openClusterClient(t, c)
			for topic, replicas := range map[string]int{"orders": tc.nodes, "single": 1} {
				_, _, err := cl.CreateTopic(ctx, topic, 2, uint32(replicas))
				must(t, err)
				appendRoundRobin(ctx, t, cl, topic, "before", 10)
			}
			must(t, c.KillAll())

			var losses []func()
			for id := 1; id <= tc.damaged; id++ {
				losses = append(losses, prepareLostTail(t, c.DataDir(id)))
			}

			start()
			firstRunning := 1
			if tc.damaged < tc.nodes {
				must(t, killNode(c, 1)) // so that every acknowledged write is on the intact node
				firstRunning = 2
			}
			appendRoundRobin(ctx, t, cl, "orders", "recent", 10)

			for id := firstRunning; id <= tc.nodes; id++ {
				must(t, killNode(c, id))
			}
			for _, lose := range losses {
				lose()
			}

			recoverAllNodes(ctx, t, c, tc.nodes)
			start()
			appendRoundRobin(ctx, t, cl, "orders", "after", 10)
			for topic, want := range map[string][]int{"orders": {10, tc.wantRecent, 10}, "single": {10, 0, 0}} {
				out := mrctlCombinedOutput(ctx, t, c, "consume", topic, "--from", "start", "--to", "end")
				got := []int{strings.Count(out, "before"), strings.Count(out, "recent"), strings.Count(out, "after")}
				if !slices.Equal(got, want) {
					t.Errorf("records of %s before, in and after the lost tail = %v, want %v", topic, got, want)
				}
			}

			testkit.Eventually(t, "the replication factor is restored", func() bool {
				replicas := replicaNodes(ctx, t, c, "orders")
				return len(replicas[0]) == tc.nodes && len(replicas[1]) == tc.nodes
			})
		})
	}
}
