package node

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/multiraftd/multiraftd/node/internal/workers"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// freezableDispatcher is an actor dispatcher that a test can freeze: once frozen is set, no actor
// starts to run until thawed is closed.
type freezableDispatcher struct {
	frozen atomic.Bool
	thawed chan struct{}
}

func (f *freezableDispatcher) Schedule(run func()) {
	go func() {
		if f.frozen.Load() {
			<-f.thawed
		}
		run()
	}()
}

func (*freezableDispatcher) Throughput() int { return workers.MessagesPerYield }

// A node must report that it is not ready when the metadata leader hangs with its connections open.
// The test uses a learner, node 2. A learner never starts an election, so its Raft status keeps
// naming the hung leader.
//
// The test simulates the hang by freezing the leader's actors. Stopping only the leader's clock
// would not be enough, because the leader would still respond to messages from node 2.
func TestLearnerNotReadyWhenLeaderHangs(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		leader := freezableDispatcher{thawed: make(chan struct{})}
		c := startCluster(t, 1, func(cfg *Config) { cfg.Dispatcher = &leader })
		joiner := testConfig(t)
		joiner.Join = []string{c.Configs[1].PeerAddr}
		c.Configs[2] = joiner
		c.Start(2)

		n := c.Nodes[2]
		testkit.Eventually(t, "node 2 has coordinator replicas, and all have a leader", func() bool {
			s := n.takeScrapeSnapshot()
			return len(s.replicas) > 1 && s.leaderlessReplicaCount == 0
		})

		metadata, _ := n.core.Table().Replica(raftcore.MetadataGroup)
		if st := metadata.Status.Load(); slices.Contains(st.VoterIDs, st.Replica) {
			t.Fatal("node 2 is a voter of the metadata group, want a learner")
		}

		leader.frozen.Store(true)
		defer close(leader.thawed)

		testkit.Eventually(t, "node 2 reports that it has no leader", func() error {
			err := n.notReadyReason()
			if err == nil || !strings.Contains(err.Error(), "no leader of the metadata Raft group") {
				return fmt.Errorf("its readiness error is %v", err)
			}
			if s := n.takeScrapeSnapshot(); s.leaderlessReplicaCount != len(s.replicas)-s.leaderReplicaCount {
				return fmt.Errorf("%d of %d groups count as leaderless, and it leads %d",
					s.leaderlessReplicaCount, len(s.replicas), s.leaderReplicaCount)
			}
			return nil
		})
	})
}

// Ready must not return before the node's copy of the cluster metadata is up to date. Before that,
// the node cannot be sure that authorization is disabled. It enforces ACLs as a precaution if any
// user exists, so it could wrongly deny requests.
func TestReadyWaitsUntilMetadataIsCurrent(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		// Use a long election timeout, which slows the clock ticks. The node confirms that its metadata
		// is current only on a tick. With slow ticks, the test can catch a node that reports ready
		// before that.
		n := startNode(t, func(cfg *Config) { cfg.ElectionTimeout = 3 * time.Second })
		_, err := n.grpcServices.CreateUser(access.ContextWithoutCaller(t.Context()), &multiraftv1.CreateUserRequest{
			Name: "ada",
			Keys: scramKeys(t, "secret"),
		})
		must(t, err)
		if n.authorizer.On() {
			t.Error("a ready node enforces ACLs although authorization is off")
		}
	})
}

func TestRegisterErrorSuggestsReplacingNode(t *testing.T) {
	n := newNode()
	for code, replace := range map[codes.Code]bool{
		codes.FailedPrecondition: true,
		codes.NotFound:           true,
		codes.InvalidArgument:    false,
		codes.Internal:           false,
	} {
		err := n.fatalRegisterError(status.Error(code, "why"))
		got := strings.Contains(err.Error(), "mrctl node remove")
		if got != replace || !strings.Contains(err.Error(), "why") {
			t.Errorf("fatalRegisterError(%v) = %v, want the original cause and suggests node removal = %t",
				code, err, replace)
		}
		if data := new(DataError); errors.As(err, &data) != replace {
			t.Errorf("fatalRegisterError(%v) has type %T, want DataError = %t", code, err, replace)
		}
	}
}

