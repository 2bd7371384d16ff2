package transport

import (
	"errors"
	"testing"
	"time"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
)

// A node whose disk has stalled takes chunks no longer. Snapshots for it must not hold all places, one after the other.
func TestASnapshotOnWhichNothingMovesGivesWayToOneForAnotherNode(t *testing.T) {
	t.Parallel()
	release := make(chan struct{})
	defer close(release)
	from, to := pairFor(t, &assembler{}, Config{SnapshotsMax: 1, SnapshotStallTimeout: snapshotPatiences * 500 * time.Millisecond}, "")
	to.rpc.chunk = func(*raftv1.InstallSnapshotRequest) (*raftv1.InstallSnapshotResponse, error) {
		<-release
		return nil, errors.New("planted")
	}
	third := unstarted(t, Config{})
	third.rpc = &fakeRPC{chunk: (&assembler{}).take}
	third.start(t, identity(3, 1, "c"))
	from.SetPeers(map[uint64]string{2: to.Addr().String(), 3: third.Addr().String()})

	stuck, early, next := newContent(1, 1, 10), newContent(2, 1, 10), newContent(4, 1, 10)
	from.SendSnapshot(2, stuck)
	from.SendSnapshot(3, early)
	if <-early.ended; !errors.Is(early.err, ErrTooManySnapshots) {
		t.Errorf("while the first may still move: %v", early.err)
	}
	for rested := false; !rested; { // once more when it rests
		rested = from.rests()
		same := newContent(3, 1, 10)
		from.SendSnapshot(2, same)
		if <-same.ended; !errors.Is(same.err, ErrTooManySnapshots) {
			t.Fatalf("another one to the same node: %v", same.err)
		}
	}
	from.SendSnapshot(3, next)
	if resp := <-next.ended; !resp.GetSuccess() {
		t.Errorf("one to another node: %v, %v", resp, next.err)
	}
	if <-stuck.ended; !errors.Is(stuck.err, ErrSnapshotStalled) {
		t.Errorf("the one that gave way ends with %v", stuck.err)
	}
}

// rests says that nothing moves on the only snapshot.
func (t *Transport) rests() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.snapshotsOut[0].still.Load()
}

func TestInTheFaultyNetworkASilentReceiverHoldsNoPlace(t *testing.T) {
	w := newWorld(5, Faults{DelayMin: time.Millisecond, DelayMax: 2 * time.Millisecond})
	w.net.SetLimits(Limits{}, 1)
	stuck, early, same, next := newContent(1, 1, 10), newContent(2, 1, 10), newContent(3, 1, 10), newContent(4, 1, 10)
	w.b.ServeSnapshots(mute{})
	w.net.Attach(identity(3, 1, "c"), &w.seen[0]).ServeSnapshots(&assembler{})
	w.a.SendSnapshot(2, stuck)
	w.schedule(time.Second, func() { w.a.SendSnapshot(3, early) })
	w.schedule(snapshotStall/2, func() {
		w.a.SendSnapshot(2, same)
		w.a.SendSnapshot(3, next)
	})
	w.run()
	if <-early.ended; !errors.Is(early.err, ErrTooManySnapshots) {
		t.Errorf("while the first may still move: %v", early.err)
	}
	if <-same.ended; !errors.Is(same.err, ErrTooManySnapshots) {
		t.Errorf("another one to the same node: %v", same.err)
	}
	if resp := <-next.ended; !resp.GetSuccess() {
		t.Errorf("one to another node: %v, %v", resp, next.err)
	}
	if <-stuck.ended; !errors.Is(stuck.err, ErrSnapshotStalled) {
		t.Errorf("the first ends with %v", stuck.err)
	}
}
