//go:build linux

package upgrade

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// A leader with scarce space truncates its Raft log past uncompacted records before the upgrade
// is finalized. Its snapshot must give those records to a follower on the earlier release.
func TestUpgradeSnapshotToOldFollower(t *testing.T) {
	dir := mountSmallDisk(t, "1536m")
	b := newBacklog(t, 3, dir)
	_, err := b.Stop(3)
	b.must(err)

	// Update number r replaces the record at offset r, which stays until the update is compacted.
	b.runMrctl("", "topic", "alter", "t", "--config", "min.compaction.lag.ms=15000")
	indexAfterUpdate := map[int]uint64{}
	b.updateUntil(func(err error) bool {
		b.must(err)
		indexAfterUpdate[b.updateRounds] = max(b.replicaStatus(1).GetLastIndex(), b.replicaStatus(2).GetLastIndex())
		return b.journalBytes(1) > 6*backlogLiveBytes
	})

	b.freeze()

	b.upgradeWithoutHealthCheck(1)
	b.upgradeWithoutHealthCheck(2)
	records := b.verifyRecords()
	_, afterOffsetZero, _ := strings.Cut(records, "\n")
	uncompacted, ok := indexAfterUpdate[b.offsetOf(afterOffsetZero)]
	if !ok {
		t.Fatal("all updates are compacted, want a backlog")
	}

	// On this disk, space is scarce below 480 MiB and low below 384 MiB.
	testkit.Eventually(t, "both Raft logs start after an uncompacted record", func() bool {
		fillDisk(t, dir, 460<<20)
		return min(b.replicaStatus(1).GetFirstIndex(), b.replicaStatus(2).GetFirstIndex()) > uncompacted
	}, backlogWait)

	b.must(b.Start(3))
	testkit.Eventually(t, "node 3 takes over the partition", func() error {
		return b.MrctlCommand(b.ctx, "partition", "transfer-leader", "t", "0", "--to", "3").Run()
	}, backlogWait)
	if st := b.replicaStatus(3); st.GetFirstIndex() <= uncompacted {
		t.Fatalf("node 3 has the status %v, want a Raft log that starts after index %d", st, uncompacted)
	}

	if b.verifyRecords() != records {
		t.Error("node 3 serves other records than the previous leader did")
	}
	if leader := b.replicaStatus(3).GetLeader(); leader != 3 {
		t.Errorf("leader after the read = node %d, want node 3", leader)
	}
}

// replicaStatus returns the status of a node's replica of the topic, or nil until it has opened.
func (b *backlog) replicaStatus(id int) *multiraftv1.ReplicaStatus {
	conn, err := grpc.NewClient(b.ClientAddr(id), grpc.WithTransportCredentials(insecure.NewCredentials()))
	b.must(err)
	defer conn.Close()

	req := &multiraftv1.NodeStatusRequest{NodeId: uint64(id)}
	resp, err := multiraftv1.NewAdminServiceClient(conn).NodeStatus(b.ctx, req, grpc.WaitForReady(true))
	b.must(err)

	for _, st := range resp.GetReplicas() {
		if st.GetHighWatermark() >= backlogKeys {
			return st
		}
	}
	return nil
}

// fillDisk grows a file in dir until at most freeBytes are free.
func fillDisk(t *testing.T, dir string, freeBytes int64) {
	var fs syscall.Statfs_t
	testkit.Must(t, syscall.Statfs(dir, &fs))

	f, err := os.OpenFile(filepath.Join(dir, "filler"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	testkit.Must(t, err)
	_, err = f.Write(make([]byte, max(0, int64(fs.Bavail)*int64(fs.Bsize)-freeBytes)))
	testkit.Must(t, err)
	testkit.Must(t, f.Close())
}
