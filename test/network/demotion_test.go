package network

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// slowDelay makes a link slow, but causes no election.
const slowDelay = 300 * time.Millisecond

func (c *cluster) delayNode(node uint64, delay time.Duration) {
	for _, other := range c.IDs() {
		c.firewall.Delay(node, uint64(other), delay)
	}
}

func (c *cluster) checkDemoted(when string, want ...uint64) {
	c.t.Helper()
	var demoted []uint64
	for _, n := range c.status().GetNodes() {
		if !n.GetDemoted() {
			continue
		}

		demoted = append(demoted, n.GetNodeId())
		if n.GetLeaders() > 0 {
			c.t.Errorf("%s: the demoted node %d leads %d Raft groups, want none", when, n.GetNodeId(), n.GetLeaders())
		}
	}

	if !slices.Equal(demoted, want) {
		c.t.Fatalf("%s: demoted nodes = %v, want %v", when, demoted, want)
	}
}

func (c *cluster) awaitLeaderships(node uint64) {
	c.t.Helper()
	testkit.Eventually(c.t, fmt.Sprintf("node %d leads again", node), func() bool {
		return c.status().GetNodes()[node-1].GetLeaders() > 0
	}, testkit.WaitTimeout(3*time.Minute))
}

func TestSlowNodeIsDemoted(t *testing.T) {
	for name, role := range map[string]int{"metadata leader": 0, "other node": 1} {
		t.Run(name, func(t *testing.T) {
			withCluster(t, 3, func(c *cluster) {
				slow := c.nodesByRole()[role]
				c.delayNode(slow, slowDelay)
				testkit.AdvanceClock(c.t, 20*time.Second)
				c.checkDemoted("after 20 s", slow)
				c.awaitProblems(fmt.Sprintf("node %d is slow", slow))

				c.delayNode(slow, 0)
				testkit.AdvanceClock(c.t, 4*time.Minute)
				c.checkDemoted("4 minutes after the repair", slow)
				c.awaitHealthy()

				c.awaitLeaderships(slow)
				c.checkDemoted("in the end")
			})
		})
	}
}

func TestRestartedNodeMayBeSlowAtFirst(t *testing.T) {
	withCluster(t, 3, func(c *cluster) {
		slow := c.nodesByRole()[1]
		c.Stop(raftcore.NodeID(slow))
		c.Start(raftcore.NodeID(slow))
		c.delayNode(slow, slowDelay)

		testkit.AdvanceClock(c.t, 40*time.Second)
		c.checkDemoted("soon after the restart")
		testkit.AdvanceClock(c.t, 40*time.Second)
		c.checkDemoted("over a minute after the restart", slow)
	})
}

func TestDelaysThatDemoteNoNode(t *testing.T) {
	withCluster(t, 3, func(c *cluster) {
		c.delayNode(3, 100*time.Millisecond)
		testkit.AdvanceClock(c.t, time.Minute)
		c.checkDemoted("with a distant node")
		c.awaitHealthy()

		c.delayNode(3, 0)
		c.firewall.Delay(1, 2, slowDelay)
		testkit.AdvanceClock(c.t, time.Minute)
		c.checkDemoted("with one slow link")
		c.awaitProblems(linkProblem(1, 2, "slow"))

		c.delayNode(3, slowDelay)
		testkit.AdvanceClock(c.t, time.Minute)
		c.checkDemoted("with all links slow")
	})
}

func TestManualDemotion(t *testing.T) {
	withCluster(t, 3, func(c *cluster) {
		roles := c.nodesByRole()
		demoted := roles[0]
		c.must(c.admin.DemoteNode(testkit.Context(c.t), demoted, false))
		testkit.AdvanceClock(c.t, 2*time.Second)
		c.checkDemoted("after DemoteNode", demoted)

		if err := c.admin.DemoteNode(testkit.Context(c.t), roles[1], false); !errors.Is(err, client.InvalidArgument) {
			c.t.Errorf("DemoteNode(a second of three nodes) = %v, want InvalidArgument", err)
		}

		_, err := c.admin.TransferLeader(testkit.Context(c.t), topic, 0, demoted)
		if !errors.Is(err, client.NoSuccessor) {
			c.t.Errorf("TransferLeader(to the demoted node) = %v, want NoSuccessor", err)
		}

		c.Stop(raftcore.NodeID(demoted))
		c.Start(raftcore.NodeID(demoted))
		testkit.AdvanceClock(c.t, 2*time.Minute)
		c.checkDemoted("after a restart", demoted)

		health, err := c.admin.ClusterHealth(testkit.Context(c.t))
		c.must(err)
		if want := fmt.Sprintf("node %d is demoted", demoted); !slices.Contains(titles(health.GetNotes()), want) {
			c.t.Errorf("health notes = %q, want %q", titles(health.GetNotes()), want)
		}

		c.must(c.admin.DemoteNode(testkit.Context(c.t), demoted, true))
		c.awaitLeaderships(demoted)
	})
}
