package transport

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// fakeScheduler has a virtual clock. It runs events in time order, and simultaneous events in the
// order in which they were scheduled.
type fakeScheduler struct {
	now    time.Duration
	events []scheduledEvent
}

type scheduledEvent struct {
	at time.Duration
	f  func()
}

func (a *fakeScheduler) schedule(delay time.Duration, f func()) {
	a.events = append(a.events, scheduledEvent{a.now + delay, f})
}

func (a *fakeScheduler) run() {
	for len(a.events) > 0 {
		slices.SortStableFunc(a.events, func(x, y scheduledEvent) int { return cmp.Compare(x.at, y.at) })
		next := a.events[0]
		a.events = a.events[1:]
		a.now = next.at
		next.f()
	}
}

// simNetwork is an InprocNetwork on a fakeScheduler, with two nodes that record what they receive.
type simNetwork struct {
	fakeScheduler
	net          *InprocNetwork
	recorders    [3]recordingReceiver
	node1, node2 *InprocEndpoint
	random       *rand.Rand
}

func newSimNetwork(seed uint64, f NetworkFaults) *simNetwork {
	w := &simNetwork{random: rand.New(rand.NewPCG(seed, 1))}
	w.net = NewInprocNetwork(w.schedule, w.random.Uint64N)
	w.net.SetFaults(f)
	w.node1 = w.net.Attach(testIdentity(1, 1, "a"), &w.recorders[1])
	w.node2 = w.net.Attach(testIdentity(2, 1, "b"), &w.recorders[2])
	return w
}

func (w *simNetwork) receivedLogIndexes(node int) []uint64 {
	var got []uint64
	for _, e := range w.recorders[node].envelopes() {
		got = append(got, e.Index)
	}
	return got
}

func TestInprocCoalescesAndCopiesMessages(t *testing.T) {
	w := newSimNetwork(1, NetworkFaults{})
	e := newEnvelope(typeAppend, 1, 1, 8)
	w.node1.Send(2, e)
	w.node1.Send(2, newEnvelope(typeAppend, 2, 2, 8))
	w.node1.SendControl(2, &raftv1.Control{Kind: raftv1.Control_KIND_GROUP_UNKNOWN, GroupId: 5})
	w.run()
	e.Entries[0].Data[0] = 99

	got := w.recorders[2].envelopes()
	if len(w.recorders[2].frames) != 1 || len(got) != 2 || got[0].Entries[0].Data[0] != 0 ||
		w.recorders[2].controlMessageCount() != 1 {
		t.Fatalf("node 2 received %v, want 1 frame with 2 unmodified envelopes and 1 control message",
			w.recorders[2].frames)
	}

	h := w.recorders[2].frames[0].frame.GetHeader()
	if h.GetFromNode() != 1 || h.GetStartNumber() != 1 || h.GetClusterId() != "cluster-a" {
		t.Errorf("frame header = %v, want node 1, start number 1, cluster-a", h)
	}
	if !w.node1.Connected(2) || w.node1.Connected(1) || w.node1.Connected(3) {
		t.Errorf("node 1: Connected(1), (2), (3) = %t, %t, %t, want false, true, false",
			w.node1.Connected(1), w.node1.Connected(2), w.node1.Connected(3))
	}
}

func TestInprocReordersOnlyIfEnabled(t *testing.T) {
	send := func(f NetworkFaults) []uint64 {
		w := newSimNetwork(7, f)
		for i := range uint64(50) {
			w.node1.Send(2, newEnvelope(typeVote, 1, i, 0))
			w.schedule(time.Duration(i)*time.Millisecond, func() { w.node1.Send(2, newEnvelope(typeVote, 1, 50+i, 0)) })
		}
		w.run()
		return w.receivedLogIndexes(2)
	}

	delays := NetworkFaults{DelayMin: time.Millisecond, DelayMax: 20 * time.Millisecond}
	if got := send(delays); !slices.IsSorted(got) || len(got) != 100 {
		t.Errorf("without AllowReordering: received indexes %v, want 100 in order", got)
	}

	delays.AllowReordering = true
	if got := send(delays); slices.IsSorted(got) || len(got) != 100 {
		t.Errorf("with AllowReordering: received indexes %v, want 100 out of order", got)
	}
}

