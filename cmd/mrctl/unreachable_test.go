package main

import (
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/nodes"
)

func TestUnreachableErrorMentionsAddrFlag(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := startCluster(t, 1)
		c.cluster.StopNode(1)
		r := c.run(nil, "topic", "list", "--timeout", "2s")
		if r.exitCode != cli.ExitUnreachable ||
			!strings.Contains(r.stderr, "no node is reachable: "+c.cluster.Addrs()[0]+": connection refused") ||
			!strings.Contains(r.stderr, "check the node addresses that you passed with --addr") {
			t.Errorf("topic list with the node stopped = %+v, want ExitUnreachable with the address, "+
				"'connection refused' and an --addr hint", r)
		}
	})
}

func TestKafkaPortErrorNamesClientAddr(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	f := &authFixture{T: t, addr: nodes.Start(t, 1).Nodes[1].KafkaAddrs()[0]}
	for _, line := range []string{"topic list", "topic list --tls-server-name localhost"} {
		r := f.runAs("", "", "", strings.Fields(line)...)
		if r.exitCode != cli.ExitUnreachable || !strings.Contains(r.stderr, "not its Kafka address") {
			t.Errorf("mrctl %s on the Kafka port = %+v, want ExitUnreachable with a hint", line, r)
		}
	}
}
