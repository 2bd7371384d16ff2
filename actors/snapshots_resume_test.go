package actors

import (
	"math"
	"slices"
	"testing"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// newGroupAtVersion10 returns a Raft group in which node 3 needs a resumable snapshot. It has 3 MiB
// of state, followed by about 2.5 MiB of entries.
func newGroupAtVersion10(t *testing.T) *testRaftGroup {
	g := newTestRaftGroup(t, Keep{Entries: 24, Bytes: 1 << 30})
	for _, n := range g.nodes {
		n.versionGate.setVersion(raftcore.Version10)
	}

	g.isolatedNodes[3] = true
	g.propose(makePayloads("missed", 31, 100<<10)...)
	g.tick(30)
	g.isolatedNodes[3] = false
	return g
}

// awaitResumable opens the next transfer as the transport does, and returns the receiver's response
// to the opening query.
func (g *testRaftGroup) awaitResumable() (*snapshotStream, *raftv1.InstallSnapshotResponse) {
	g.t.Helper()
	c := g.awaitSnapshot()

	var err error
	c.baseRequest, err = c.source.OpenResumable()
	if err != nil {
		g.t.Fatal(err)
	}

	resp := c.sendChunk(math.MaxUint64, nil, false).Snapshot
	if err := c.source.SkipEntries(resp.GetKeptEntries()); err != nil {
		g.t.Fatal(err)
	}
	return c, resp
}

// interruptCopy sends the state and about 2 MiB of the entries.
func (g *testRaftGroup) interruptCopy() {
	c, _ := g.awaitResumable()
	for c.offset < 5<<20 {
		if a := c.sendNextChunk(); a.Err != nil || a.Snapshot != nil {
			g.t.Fatalf("chunk at %d: response = %+v, want none", c.offset, a)
		}
	}
	c.endTransfer(RaftRPCResponse{Err: ErrStopped})
}

func TestSnapshotNotResumableBeforeVersion10(t *testing.T) {
	g := newGroupNeedingSnapshot(t, 0)
	g.nodes[1].versionGate.setVersion(raftcore.Version9)
	if req, err := g.awaitSnapshot().source.OpenResumable(); err != nil || req.GetResumable() {
		t.Fatalf("OpenResumable() = %v, %v, want a request that is not resumable", req, err)
	}
}

// The disk has room only for the rest of the snapshot. The power loss also shows that chunks are
// fsynced without any client write.
func TestCopyKeepsProgress(t *testing.T) {
	for name, event := range map[string]func(*testRaftGroup){
		"power loss": func(g *testRaftGroup) { g.nodes[3].crash() },
		"long pause": func(g *testRaftGroup) {
			g.isolatedNodes[3] = true
			g.tick(2 * snapshotIdleElectionTimeouts * ElectionTicksDefault)
			g.isolatedNodes[3] = false
		},
		"new leader": func(g *testRaftGroup) {
			g.nodes[1].queueForReplica(&TransferLeadership{ToReplica: 2})
			g.tickUntil("node 2 leads", func() bool { return g.nodes[2].status().Role == raftcore.Leader })
		},
	} {
		t.Run(name, func(t *testing.T) {
			g := newGroupAtVersion10(t)
			g.interruptCopy()
			event(g)
			g.nodes[3].space.Update(21<<20, smallDiskBytes)

			c, _ := g.awaitResumable()
			if resp := c.sendRemainingChunks(); !resp.GetSuccess() || c.offset > 4<<20 {
				t.Fatalf("response after %d bytes = %v, want success within 4 MiB", c.offset, resp)
			}

			g.tickUntil("hashes match", func() bool { return g.nodes[3].status().Hash == g.nodes[2].status().Hash })
			g.nodes[3].wantOnlyOneDataCopy(2)
		})
	}
}

func TestPausedCopyIsFreedOnLowDisk(t *testing.T) {
	g := newGroupAtVersion10(t)
	g.interruptCopy()
	g.nodes[3].crash()
	if s, err := store.InspectReplica(g.nodes[3].kv.SyncedView(), testGroupID); !s.HasLeftoverData {
		t.Fatalf("InspectReplica() = %+v, %v, want a partial copy", s, err)
	}

	g.nodes[3].space.Set(DiskSpaceLow)
	g.tick(1)
	g.nodes[3].wantOnlyOneDataCopy(1)
}

func dropsAppends(e *raftv1.Envelope) bool { return len(e.GetEntries()) > 0 }

// The writes during and after the transfer exceed what the log normally keeps.
func TestLogIsKeptUntilCopyHasCaughtUp(t *testing.T) {
	g := newGroupAtVersion10(t)
	c, _ := g.awaitResumable()
	g.propose(makePayloads("during", 50, 0)...)
	g.nodes[3].dropsIncoming = dropsAppends
	c.sendRemainingChunks()

	for range copyDelaysMax*copyLagCheckElectionTimeouts + 1 {
		g.propose("after")
		g.tick(ElectionTicksDefault)
	}
	g.wantFallingBehind(3)

	g.nodes[3].dropsIncoming = nil
	g.wantCaughtUp(3)
	g.wantFallingBehind()
	if s := g.nodes[1].status(); len(g.snapshotStreams) != 1 || s.Last-s.FirstIndex > 30 {
		t.Fatalf("%d snapshots and log [%d, %d], want 1 and a short log", len(g.snapshotStreams), s.FirstIndex, s.Last)
	}
}

// The leader has no room for the log that is written during a transfer, until the producers pause.
func TestCopyThatCannotEndIsReported(t *testing.T) {
	g := newGroupAtVersion10(t)
	g.nodes[1].space.Update(16<<20+100<<10, smallDiskBytes)

	for range copyDelaysMax {
		g.wantFallingBehind()
		c, _ := g.awaitResumable()
		g.propose(makePayloads("during", 50, 10<<10)...)
		if resp := c.sendRemainingChunks(); !resp.GetNeedsNewerSnapshot() {
			t.Fatalf("response = %v, want a request for a newer snapshot", resp)
		}
	}
	g.wantFallingBehind(3)

	c, _ := g.awaitResumable()
	if resp := c.sendRemainingChunks(); !resp.GetSuccess() {
		t.Fatalf("response without writes = %v, want success", resp)
	}
	g.wantFallingBehind()
}

func (g *testRaftGroup) wantFallingBehind(want ...raftcore.ReplicaID) {
	g.t.Helper()
	g.tick(2)
	if got := g.nodes[1].status().FallingBehind; !slices.Equal(got, want) {
		g.t.Fatalf("Status.FallingBehind = %v, want %v", got, want)
	}
}
