package node

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/raftcore"
)

// restartWithStore restarts nodes one at a time.
func (c *tieredCluster) restartWithStore(store *faultyStore, ids ...raftcore.NodeID) {
	for _, id := range ids {
		c.cluster.Stop(id)
		cfg := c.cluster.Configs[id]
		cfg.RemoteStorage = store
		c.cluster.Configs[id] = cfg
		c.cluster.Start(id)
		c.await("the node has registered its location", func() bool {
			n, _ := c.meta().Node(id)
			return n.GetRemoteStorage() == store.String()
		})
	}
	c.store = store
}

func (c *tieredCluster) move() error {
	for {
		resp, err := c.MoveRemoteStorage(c.ctx)
		if err != nil || !resp.GetIsChecking() {
			return err
		}
	}
}

func (c *tieredCluster) wantMoveRefused(want string) {
	c.Helper()
	if err := c.move(); !strings.Contains(fmt.Sprint(err), want) {
		c.Fatalf("MoveRemoteStorage() = %v, want an error with %q", err, want)
	}
}

func TestRemoteStorageMovesOnlyToCompleteCopy(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		c := startTieredCluster(t, 3)
		c.produce(2 * 20) // more objects than one request checks
		c.awaitAllRemote()

		old, next := c.store.String(), newTestStore(t)
		c.wantMoveRefused("already uses")
		c.restartWithStore(next, 1, 2)
		c.wantMoveRefused("restart all nodes")
		c.restartWithStore(next, 3)
		c.produce(2)
		c.wantMoveRefused("the object does not exist")
		if _, err := c.ClaimRemoteStorage(c.ctx, true); !strings.Contains(fmt.Sprint(err), "--move") {
			t.Fatalf("ClaimRemoteStorage(force) = %v, want an error that mentions --move", err)
		}

		must(t, os.CopyFS(next.String(), os.DirFS(old)))
		objects := c.objects()
		last := objects[len(objects)-1]
		owner := filepath.Join(last, "..", "..", "..", "owner")
		for _, fault := range []struct {
			path, want string
			damage     func(intact []byte) []byte
		}{
			{last, filepath.Base(last), func(b []byte) []byte { return b[:len(b)/2] }},
			{owner, "owner object", func([]byte) []byte { return []byte("0123456789abcdef\n") }},
		} {
			intact, err := os.ReadFile(fault.path)
			must(t, errors.Join(err, os.WriteFile(fault.path, fault.damage(intact), 0o600)))
			c.wantMoveRefused(fault.want)
			must(t, os.WriteFile(fault.path, intact, 0o600))
		}

		must(t, c.move())
		must(t, os.RemoveAll(old))
		c.awaitAllRemote()
		c.wantRecordsFrom(0)
	})
}

func TestRemoteStorageMovesWithoutRemoteRecords(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		c := startTieredCluster(t, 1)
		c.produce(2)
		c.awaitAllRemote()
		_, err := c.DeleteTopic(c.ctx, "jobs")
		must(t, err)

		c.restartWithStore(newTestStore(t), 1)
		c.wantMoveRefused("deleted topic jobs")
		if _, err := c.ClaimRemoteStorage(c.ctx, true); !strings.Contains(fmt.Sprint(err), "deleted topic jobs") {
			t.Fatalf("ClaimRemoteStorage(force) = %v, want an error that names the deleted topic", err)
		}

		_, err = c.UndeleteTopic(c.ctx, client.Undelete{Name: "jobs"})
		must(t, err)
		c.purgeTopic("jobs")

		location, err := c.ClaimRemoteStorage(c.ctx, true)
		if claimed := c.meta().RemoteStorage().GetLocation(); err != nil || claimed != c.store.String() {
			t.Fatalf("ClaimRemoteStorage(force) = %s, %v and claimed %s, want %s", location, err, claimed, c.store)
		}
	})
}
