package main

import (
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/node"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/nodes"
)

func TestLeaderPreferenceCommands(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClockUpTo(t, time.Hour, func(t *testing.T) {
		inRack := func(cfg *node.Config) { cfg.Rack = " abc"[cfg.ID : cfg.ID+1] }
		f := multiRackClusterFixture{nodes.Start(t, 3, inRack), t}
		f.wantOutput("topic create new --partitions 6 --config redpanda.leaders.preference=racks:b", cli.ExitOK, "")
		f.wantOutput("topic describe new", cli.ExitOK, `LEADER-PREFERENCE racks:b \(6 of 6 leaders are in b\)`)
		f.wantOutput("topic alter new --config leaders.preference=none", cli.ExitFailed, "the same setting")
		f.wantOutput("topic alter new --config redpanda.leaders.preference=b", cli.ExitFailed, "must be none, racks:")
		f.wantOutput("cluster defaults leaders.preference=racks:", cli.ExitUsage, "a rack name is empty")

		f.wantOutput("topic create old --partitions 6", cli.ExitOK, "")
		f.wantOutput("topic create exempt --partitions 3 --config leaders.preference=none", cli.ExitOK, "")
		f.wantOutput("cluster defaults leaders.preference=ordered_racks:x,c", cli.ExitOK, "set ordered_racks:x,c")
		f.awaitOutput("cluster health", cli.ExitOK,
			`names racks that have no node.*the racks are \["a" "b" "c"\].*leaders are outside their preferred rack`)

		testkit.AdvanceClock(t, 90*time.Second)
		f.wantOutput("topic describe old", cli.ExitOK, `\(no node is in x, .*; 6 of 6 leaders are in c\)`)
		f.wantOutput("topic describe new", cli.ExitOK, "6 of 6 leaders are in b")
		f.wantOutput("topic describe exempt -o json", cli.ExitOK, `"leader":1.*"compacting":false,"traffic"`)
		f.awaitMetric(`leader_transfers_total{reason="preference"}`)
		f.awaitMetric("topics_with_leader_preference")
		f.wantOutput("cluster rebalance --spread-topics", cli.ExitOK, "Rebalancing: on")
	})
}
