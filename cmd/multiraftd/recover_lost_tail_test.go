package main

import (
	"context"
	"encoding/binary"
	"fmt"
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

// awaitSyncedSegment returns the path of the segment that a running node has recorded as fsynced.
func awaitSyncedSegment(t *testing.T, dataDir string) (path string) {
	testkit.Eventually(t, "the node has recorded its fsynced position", func() error {
		data, err := os.ReadFile(filepath.Join(dataDir, "store", "journal-synced"))
		if err != nil {
			return err
		}

		var synced journal.Position
		_, err = binary.Decode(data, binary.BigEndian, &synced)
		path = filepath.Join(dataDir, "journal", journal.SegmentFileName(synced.Segment()))
		if err == nil && synced.Offset() == 0 {
			return fmt.Errorf("nothing is fsynced in %s", path)
		}
		return err
	})
	return path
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
		runRecover(ctx, t, c, exitOK, "--data-dir", c.DataDir(id), "--reports", strings.Join(reports, ","), "--apply")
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

			start()
			var segments []string
			for id := 1; id <= tc.damaged; id++ {
				segments = append(segments, awaitSyncedSegment(t, c.DataDir(id)))
			}
			firstRunning := 1
			if tc.damaged < tc.nodes {
				must(t, killNode(c, 1)) // so that every acknowledged write is on the intact node
				firstRunning = 2
			}
			appendRoundRobin(ctx, t, cl, "orders", "recent", 10)

			for id := firstRunning; id <= tc.nodes; id++ {
				must(t, killNode(c, id))
			}
			for _, path := range segments {
				must(t, os.Truncate(path, 0))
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
