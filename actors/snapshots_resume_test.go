package actors

import (
	"math"
	"testing"

	"google.golang.org/protobuf/proto"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// newGroupNeedingResumable returns a Raft group in which node 3 needs a resumable snapshot. It has 3 MiB
// of state, followed by about 2.5 MiB of entries.
func newGroupNeedingResumable(t *testing.T) *testRaftGroup {
	g := newTestRaftGroup(t, LogRetention{Entries: 24, Bytes: 1 << 30})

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
			g := newGroupNeedingResumable(t)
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
	g := newGroupNeedingResumable(t)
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
	g := newGroupNeedingResumable(t)
	c, _ := g.awaitResumable()
	g.propose(makePayloads("during", 50, 0)...)
	g.nodes[3].dropsIncoming = dropsAppends
	c.sendRemainingChunks()

	for range 60 {
		g.propose("after")
		g.tick(ElectionTicksDefault)
	}
	if got := g.copyStatus(); got.LagEntries != 110 || got.SnapshotBytes-c.offset > snapshotChunkBytesDefault {
		t.Fatalf("CopyStatus = %+v, want a lag of 110 entries after %d bytes and the last chunk", got, c.offset)
	}

	g.nodes[3].dropsIncoming = nil
	g.wantCaughtUp(3)
	g.wantNoCopy()
	if s := g.nodes[1].status(); len(g.snapshotStreams) != 1 || s.Last-s.FirstIndex > 30 {
		t.Fatalf("%d snapshots and log [%d, %d], want 1 and a short log", len(g.snapshotStreams), s.FirstIndex, s.Last)
	}
}

// The leader has no room for the log that is written during a transfer, until the producers pause.
func TestCopyThatCannotEndIsReported(t *testing.T) {
	g := newGroupNeedingResumable(t)
	g.nodes[1].space.Update(16<<20+100<<10, smallDiskBytes)

	for range 2 {
		c, _ := g.awaitResumable()
		g.propose(makePayloads("during", 50, 10<<10)...)
		if resp := c.sendRemainingChunks(); !resp.GetNeedsNewerSnapshot() {
			t.Fatalf("response = %v, want a request for a newer snapshot", resp)
		}
	}
	if got := g.copyStatus(); got.Overruns != 2 {
		t.Fatalf("CopyStatus = %+v, want 2 overruns", got)
	}

	c, _ := g.awaitResumable()
	if resp := c.sendRemainingChunks(); !resp.GetSuccess() {
		t.Fatalf("response without writes = %v, want success", resp)
	}
	g.wantNoCopy()
}

// copyStatus returns the leader's status of its only copy, or the zero value.
func (g *testRaftGroup) copyStatus() CopyStatus {
	g.tick(2)
	if copies := g.nodes[1].status().Copies; len(copies) > 0 {
		return copies[0]
	}
	return CopyStatus{}
}

func (g *testRaftGroup) wantNoCopy() {
	g.t.Helper()
	if got := g.copyStatus(); got != (CopyStatus{}) {
		g.t.Fatalf("CopyStatus = %+v, want none", got)
	}
}

// chunkReplyFunc adapts a function to RaftRPCReply.
type chunkReplyFunc func(RaftRPCResponse)

func (f chunkReplyFunc) OnRPCResponse(a RaftRPCResponse) { f(a) }

// queueNextChunk is like sendNextChunk, but does not run the receiver.
func (c *snapshotStream) queueNextChunk(reply chunkReplyFunc) {
	data, last, err := c.source.Chunk(c.nextChunk)
	if err != nil {
		c.group.t.Fatal(err)
	}

	req := proto.CloneOf(c.baseRequest)
	req.Header.FromNode, req.Header.StartNumber = uint64(c.from), c.group.nodes[c.from].startCount
	req.Offset, req.Data, req.Done, req.Checksum = c.offset, data, last, SnapshotChecksum(data)
	c.nextChunk++
	c.offset += uint64(len(data))
	c.group.nodes[c.to].queueForReplica(&RaftRPC{From: c.from, Snapshot: req, Reply: reply})
}

func TestChunkWindowFollowsOtherWrites(t *testing.T) {
	for otherBytes, want := range map[int]int{0: 0, 2 << 20: 4, 12 << 20: 16} {
		g := newGroupNeedingResumable(t)
		c, _ := g.awaitResumable()

		other := &WriteRequest{Batch: new(store.Batch)}
		other.Batch.Set([]byte("other"), make([]byte, otherBytes))
		g.system.Root.Send(g.nodes[3].logWriterPID, other)
		c.sendNextChunk()

		g.system.Root.Stop(g.nodes[3].logWriterPID)
		g.runUntilIdle()

		acked := 0
		for sent := 0; sent == acked; sent++ {
			c.queueNextChunk(func(RaftRPCResponse) { acked++ })
			g.runUntilIdle()
		}
		if acked != want {
			t.Errorf("%d unstored chunks acknowledged beside commits of %d bytes, want %d", acked, otherBytes, want)
		}
	}
}
