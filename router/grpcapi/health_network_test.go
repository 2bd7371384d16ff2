package grpcapi

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/multiraftd/multiraftd/client"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// cutLink cuts all connections between two nodes, to both their peer and client addresses.
func (c *testCluster) cutLink(a, b raftcore.NodeID) {
	c.t.Helper()
	for _, way := range [][2]raftcore.NodeID{{a, b}, {b, a}} {
		c.net.CutLink(uint64(way[0]), uint64(way[1]))
		nowhere, err := grpc.NewClient("passthrough:///cut", grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithContextDialer(func(context.Context, string) (net.Conn, error) {
				return nil, errors.New("the link is cut")
			}))
		must(c.t, err)

		from := c.nodes[way[0]].services.forwarder.conns
		from.mu.Lock()
		if old, ok := from.byNode[way[1]]; ok {
			must(c.t, old.conn.Close())
		}

		from.byNode[way[1]] = nodeConn{addr: c.nodes[way[1]].addr, conn: nowhere}
		from.mu.Unlock()
	}
}

// healthProblemsAndFixes returns the problems in node n's health report, and the suggested fixes as
// one string. It ignores the report's informational notes.
func (n *testNode) healthProblemsAndFixes(ctx context.Context) (problems []string, fixes string) {
	h, err := n.adminClient.ClusterHealth(ctx, &multiraftv1.ClusterHealthRequest{})
	if err != nil {
		return []string{err.Error()}, ""
	}

	for _, r := range h.GetReasons() {
		problems = append(problems, r.GetWhat())
		fixes += r.GetTry() + "\n"
	}
	return problems, fixes
}

func TestAllNodesReportSameBrokenLink(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := newCluster(t, 3)
		ctx := testkit.Context(t)
		c.nodes[1].createTopic(ctx, "t", 3, 3)
		testkit.Eventually(t, "all is well", func() bool {
			what, _ := c.nodes[1].healthProblemsAndFixes(ctx)
			return len(what) == 0
		})
		c.cutLink(1, 2)
		const link = "the network link between nodes 1 and 2 is down"
		testkit.Eventually(t, "all nodes report the same broken link", func() bool {
			first, try := c.nodes[1].healthProblemsAndFixes(ctx)
			for id := raftcore.NodeID(2); id <= 3; id++ {
				if other, _ := c.nodes[id].healthProblemsAndFixes(ctx); !slices.Equal(first, other) {
					return false
				}
			}
			return slices.Contains(first, link) && !strings.Contains(fmt.Sprint(first), "not alive") &&
				!strings.Contains(try, "node remove")
		})

		for id, n := range c.nodes {
			st, err := n.adminClient.ClusterStatus(ctx, &multiraftv1.ClusterStatusRequest{})
			must(t, err)
			for _, other := range st.GetNodes() {
				if !other.GetAlive() || other.GetReplicas() != 4 {
					t.Errorf("node %d: ClusterStatus() with link 1-2 down lists node %v, want it alive with 4 replicas",
						id, other)
				}
			}

			if len(st.GetUnderReplicated()) > 0 || st.GetMetadataLeader() == 0 {
				t.Errorf("node %d: ClusterStatus() with link 1-2 down = %v, want a metadata leader and no "+
					"under-replicated group", id, st)
			}
		}
	})
}

func TestHealthOnIsolatedNode(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := newCluster(t, 3)
		ctx := testkit.Context(t)
		c.nodes[1].createTopic(ctx, "t", 1, 3)
		c.cutLink(1, 2)
		c.cutLink(1, 3)
		testkit.Eventually(t, "node 1 reports that it cannot reach a majority", func() bool {
			what, try := c.nodes[1].healthProblemsAndFixes(ctx)
			return slices.Contains(what, "node 1 cannot reach a majority of the nodes") &&
				slices.Contains(what, "node 2 is not alive") && !strings.Contains(try, "node remove")
		})

		testkit.Eventually(t, "the other nodes report node 1 as not alive", func() bool {
			what, try := c.nodes[2].healthProblemsAndFixes(ctx)
			return slices.Contains(what, "node 1 is not alive") &&
				!strings.Contains(fmt.Sprint(what), "majority of the nodes") &&
				strings.Contains(try, "mrctl node remove 1 --force")
		})

		// The reports above can come before the tick that counts the last messages of node 1.
		for _, id := range []raftcore.NodeID{2, 3} {
			testkit.Eventually(t, "node 1 has been silent for long", func() bool {
				status, err := c.nodes[id].adminClient.NodeStatus(ctx, &multiraftv1.NodeStatusRequest{})
				return err == nil && slices.Contains(status.GetMisses(), 1)
			})
		}

		isolated, other, down := c.nodes[1].addr, c.nodes[2].addr, testkit.ReserveAddr(t)

		// The Go client of release 0.6.0 parses the first sentence, so its wording must not change.
		const minority, majority = "node 1 cannot reach a majority of the nodes", "node 1 is not alive"
		c.wantFirstProblem(majority, isolated, other)
		c.wantFirstProblem(majority, other, isolated)
		c.wantFirstProblem(majority, other, isolated, down)
		c.wantFirstProblem(minority, isolated)
		c.wantFirstProblem(minority, down, isolated)
	})
}

// wantFirstProblem checks the health report that a Go client with the given addresses returns.
func (c *testCluster) wantFirstProblem(want string, addrs ...string) {
	c.t.Helper()
	dialer := grpc.WithContextDialer(testkit.NetworkOf(c.t).Dial)
	cl, err := client.Open(client.Config{Addrs: addrs, DialOptions: []grpc.DialOption{dialer}})
	must(c.t, err)
	defer func() { must(c.t, cl.Close()) }()

	h, err := cl.ClusterHealth(testkit.Context(c.t))
	must(c.t, err)
	if problems := h.GetProblems(); len(problems) == 0 || problems[0].GetWhat() != want {
		c.t.Errorf("ClusterHealth() through %v has the problems %v, want %q first", addrs, problems, want)
	}
}
