package transport

import (
	"errors"
	"testing"
	"time"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// A node with a stalled disk stops accepting chunks. The transfer to it must not keep the sender
// from sending snapshots to other nodes.
func TestSnapshotEvictsIdleTransfer(t *testing.T) {
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		release := make(chan struct{})
		defer close(release)

		from, to := startSenderAndReceiver(t, &snapshotAssembler{},
			Config{
				ConcurrentSnapshotsMax: 1,
				SnapshotStallTimeout:   snapshotIdleTimeoutDivisor * 500 * time.Millisecond,
			}, "")

		to.rpc.onChunk = func(*raftv1.InstallSnapshotRequest) (*raftv1.InstallSnapshotResponse, error) {
			<-release
			return nil, errors.New("planted")
		}

		third := newUnstartedNode(t, Config{})
		third.rpc = &fakeRPC{onChunk: (&snapshotAssembler{}).handleChunk}
		third.start(t, testIdentity(3, 1, "c"))
		from.SetPeers(map[uint64]string{2: to.Addr().String(), 3: third.Addr().String()})

		stuck := newFakeSource(1, 1, 10)
		early := newFakeSource(2, 1, 10)
		next := newFakeSource(4, 1, 10)
		from.SendSnapshot(2, stuck)
		from.SendSnapshot(3, early)
		<-early.finalResponse
		if !errors.Is(early.err, ErrTooManySnapshots) {
			t.Errorf("SendSnapshot before the stalled transfer is idle = %v, want ErrTooManySnapshots", early.err)
		}

		// Check that the stalled transfer to node 2 is not evicted for another snapshot to node 2.
		// Repeat until one attempt has started after the stalled transfer became idle (eligible for
		// eviction).
		for idle := false; !idle; {
			testkit.AdvanceClock(t, 150*time.Millisecond)
			idle = from.firstOutgoingSnapshotIsIdle()
			same := newFakeSource(3, 1, 10)
			from.SendSnapshot(2, same)
			<-same.finalResponse
			if !errors.Is(same.err, ErrTooManySnapshots) {
				t.Fatalf("another SendSnapshot to the stalled node = %v, want ErrTooManySnapshots", same.err)
			}
		}

		from.SendSnapshot(3, next)
		if resp := <-next.finalResponse; !resp.GetSuccess() {
			t.Errorf("SendSnapshot to another node once the stalled transfer is idle = %v, %v, want success",
				resp, next.err)
		}

		<-stuck.finalResponse
		if !errors.Is(stuck.err, ErrSnapshotStalled) {
			t.Errorf("evicted transfer ended with %v, want ErrSnapshotStalled", stuck.err)
		}
	})
}

// firstOutgoingSnapshotIsIdle reports whether the first outgoing snapshot transfer has stalled for
// long enough to be evicted.
func (t *Transport) firstOutgoingSnapshotIsIdle() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.outgoingSnapshots[0].idle.Load()
}

func TestInprocSnapshotEvictsIdleTransfer(t *testing.T) {
	w := newSimNetwork(5, NetworkFaults{DelayMin: time.Millisecond, DelayMax: 2 * time.Millisecond})
	w.net.SetLimits(OutboxLimits{}, 1)
	stuck := newFakeSource(1, 1, 10)
	early := newFakeSource(2, 1, 10)
	same := newFakeSource(3, 1, 10)
	next := newFakeSource(4, 1, 10)
	w.node2.SetSnapshotReceiver(unresponsiveReceiver{})
	w.net.Attach(testIdentity(3, 1, "c"), &w.recorders[0]).SetSnapshotReceiver(&snapshotAssembler{})
	w.node1.SendSnapshot(2, stuck)
	w.schedule(time.Second, func() { w.node1.SendSnapshot(3, early) })
	w.schedule(snapshotStallTimeout/2, func() {
		w.node1.SendSnapshot(2, same)
		w.node1.SendSnapshot(3, next)
	})
	w.run()
	<-early.finalResponse
	if !errors.Is(early.err, ErrTooManySnapshots) {
		t.Errorf("SendSnapshot before the stalled transfer is idle = %v, want ErrTooManySnapshots", early.err)
	}

	<-same.finalResponse
	if !errors.Is(same.err, ErrTooManySnapshots) {
		t.Errorf("another SendSnapshot to the stalled node = %v, want ErrTooManySnapshots", same.err)
	}
	if resp := <-next.finalResponse; !resp.GetSuccess() {
		t.Errorf("SendSnapshot to another node once the stalled transfer is idle = %v, %v, want success",
			resp, next.err)
	}

	<-stuck.finalResponse
	if !errors.Is(stuck.err, ErrSnapshotStalled) {
		t.Errorf("evicted transfer ended with %v, want ErrSnapshotStalled", stuck.err)
	}
}
