package transport

import (
	"fmt"
	"testing"
	"time"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
)

func TestInprocSnapshotIsDeterministic(t *testing.T) {
	var before string
	for range 2 {
		w := newSimNetwork(11, NetworkFaults{
			DelayMin:             time.Millisecond,
			DelayMax:             5 * time.Millisecond,
			ChunkLossPerMille:    40,
			ChunkCorruptPerMille: 40,
		})

		a := &snapshotAssembler{}
		c := newFakeSource(13, 300, 100)
		w.node2.SetSnapshotReceiver(a)
		w.node1.SendSnapshot(2, c)
		w.schedule(200*time.Millisecond, func() { w.net.CutLink(1, 2) })
		w.schedule(300*time.Millisecond, func() { w.net.RestoreLink(1, 2) })
		w.run()
		if resp := <-c.finalResponse; c.err != nil || !resp.GetSuccess() {
			t.Fatalf("SendSnapshot over a faulty network = %v, %v, want success", resp, c.err)
		}

		a.wantComplete(t, c)
		n := w.net.Counters()
		if n.SnapshotChunksLost.Load() < 10 || n.SnapshotChunksCorrupted.Load() < 5 ||
			len(w.net.snapshotTransfers) != 0 {
			t.Fatalf("%d chunks lost, %d corrupted, %d transfers still open, want at least 10, at least 5, and 0",
				n.SnapshotChunksLost.Load(), n.SnapshotChunksCorrupted.Load(), len(w.net.snapshotTransfers))
		}

		run := fmt.Sprint(w.now, n.SnapshotChunksSent.Load(), n.SnapshotChunksLost.Load(),
			n.SnapshotChunksCorrupted.Load(), a.transferStartCount)
		if before != "" && run != before {
			t.Fatalf("time and counters of a second run with the same seed = %s, want %s", run, before)
		}
		before = run
	}
}

func TestInprocSnapshotEndsOnFailure(t *testing.T) {
	for name, does := range map[string]func(w *simNetwork, a *snapshotAssembler){
		"nobody serves": func(w *simNetwork, _ *snapshotAssembler) { w.node2.SetSnapshotReceiver(nil) },
		"the receiver goes": func(w *simNetwork, _ *snapshotAssembler) {
			w.schedule(20*time.Millisecond, w.node2.Detach)
		},
		"the sender goes": func(w *simNetwork, _ *snapshotAssembler) {
			w.schedule(20*time.Millisecond, w.node1.Detach)
		},
		"the way is cut": func(w *simNetwork, _ *snapshotAssembler) {
			w.schedule(20*time.Millisecond, func() { w.net.CutLink(1, 2) })
		},
		"the receiver does not respond": func(w *simNetwork, _ *snapshotAssembler) {
			w.node2.SetSnapshotReceiver(unresponsiveReceiver{})
		},
	} {
		w := newSimNetwork(5, NetworkFaults{DelayMin: time.Millisecond, DelayMax: 2 * time.Millisecond})
		a := &snapshotAssembler{}
		c := newFakeSource(1, 100, 10)
		w.node2.SetSnapshotReceiver(a)
		does(w, a)
		w.node1.SendSnapshot(2, c)
		w.run()

		select {
		case <-c.finalResponse:
			if c.err == nil {
				t.Errorf("%s: SendSnapshot ended with a nil error, want an error", name)
			}
		default:
			t.Errorf("%s: SendSnapshot is still in progress, want it to fail", name)
		}
	}
}

type unresponsiveReceiver struct{}

func (unresponsiveReceiver) OnSnapshotChunk(
	uint64, *raftv1.InstallSnapshotRequest, func(*raftv1.InstallSnapshotResponse, error),
) {
}
