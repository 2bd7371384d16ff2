package grpcapi

import (
	"context"
	"strings"
	"testing"
	"time"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestJoinFailsWhileLeaderUnregistered(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		n := &testNode{t: t, id: 1, startTime: time.Now(), kv: store.NewMem()}
		b := new(store.Batch)
		store.PutBirth(b, store.Birth{
			Group:   raftcore.MetadataGroup,
			Replica: 1,
			Members: map[raftcore.ReplicaID]raftcore.NodeID{1: 1},
		})
		must(t, n.kv.Commit(b, true))

		core := dispatch.StartCore(n.coreConfig())
		defer func() { must(t, core.Stop()) }()

		testkit.Eventually(t, "the node leads", func() bool {
			core.Tick()
			h, ok := core.Table().Replica(raftcore.MetadataGroup)
			return ok && h.Status.Load() != nil && h.Status.Load().Role == raftcore.Leader
		})

		s := NewServices(ServicesConfig{Core: core, Cluster: "test", Counters: &dispatch.Counters{},
			Dial: testkit.NetworkOf(t).Dial})
		defer s.Close()

		ctx, cancel := context.WithCancel(t.Context())
		// Cancel the context first. The node gets no more ticks, so a proposal would wait forever.
		cancel()
		_, err := s.JoinNode(ctx, &multiraftv1.JoinNodeRequest{StoreId: "s", ClientAddr: "a:1", PeerAddr: "a:2"})
		if rpcErrorFromStatus(err).reason != reason.NoLeader ||
			!strings.Contains(err.Error(), "has not registered") {
			t.Errorf("JoinNode() before the leader registered = %v, want NO_LEADER containing \"has not registered\"",
				err)
		}
	})
}
