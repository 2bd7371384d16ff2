package node

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

func TestANodeThatDoesNotVoteNoticesThatItsLeaderIsSilent(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	first := config("")
	first.KV, first.PeerAddr, first.ElectionTimeout = store.NewMem(), freeAddr(t), 100*time.Millisecond
	first.Bootstrap = map[raftcore.NodeID]string{1: first.PeerAddr}
	leader, err := Start(ctx, first)
	must(t, err)
	defer leader.Close()
	n, err := Start(ctx, Config{KV: store.NewMem(), Join: []string{first.PeerAddr}, ClientAddr: "127.0.0.1:0", PeerAddr: freeAddr(t), ElectionTimeout: first.ElectionTimeout})
	must(t, err)
	defer n.Close()
	must(t, n.Ready(ctx))
	leader.stop() // its connections stay, as those of a process that hangs
	l := &live{t: t, ctx: ctx}
	l.until("the node is not ready, and says why", func() bool {
		err := n.unready()
		return err != nil && strings.Contains(err.Error(), "no leader of the metadata group") && n.sight().leaderless == 1
	})
}

func TestOnlyANodeWhoseDataIsRefusedIsToldToBeReplaced(t *testing.T) {
	n := newNode()
	for code, replace := range map[codes.Code]bool{codes.FailedPrecondition: true, codes.NotFound: true, codes.InvalidArgument: false, codes.Internal: false} {
		err := n.refused(status.Error(code, "why"))
		if got := strings.Contains(err.Error(), "mrctl node remove"); got != replace || !strings.Contains(err.Error(), "why") {
			t.Errorf("%v: %v", code, err)
		}
		if data := new(DataError); errors.As(err, &data) != replace {
			t.Errorf("%v: %T", code, err)
		}
	}
}

// startAlone starts a cluster of one node, in memory.
func startAlone(ctx context.Context, t *testing.T, advertiseClient string) *Node {
	t.Helper()
	cfg := config("")
	cfg.KV, cfg.PeerAddr, cfg.AdvertiseClient = store.NewMem(), freeAddr(t), advertiseClient
	cfg.Bootstrap[1] = cfg.PeerAddr
	n, err := Start(ctx, cfg)
	must(t, err)
	t.Cleanup(func() { must(t, n.Close()) })
	must(t, n.Ready(ctx))
	return n
}

func TestANodeDoesNotRegisterWithAnotherClusterAtAPeersClientAddress(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	n := startAlone(ctx, t, startAlone(ctx, t, "").ClientAddr())
	err := n.registerAt(ctx, n.cfg.PeerAddr, &multiraftv1.RegisterNodeRequest{
		NodeId: 1, StoreId: n.self.StoreID, StartNumber: 1, ClientAddr: n.ClientAddr(), PeerAddr: n.cfg.PeerAddr})
	if status.Code(err) != codes.Unavailable || !strings.Contains(err.Error(), "leads to another cluster") {
		t.Fatalf("want a reason to try elsewhere, got %v", err)
	}
}

func TestNodesThatHaveAllMovedFindEachOther(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	kvs, set := map[raftcore.NodeID]store.KV{}, map[raftcore.NodeID]string{}
	for id := raftcore.NodeID(1); id <= 3; id++ {
		kvs[id], set[id] = store.NewMem(), freeAddr(t)
	}
	run := func(change func(*Config)) {
		t.Helper()
		nodes := make(chan *Node, len(kvs))
		for id, kv := range kvs {
			cfg := Config{ID: id, KV: kv, Bootstrap: set, PeerAddr: set[id], ClientAddr: freeAddr(t), ElectionTimeout: 100 * time.Millisecond}
			change(&cfg)
			go func() {
				n, err := Start(ctx, cfg)
				if err != nil {
					t.Errorf("node %d: %v", id, err)
				}
				nodes <- n
			}()
		}
		var all []*Node
		for range kvs {
			all = append(all, <-nodes)
		}
		for _, n := range all {
			if n != nil {
				must(t, n.Ready(ctx))
			}
		}
		for _, n := range all {
			if n != nil {
				must(t, n.Close())
			}
		}
	}
	run(func(*Config) {})
	var join []string
	for id := range set {
		set[id] = freeAddr(t)
		join = append(join, set[id])
	}
	run(func(c *Config) { c.Bootstrap, c.Join = nil, join })
}