func TestInprocInjectsAndCountsFaults(t *testing.T) {
	w := newSimNetwork(3, NetworkFaults{LossPerMille: 200, DuplicatePerMille: 300})
	const frames = 1000
	for i := range uint64(frames) {
		w.schedule(time.Duration(i)*time.Millisecond, func() { w.node1.Send(2, newEnvelope(typeAppend, 1, i, 0)) })
	}

	w.run()
	c := w.net.Counters()
	lost := c.FramesLost.Load()
	doubled := c.FramesDuplicated.Load()
	if lost < 100 || lost > 300 || doubled < 140 || doubled > 340 {
		t.Errorf("%d lost and %d duplicated of %d frames, want 100 to 300 and 140 to 340", lost, doubled, frames)
	}
	if got := uint64(len(w.receivedLogIndexes(2))); got != frames-lost+doubled || c.FramesReceived.Load() != got {
		t.Errorf("%d frames arrived and FramesReceived = %d, want %d for both",
			got, c.FramesReceived.Load(), frames-lost+doubled)
	}

	// The simulated network loses frames silently, so the sender must get no Receiver.Lost report.
	wantLostGroups(t, w.recorders[1].lostGroupsFor(2))
}

func TestInprocExtraDelayIsOneWay(t *testing.T) {
	w := newSimNetwork(1, NetworkFaults{})
	took := func(from *InprocEndpoint, to uint64) (longest time.Duration) {
		for range 100 {
			began := w.now
			from.Send(to, newEnvelope(typeAppend, 1, 1, 8))
			w.run()
			longest = max(longest, w.now-began)
		}
		return longest
	}

	w.net.SetExtraDelay(1, 2, time.Second)
	if there, back := took(w.node1, 2), took(w.node2, 1); there < time.Second/2 || there > time.Second || back != 0 {
		t.Errorf("after SetExtraDelay(1, 2, 1s): maximum latency = %v to node 2 and %v back, want 500ms to 1s and 0",
			there, back)
	}

	w.net.SetExtraDelay(1, 2, 0)
	if there := took(w.node1, 2); there != 0 {
		t.Errorf("after SetExtraDelay(1, 2, 0): maximum latency = %v, want 0", there)
	}
}

func TestInprocCutLinkIsOneWay(t *testing.T) {
	w := newSimNetwork(1, NetworkFaults{DelayMin: time.Second, DelayMax: time.Second})
	w.node1.Send(2, newEnvelope(typeAppend, 4, 1, 0))
	w.node2.Send(1, newEnvelope(typeAppendResponse, 4, 2, 0))
	w.schedule(time.Millisecond, func() {
		w.node1.Send(2, newEnvelope(typeAppend, 3, 3, 0))
		w.net.CutLink(1, 2)
		w.node1.Send(2, newEnvelope(typeAppend, 4, 4, 0))
		w.node1.Send(2, newEnvelope(typeAppend, 6, 5, 0))
	})

	w.run()
	wantLostGroups(t, w.recorders[1].lostGroupsFor(2), 3, 4, 6)
	if got := w.receivedLogIndexes(1); len(w.receivedLogIndexes(2)) != 0 || !slices.Equal(got, []uint64{2}) ||
		w.node1.Connected(2) || !w.node2.Connected(1) {
		t.Errorf("after CutLink(1, 2): node 1 received indexes %v and node 2 %v, want [2] and [], "+
			"with only the link from 2 to 1 connected", got, w.receivedLogIndexes(2))
	}

	c := w.net.Counters()
	if c.FramesLostOnDisconnect.Load() != 1 || c.EnvelopesDropped(ConnectionLost) != 1 ||
		c.EnvelopesDropped(NotConnected) != 2 || c.LostAppendReports.Load() != 3 {
		t.Errorf("after CutLink: %d frames lost, %d ConnectionLost drops, %d NotConnected drops, "+
			"%d lost append reports, want 1, 1, 2, 3", c.FramesLostOnDisconnect.Load(),
			c.EnvelopesDropped(ConnectionLost), c.EnvelopesDropped(NotConnected), c.LostAppendReports.Load())
	}

	w.net.RestoreLink(1, 2)
	w.node1.Send(2, newEnvelope(typeAppend, 4, 6, 0))
	w.run()
	if got := w.receivedLogIndexes(2); !slices.Equal(got, []uint64{6}) {
		t.Errorf("after RestoreLink: node 2 received indexes %v, want [6]", got)
	}
}

func TestInprocDetachDropsInboundFrames(t *testing.T) {
	w := newSimNetwork(1, NetworkFaults{DelayMin: time.Second, DelayMax: time.Second})
	w.node1.Send(2, newEnvelope(typeAppend, 4, 1, 0))
	w.node2.Send(1, newEnvelope(typeAppendResponse, 4, 2, 0))
	var successor recordingReceiver
	w.schedule(time.Millisecond, func() {
		// The Detach below must drop this message, which is still queued.
		w.node2.Send(1, newEnvelope(typeAppendResponse, 4, 3, 0))
		w.node2.Detach()
		w.node2.Send(1, newEnvelope(typeVote, 4, 4, 0))
		w.node1.Send(2, newEnvelope(typeAppend, 5, 5, 0))
	})

	w.schedule(2*time.Second, func() {
		w.net.Attach(testIdentity(2, 2, "c"), &successor)
		w.node1.Send(2, newEnvelope(typeAppend, 4, 6, 0))
	})
	w.run()
	if got := w.receivedLogIndexes(1); !slices.Equal(got, []uint64{2}) {
		t.Errorf("after node 2 detached: node 1 received indexes %v, want only the in-flight [2]", got)
	}

	wantLostGroups(t, w.recorders[1].lostGroupsFor(2), 4, 5)
	if got := successor.envelopes(); len(w.receivedLogIndexes(2)) != 0 || len(got) != 1 || got[0].Index != 6 {
		t.Errorf("node 2 received %v before its restart and %v after, want nothing and only index 6",
			w.receivedLogIndexes(2), got)
	}
}

