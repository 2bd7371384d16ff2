package node

import (
	"context"
	"errors"
	"strings"
	"testing"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

func TestAdminClientAcceptsIPv6Zone(t *testing.T) {
	asked := false
	err := newNode().withAdminClient("[fe80::1%eth0]:7070", func(multiraftv1.AdminServiceClient) error {
		asked = true
		return nil
	})
	if err != nil || !asked {
		t.Errorf("withAdminClient(address with IPv6 zone) = %v, callback ran = %v, want nil and true", err, asked)
	}
}

func TestJoinRejectsExplicitNodeID(t *testing.T) {
	kv := store.NewMem()
	cfg := Config{ID: 7, Join: []string{"a:1"}}
	put := func(n store.Node) {
		b := new(store.Batch)
		store.PutNodeRecord(b, n)
		must(t, kv.Commit(b, true))
	}

	refused := func(when string) {
		t.Helper()
		var usage *UsageError
		_, err := loadIdentity(kv, cfg)
		if !errors.As(err, &usage) || !strings.Contains(err.Error(), "remove --node-id") {
			t.Errorf(`%s: loadIdentity(--join with --node-id) = %v, want a UsageError with "remove --node-id"`,
				when, err)
		}
	}

	refused("at first")
	put(store.Node{Format: store.FormatVersion, StoreID: "s"})
	refused("when it had begun to join")
	put(store.Node{Format: store.FormatVersion, StoreID: "s", NodeID: 7})
	if n, err := loadIdentity(kv, cfg); err != nil || n.NodeID != 7 {
		t.Errorf("loadIdentity(--node-id equal to the assigned ID) = node %d, %v, want node 7", n.NodeID, err)
	}
}

func TestJoinWaitsForUpgradeOfOldCluster(t *testing.T) {
	j := joiner{probePeer: func(context.Context, string) (*raftv1.ProbeResponse, error) {
		return &raftv1.ProbeResponse{
			State: raftv1.StoreState_STORE_STATE_FORMED, Version: uint32(raftcore.OldestRunningVersion - 1),
		}, nil
	}}

	if _, err := j.tryJoin(t.Context(), "member"); err == nil || !strings.Contains(err.Error(), "upgrade the cluster") {
		t.Errorf("tryJoin(a node of an old release) = %v, want advice to upgrade the cluster", err)
	}
}
