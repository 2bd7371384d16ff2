package actors

import (
	"testing"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore/diskspace"
)

// smallDiskBytes gives a Low threshold of 16 MiB and a Critical threshold of 4 MiB.
const smallDiskBytes = 64 << 20

// newGroupWithFreeSpace returns a Raft group in which node 3 needs a snapshot of almost 4 MiB.
func newGroupWithFreeSpace(t *testing.T, freeBytes uint64) (*testRaftGroup, *Space) {
	g := newGroupNeedingSnapshot(t, 100<<10)
	space := &g.nodes[3].space
	space.Update(freeBytes, smallDiskBytes)

	return g, space
}

func (g *testRaftGroup) wantSnapshotRefused() *raftv1.SnapshotRefusal {
	g.t.Helper()
	resp := g.awaitSnapshot().sendRemainingChunks()
	if resp.GetRefusal() == nil {
		g.t.Fatalf("snapshot response = %v, want a refusal", resp)
	}
	return resp.GetRefusal()
}

func (g *testRaftGroup) wantSnapshotInstalled() {
	g.t.Helper()
	if resp := g.awaitSnapshot().sendRemainingChunks(); !resp.GetSuccess() {
		g.t.Fatalf("snapshot response = %v, want success", resp)
	}
	g.wantCaughtUp(3)
	g.tick(1)

	reserved, views := g.nodes[3].space.incomingSnapshots.unwrittenBytes, g.nodes[1].space.snapshotsBeingSent.Load()
	if refusals := g.nodes[1].status().SnapshotRefusals; reserved != 0 || views != 0 || len(refusals) != 0 {
		g.t.Errorf("%d bytes reserved, %d views open and refusals %v, want none", reserved, views, refusals)
	}
}

func TestSnapshotWaitsForMissingSpace(t *testing.T) {
	g, space := newGroupWithFreeSpace(t, 18<<20)

	var refusal *raftv1.SnapshotRefusal
	for attempt := 1; attempt <= refusalWaitElectionTimeoutsMax; attempt++ {
		refusal = g.wantSnapshotRefused()
		g.tick(attempt*ElectionTicksDefault - 1)
		if n := len(g.snapshotStreams); n != attempt {
			t.Fatalf("leader started %d snapshots, want %d", n, attempt)
		}
	}
	if n := g.nodes[3].counters.SnapshotChunks.Load(); n != 0 || refusal.GetReplaceable() {
		t.Fatalf("%d chunks stored and refusal %v, want no chunk and no replacement", n, refusal)
	}

	measurements := 0
	for ; space.IsWanted() && measurements <= spaceWantedMeasurements; measurements++ {
		space.Update(18<<20, smallDiskBytes)
	}
	if measurements != spaceWantedMeasurements {
		t.Errorf("IsWanted() was true for %d measurements, want %d", measurements, spaceWantedMeasurements)
	}

	space.Update(18<<20+refusal.GetMissingBytes(), smallDiskBytes)
	g.wantSnapshotInstalled()
}

func TestSnapshotCountsOtherSnapshots(t *testing.T) {
	g, space := newGroupWithFreeSpace(t, 22<<20)
	other, _ := space.reserveForSnapshot(diskspace.Snapshot{Bytes: 4 << 20})
	g.wantSnapshotRefused()

	other.recordStored(4 << 20) // the free space does not show these bytes yet
	g.wantSnapshotRefused()

	space.Update(22<<20, smallDiskBytes)
	g.wantSnapshotInstalled()
}

func TestSnapshotStopsWhenSpaceRunsOut(t *testing.T) {
	g, space := newGroupWithFreeSpace(t, 22<<20)
	if a := g.awaitSnapshot().sendNextChunk(); a.Err != nil || a.Snapshot != nil {
		t.Fatalf("first chunk = %+v, want it accepted", a)
	}

	space.Update(16<<20+1, smallDiskBytes)
	g.wantSnapshotRefused()
	g.nodes[3].wantOnlyOneDataCopy(1)

	space.Update(22<<20, smallDiskBytes)
	g.wantSnapshotInstalled()
}

func TestSnapshotForQuorumMayPassLow(t *testing.T) {
	g, _ := newGroupWithFreeSpace(t, 18<<20)
	g.wantSnapshotRefused()
	g.wantSnapshotRefused()

	g.isolatedNodes[2] = true
	g.wantSnapshotInstalled()
}

func TestSnapshotWithoutSizeIsAccepted(t *testing.T) {
	g, _ := newGroupWithFreeSpace(t, 16<<20)
	g.modifyChunk = func(_ *snapshotStream, req *raftv1.InstallSnapshotRequest) { req.StoredBytes = 0 }
	g.wantSnapshotInstalled()
}