func TestInprocDropsFramesSentBeforeRestart(t *testing.T) {
	w := newSimNetwork(1, NetworkFaults{DelayMin: time.Second, DelayMax: time.Second})
	w.node2.Send(1, newEnvelope(typeVote, 4, 1, 0))
	w.schedule(time.Millisecond, func() {
		w.node2.Detach()
		w.net.Attach(testIdentity(2, 2, "c"), &recordingReceiver{}).Send(1, newEnvelope(typeVote, 4, 2, 0))
	})
	w.run()
	if got := w.receivedLogIndexes(1); !slices.Equal(got, []uint64{2}) {
		t.Errorf("node 1 received indexes %v, want only [2], sent after node 2 restarted", got)
	}
}

func TestInprocKeepsOrderUnderConcurrency(t *testing.T) {
	var running sync.WaitGroup
	net := NewInprocNetwork(func(_ time.Duration, f func()) { running.Go(f) }, func(n uint64) uint64 { return n / 2 })
	var got recordingReceiver
	net.Attach(testIdentity(2, 1, "b"), &got)

	a := net.Attach(testIdentity(1, 1, "a"), &recordingReceiver{})
	const each = 2000
	for g := range uint64(4) {
		running.Go(func() {
			for i := range uint64(each) {
				a.Send(2, newEnvelope(typeAppend, g, i, 0))
			}
		})
	}

	testkit.Eventually(t, "all envelopes arrive", func() bool { return len(got.envelopes()) == 4*each })
	running.Wait()
	next := map[uint64]uint64{}
	for _, e := range got.envelopes() {
		if e.Index != next[e.GroupId] {
			t.Fatalf("Raft group %d: received index %d, want %d", e.GroupId, e.Index, next[e.GroupId])
		}
		next[e.GroupId]++
	}
}

func TestInprocIsDeterministic(t *testing.T) {
	trace := func(seed uint64) uint64 {
		w := newSimNetwork(seed, NetworkFaults{
			LossPerMille:      50,
			DuplicatePerMille: 50,
			DelayMax:          10 * time.Millisecond,
			AllowReordering:   true,
		})

		for i := range uint64(500) {
			w.schedule(time.Duration(w.random.Uint64N(100))*time.Millisecond, func() {
				w.node1.Send(2, newEnvelope(typeAppend, i%9, i, 0))
				w.node2.Send(1, newHeartbeat(i%9, i, ""))
			})
		}

		w.schedule(50*time.Millisecond, func() { w.net.CutLink(1, 2) })
		w.schedule(60*time.Millisecond, func() { w.net.RestoreLink(1, 2) })
		w.run()
		h := fnv.New64a()

		for node := 1; node <= 2; node++ {
			for _, f := range w.recorders[node].frames {
				b, err := proto.MarshalOptions{Deterministic: true}.Marshal(f.frame)
				if err != nil {
					t.Fatal(err)
				}
				h.Write(b)
			}
			fmt.Fprint(h, w.recorders[node].lostGroupsByNode)
		}

		return h.Sum64()
	}

	first := trace(1)
	again := trace(1)
	if first != again {
		t.Error("two runs with seed 1 produced different traces, want the same")
	}
	if first == trace(2) {
		t.Error("seeds 1 and 2 produced the same trace, want different traces")
	}
}

func TestCounterNamesAndLabelsAreUnique(t *testing.T) {
	var c Counters
	c.countPeerRejection(ErrWrongCluster)
	c.countDroppedOnDisconnect(3, 1)
	rows := map[string]uint64{}
	c.Each(func(name, label, value, help string, v uint64) {
		row := name + "{" + label + "=" + value + "}"
		if _, twice := rows[row]; twice || help == "" || (label == "") != (value == "") {
			t.Errorf("counter %s: duplicate %v, help %q, want a unique counter with help text, "+
				"and label and value both set or both empty", row, twice, help)
		}
		rows[row] = v
	})

	if rows["transport_refused_total{reason=wrong_cluster}"] != 1 ||
		rows["transport_envelopes_dropped_total{reason=connection_lost}"] != 3 {
		t.Errorf("counters = %v, want 1 wrong_cluster rejection and 3 connection_lost envelope drops", rows)
	}
}