func TestRegistrationIgnoresForeignCluster(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		ctx := testkit.Context(t)
		other := startNode(t)
		n := startNode(t, func(cfg *Config) { cfg.AdvertiseClient = other.ClientAddr() })
		err := n.registerThroughPeer(ctx, n.cfg.PeerAddr, &multiraftv1.RegisterNodeRequest{
			NodeId: 1, StoreId: n.self.StoreID, StartNumber: 1, ClientAddr: n.ClientAddr(), PeerAddr: n.cfg.PeerAddr})
		if status.Code(err) != codes.Unavailable || !strings.Contains(err.Error(), "belongs to another cluster") {
			t.Fatalf(`registerThroughPeer(foreign cluster) = %v, want Unavailable with "belongs to another cluster"`,
				err)
		}
	})
}

func TestClusterSurvivesAllAddressesChanging(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := startCluster(t, 3)
		c.Stop(c.IDs()...)
		join := []string{testkit.ReserveAddr(t), testkit.ReserveAddr(t), testkit.ReserveAddr(t)}
		for id, cfg := range c.Configs {
			cfg.Bootstrap = nil
			cfg.Join = join
			cfg.PeerAddr = join[id-1]
			cfg.ClientAddr = testkit.ReserveAddr(t)
			c.Configs[id] = cfg
		}

		// Start fails the test unless the three nodes elect a leader and register their new addresses.
		c.Start(c.IDs()...)
	})
}

// Node 1 keeps running at its address while the other two nodes move. They elect a leader, whose
// messages reach node 1. Node 1 must still search for that leader, because it cannot respond to it.
func TestRunningNodeFindsLeaderAtNewAddress(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := startCluster(t, 3)
		join := []string{c.Configs[1].PeerAddr, testkit.ReserveAddr(t), testkit.ReserveAddr(t)}
		c.Stop(1)
		stationary := c.Configs[1]
		stationary.Bootstrap = nil
		stationary.Join = join
		c.Configs[1] = stationary
		c.Start(1)

		moved := []raftcore.NodeID{2, 3}
		c.Stop(moved...)
		for _, id := range moved {
			cfg := c.Configs[id]
			cfg.Bootstrap = nil
			cfg.Join = join
			cfg.PeerAddr = join[id-1]
			c.Configs[id] = cfg
		}

		c.Start(moved...)
		testkit.Eventually(t, "node 1 has the new addresses in its metadata", func() error {
			for _, id := range moved {
				if rec, _ := c.Nodes[1].core.Table().Meta.Node(id); rec.GetPeerAddr() != join[id-1] {
					return fmt.Errorf("node %d has address %s, want %s", id, rec.GetPeerAddr(), join[id-1])
				}
			}
			return nil
		})
	})
}

// A node that a disaster recovery has excluded from the cluster must stop and mark its data
// directory as excluded. Usually the peer transport detects the exclusion. Here the node detects it
// earlier, while it registers its address through a peer.
func TestRegisterDetectsDisasterRecovery(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := startCluster(t, 2)
		recovered, old := c.Nodes[1], c.Nodes[2]
		recovered.identityMu.Lock()

		// Make node 1 report to its peers that it has been through a disaster recovery. Its stored
		// identity does not change.
		recovered.advertisedIdentity.Recovery++
		recovered.identityMu.Unlock()

		if err := old.registerThroughPeer(t.Context(), c.Configs[1].PeerAddr,
			&multiraftv1.RegisterNodeRequest{}); err == nil {
			t.Error("registerThroughPeer() succeeded on a node that a disaster recovery excluded, want an error")
		}
		if err := old.Err(); err == nil || !strings.Contains(err.Error(), "recovered without this data directory") {
			t.Errorf(`Err() of the excluded node = %v, want "recovered without this data directory"`, err)
		}
	})
}
