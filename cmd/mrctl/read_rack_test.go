package main

import (
	"strings"
	"sync/atomic"
	"testing"

	"github.com/multiraftd/multiraftd/client/clienttest"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestReadPrefersReplicaInRack(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := startCluster(t, 3)
		c.cluster.CreateTopic("t", 2) // nodes 1 and 2 are the leaders
		c.cluster.SetRack(1, "a")
		c.cluster.SetRack(3, "c")

		in := numberedLines(10)
		c.mustRun(in, "append", "t", "--partition", "0")
		var readInRack atomic.Bool
		c.cluster.SetFault(func(call clienttest.Call) clienttest.Fault {
			// Count only reads of partition 0. A read of the empty partition 1 can arrive after mrctl
			// has exited, and would then be attributed to the next test case.
			if call.Read && call.Node == 3 && call.Partition == 0 {
				readInRack.Store(true)
			}
			return clienttest.None
		})

		const warning = "mrctl: no node is in this rack; reading from the partition leaders: rack x, known a c\n"
		for _, tt := range []struct {
			env, flags string
			wantInRack bool
			wantStderr string
		}{
			{},
			{flags: "--rack c", wantInRack: true},
			{flags: "--rack c --group g", wantInRack: true},
			{env: "c"}, // MULTIRAFT_RACK configures a node on the same host, so mrctl must ignore it
			{flags: "--rack x", wantStderr: warning},
			{flags: "--rack x --group h", wantStderr: warning},
		} {
			t.Setenv("MULTIRAFT_RACK", tt.env)
			r := c.run(strings.NewReader(""), strings.Fields("read t "+tt.flags)...)
			inRack := readInRack.Swap(false)
			if r != (runResult{cli.ExitOK, in, tt.wantStderr}) || inRack != tt.wantInRack {
				t.Errorf("read = %+v, served from rack c: %t, want ExitOK, all records and %+v", r, inRack, tt)
			}
		}
	})
}
