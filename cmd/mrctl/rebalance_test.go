package main

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/node"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/nodes"
)

// multiRackClusterFixture runs mrctl against real nodes.
type multiRackClusterFixture struct {
	*nodes.Cluster
	t *testing.T
}

// run runs mrctl and returns its exit code and all of its output, with consecutive white space
// collapsed to one space.
func (f multiRackClusterFixture) run(args string) (int, string) {
	var out bytes.Buffer
	code := run(f.t.Context(), append([]string{"--addr", f.Configs[1].ClientAddr}, strings.Fields(args)...),
		strings.NewReader("record\n"), &out, &out, nodes.DialOption(f.t))
	return code, strings.Join(strings.Fields(out.String()), " ")
}

// wantOutput runs a command once, and checks its exit code and a regular expression for its output.
func (f multiRackClusterFixture) wantOutput(args string, wantCode int, pattern string) {
	f.t.Helper()
	if code, out := f.run(args); code != wantCode || !regexp.MustCompile(pattern).MatchString(out) {
		f.t.Fatalf("mrctl %s: exit code %d, want %d and %q in: %s", args, code, wantCode, pattern, out)
	}
}

// awaitOutput reruns an mrctl command until its exit code and output match. Use it for a query that
// reflects a change only after a delay.
func (f multiRackClusterFixture) awaitOutput(args string, wantCode int, pattern string) {
	f.t.Helper()
	testkit.Eventually(f.t, fmt.Sprintf("mrctl %s exits with %d and prints %q", args, wantCode, pattern), func() bool {
		code, out := f.run(args)
		return code == wantCode && regexp.MustCompile(pattern).MatchString(out)
	})
}

// awaitMetric waits until any node reports more than 0 for a series.
func (f multiRackClusterFixture) awaitMetric(series string) {
	f.t.Helper()
	positive := regexp.MustCompile(`(?m)^multiraft_` + regexp.QuoteMeta(series) + ` [1-9]`)
	transport := &http.Transport{DialContext: testkit.NetworkOf(f.t).DialContext, DisableKeepAlives: true}
	httpClient := http.Client{Transport: transport}
	testkit.Eventually(f.t, series+" is positive", func() bool {
		for _, id := range f.IDs() {
			resp, err := httpClient.Get("http://" + f.Configs[id].HTTPAddr + "/metrics")
			testkit.Must(f.t, err)
			text, err := io.ReadAll(resp.Body)
			testkit.Must(f.t, err)
			testkit.Must(f.t, resp.Body.Close())
			if positive.Match(text) {
				return true
			}
		}
		return false
	})
}

// TestRebalanceCommands checks the mrctl commands that show and control replica rebalancing. It
// creates a partition with two replicas in rack a and one in rack b. It then adds a node in rack c,
// so the cluster plans to move a replica there. The move never starts, because RebalanceAfter
// delays it by an hour. The tests in test/compat/upgrade cover moves that run.
func TestRebalanceCommands(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		// Nodes 1, 2 and 3 are in racks a, a and b. A node that joins later has ID 0 in its
		// configuration, which puts it in rack c.
		inRack := func(cfg *node.Config) {
			cfg.Rack = "caab"[cfg.ID : cfg.ID+1]
			cfg.RebalanceAfter = time.Hour
		}
		f := multiRackClusterFixture{nodes.Start(t, 3, inRack), t}
		f.awaitOutput("cluster health", cli.ExitOK, "fewer than three racks")
		f.wantOutput("topic create t --partitions 1 --replicas 3", cli.ExitOK, "")
		f.wantOutput("append t", cli.ExitOK, "")
		f.AddNode(inRack)

		f.awaitOutput("cluster health",
			cli.ExitCheckFailed, "1 partition.* would stop if rack a fails.* wait while the replicas are moved")
		f.awaitOutput("cluster rebalance",
			cli.ExitOK, `Rebalancing: on State: moves start in .* t 0 [12] 4 [0-9]+ B rack planned`)
		f.awaitMetric("groups_rack_dependent")
		f.awaitMetric(`rebalance_moves{state="planned"}`)
		f.awaitMetric(`rebalance_bytes{state="planned"}`)
		f.awaitOutput("node can-stop --rack a",
			cli.ExitCheckFailed, `would lose their quorum without rack a`)
		f.wantOutput("node can-stop --rack a -o json",
			cli.ExitCheckFailed, `partition 0\) would lose its quorum without rack a`)
		f.awaitOutput("node can-stop --rack b -o json", cli.ExitOK, `^{"rack":"b","can_stop":true,"reasons":\[\]}$`)
		f.wantOutput("node can-stop --rack d", cli.ExitFailed, `no node is in rack "d"`)

		f.wantOutput("cluster rebalance --pause", cli.ExitOK, "Rebalancing: off")
		f.awaitOutput("cluster health", cli.ExitCheckFailed, "rebalancing is off")
		f.wantOutput("partition move t 0 --to 1,2,3 --no-wait", cli.ExitOK, "")
		f.awaitOutput("topic describe t", cli.ExitOK, "PINNED-PARTITIONS .?0")
		f.awaitOutput("cluster rebalance -o json",
			cli.ExitOK, `"enabled":false.*"pinned":\[{"topic":"t","partition":0}\],"pinned_count":1`)
		f.awaitOutput("partition move t 0 --to 1,2,3 --no-wait",
			cli.ExitOK, "the partition stops if rack a fails .* mrctl partition unpin t 0")
		f.wantOutput("partition unpin t", cli.ExitOK, "")
		f.awaitOutput("cluster rebalance -o json", cli.ExitOK, `"pinned_count":0`)
	})
}

func TestRebalanceUsageErrors(t *testing.T) {
	c := startCluster(t, 1)
	for _, args := range []string{
		"cluster rebalance --pause --resume", "node can-stop", "node can-stop 1 2", "node can-stop 1 --rack a",
		"node can-stop --rack=", "cluster rebalance --pause --spread-topics",
		"partition unpin", "partition unpin t x", "partition unpin t 0 1",
	} {
		if r := c.run(nil, strings.Fields(args)...); r.exitCode != cli.ExitUsage {
			t.Errorf("mrctl %s = %+v, want ExitUsage", args, r)
		}
	}
}
