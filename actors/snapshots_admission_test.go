package actors

import (
	"errors"
	"slices"
	"testing"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/diskspace"
	"github.com/multiraftd/multiraftd/raftcore/store"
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

	reserved := g.nodes[3].space.incomingSnapshots.unwrittenBytes
	views := g.nodes[1].space.snapshotsBeingSent.Load()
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

// paddingKey is a key of the first generation that the state machine does not read.
func paddingKey() []byte { return append(store.StateMachineKeyPrefix(testGroupID, 1), 9) }

// newGroupWithRebuild returns a Raft group in which replica 4 needs a snapshot of almost 4 MiB. Its
// node still has oldBytes of a replaced replica.
func newGroupWithRebuild(t *testing.T, freeBytes, oldBytes uint64) (*testRaftGroup, *testNode) {
	g := newTestRaftGroup(t, smallLogLimits)
	g.propose(makePayloads("data", 30, 100<<10)...)

	b := new(store.Batch)
	store.PutJoiningReplica(b, testGroupID, 3)
	b.Set(paddingKey(), make([]byte, oldBytes))
	store.PutReplacementReplica(b, testGroupID, 4)

	n := g.addNode(4, b)
	n.space.Update(freeBytes, smallDiskBytes)
	g.nodes[1].queueForReplica(&SetTargetMembership{raftcore.TargetMembership{ID: 1, Voters: newMemberMap(1, 2, 4)}})

	return g, n
}

func (m *testNode) hasPadding() bool {
	v, err := m.kv.View()
	if err != nil {
		m.group.t.Fatal(err)
	}

	found := false
	err = v.Scan(paddingKey(), append(paddingKey(), 0), false, func(_, _ []byte) bool {
		found = true
		return false
	})
	if err := errors.Join(err, v.Close()); err != nil {
		m.group.t.Fatal(err)
	}

	return found
}

func TestRebuildUsesSpaceOfDeletedCopy(t *testing.T) {
	g, n := newGroupWithRebuild(t, 6<<20, 3<<20)
	g.wantSnapshotRefused()
	g.wantSnapshotRefused()
	if n.hasPadding() {
		t.Fatal("the old copy was kept, want it deleted")
	}

	n.crash()
	n.space.Update(9<<20, smallDiskBytes)
	g.wantSnapshotInstalled()
}

// unreadablePaddingKV fails every scan that reaches paddingKey. Like a corrupt index block, the error
// names no key.
type unreadablePaddingKV struct{ store.KV }

type unreadablePaddingView struct{ store.View }

func (k unreadablePaddingKV) View() (store.View, error) {
	v, err := k.KV.View()
	return unreadablePaddingView{v}, err
}

func (v unreadablePaddingView) Scan(lo, hi []byte, reverse bool, f func(key, value []byte) bool) error {
	if slices.Compare(lo, paddingKey()) <= 0 && slices.Compare(paddingKey(), hi) < 0 {
		return &store.CorruptionError{Group: testGroupID, File: "index", Err: errors.New("wrong checksum")}
	}
	return v.View.Scan(lo, hi, reverse, f)
}

func TestRebuildIsNotBlamedForOldCopy(t *testing.T) {
	g, n := newGroupWithRebuild(t, 6<<20, 3<<20)
	n.slowStore.Log = unreadablePaddingKV{n.kv}
	g.awaitSnapshot().sendRemainingChunks()
	g.tick(1)

	if file := n.status().Damage; file != "" {
		t.Errorf("the new replica reports corruption in %q, want none", file)
	}
}

func TestRebuildKeepsCopyThatFreesTooLittle(t *testing.T) {
	for _, freeBytes := range []uint64{5 << 20, 17 << 20} {
		g, n := newGroupWithRebuild(t, freeBytes, 1<<20)
		g.wantSnapshotRefused()

		if refusal := g.wantSnapshotRefused(); refusal.GetReplaceable() || !n.hasPadding() {
			t.Errorf("%d bytes free: refusal %v, old copy kept: %t, want it kept and no replacement",
				freeBytes, refusal, n.hasPadding())
		}
	}
}

func TestSnapshotRefusalBlocksNoPromotion(t *testing.T) {
	g, _ := newGroupWithRebuild(t, 17<<20, 1)
	g.wantSnapshotRefused()

	b := new(store.Batch)
	store.PutJoiningReplica(b, testGroupID, 5)
	g.addNode(5, b)
	g.nodes[1].queueForReplica(&SetTargetMembership{raftcore.TargetMembership{ID: 2, Voters: newMemberMap(1, 4, 5)}})
	for range 5 {
		g.awaitSnapshot().sendRemainingChunks()
	}

	if got := g.nodes[1].status().Voters; !slices.Equal(got, []raftcore.NodeID{1, 2, 5}) {
		t.Errorf("voters = %v, want [1 2 5]", got)
	}
}

// The test adds data that only a new measurement can find.
func TestSnapshotRetriesReuseSizes(t *testing.T) {
	g, _ := newGroupWithFreeSpace(t, 18<<20)
	first := g.wantSnapshotRefused()

	for id, bytes := range map[raftcore.NodeID]int{1: 1000, 3: 6 << 20} {
		b := new(store.Batch)
		b.Set(paddingKey(), make([]byte, bytes))
		if err := g.nodes[id].kv.Commit(b, true); err != nil {
			t.Fatal(err)
		}
	}

	for retry := 1; retry <= sizeReusesMax+1; retry++ {
		refusal := g.wantSnapshotRefused()
		leader := refusal.GetSnapshotBytes() > first.GetSnapshotBytes()
		follower := refusal.GetReplaceable()
		if want := retry > sizeReusesMax; leader != want || follower != want {
			t.Fatalf("retry %d: leader measured: %t, follower measured: %t, want %t", retry, leader, follower, want)
		}
	}
}

func TestSnapshotSizeFollowsEstimate(t *testing.T) {
	var cache cachedSize
	for _, c := range []struct{ estimated, stored, want uint64 }{{800, 700, 700}, {850, 1, 750}, {400, 300, 300}} {
		size, err := cache.get(c.estimated, func() (store.StoredSize, error) {
			return store.StoredSize{Bytes: c.stored}, nil
		})
		if err != nil || size.Bytes != c.want {
			t.Errorf("get(%d) = %+v, %v, want %d bytes", c.estimated, size, err, c.want)
		}
	}
}
