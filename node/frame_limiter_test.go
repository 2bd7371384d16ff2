package node

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
)

// newLimiterWithManualRelease returns a limiter whose delivered frames stay queued until the test
// releases them. done maps each peer to one callback per delivered frame. Calling a callback marks
// that frame as processed.
func newLimiterWithManualRelease(ctx context.Context) (i *inboundFrameLimiter, done map[uint64][]func()) {
	var mu sync.Mutex // guards the done map; tests read it only while nothing is delivered
	done = map[uint64][]func(){}
	i = newInboundFrameLimiter(ctx, nil, func(node uint64) bool { return node < 10 })
	i.deliverFrame = func(from uint64, _ *raftv1.Frame, f func()) {
		mu.Lock()
		defer mu.Unlock()
		done[from] = append(done[from], f)
	}
	return i, done
}

// frameWithEntryBytes returns a frame with n bytes of entry data.
func frameWithEntryBytes(n int) *raftv1.Frame {
	return &raftv1.Frame{Envelopes: []*raftv1.Envelope{nil, {Entries: []*raftv1.LogEntry{nil, {Data: make([]byte, n)}}}}}
}

func TestFrameLimiterIsolatesPeers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		i, done := newLimiterWithManualRelease(t.Context())
		// A peer with nothing queued may send a frame of any size. This frame uses up peer 1's
		// limit.
		i.Frame(1, frameWithEntryBytes(peerQueuedBytesMax))
		var through atomic.Int64
		for range 3 {
			go func() { i.Frame(1, frameWithEntryBytes(1)); through.Add(1) }()
		}
		i.Frame(2, frameWithEntryBytes(1000))
		i.Frame(2, frameWithEntryBytes(1000))
		// IDs 11 and 12 are unregistered peers, which all share one limit.
		i.Frame(11, frameWithEntryBytes(peerQueuedBytesMax))
		go func() { i.Frame(12, frameWithEntryBytes(1)); through.Add(10) }()
		synctest.Wait()
		if through.Load() != 0 || len(done[1]) != 1 || len(done[2]) != 2 || len(done[11]) != 1 {
			t.Fatalf("%d frames too many went through: %v", through.Load(), done)
		}
		done[1][0]()
		synctest.Wait()
		if n := through.Load(); n != 3 {
			t.Fatalf("%d went through when node 1's frame was done with, want 3", n)
		}
		done[11][0]()
		// Advance synctest's fake clock, so that the rate limit for unknown peers admits the next
		// frame.
		<-time.After(time.Second)
		synctest.Wait()
		if through.Load() != 13 {
			t.Fatal("the frame of the other unknown peer did not go through")
		}
		for _, all := range [][]func(){done[1][1:], done[2], done[12]} {
			for _, f := range all {
				f()
			}
		}
		if len(i.queuedBytesByPeer) != 0 {
			t.Errorf("%v is held in the end", i.queuedBytesByPeer)
		}
	})
}

func TestFrameLimiterUnblocksOnStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, stop := context.WithCancel(t.Context())
		i, done := newLimiterWithManualRelease(ctx)
		i.Frame(1, frameWithEntryBytes(peerQueuedBytesMax))
		go i.Frame(1, frameWithEntryBytes(1))
		synctest.Wait()
		stop()
		synctest.Wait() // synctest.Test fails if the goroutine is still blocked
		if len(done[1]) != 1 {
			t.Error("it was handed over")
		}
	})
}

func TestFrameLimiterSplitsLargeFrameInOrder(t *testing.T) {
	i, done := newLimiterWithManualRelease(t.Context())
	var got raftv1.Frame
	var reports []*raftv1.NodeReport
	hand := i.deliverFrame
	i.deliverFrame = func(from uint64, f *raftv1.Frame, then func()) {
		if n := len(f.GetHeartbeats()) + len(f.GetEnvelopes()) + len(f.GetControls()); n > messagesPerSubframeMax {
			t.Errorf("a piece of %d messages", n)
		}
		if len(got.GetEnvelopes()) > 0 && len(f.GetHeartbeats()) > 0 || len(got.GetControls()) > 0 && len(f.GetEnvelopes()) > 0 {
			t.Error("the order is another")
		}
		got.Heartbeats, got.Envelopes = append(got.Heartbeats, f.GetHeartbeats()...), append(got.Envelopes, f.GetEnvelopes()...)
		got.Controls, got.Traces = append(got.Controls, f.GetControls()...), append(got.Traces, f.GetTraces()...)
		for _, tr := range f.GetTraces() {
			if !slices.ContainsFunc(f.GetEnvelopes(), func(e *raftv1.Envelope) bool { return e.GetGroupId() == tr.GetGroupId() }) {
				t.Errorf("the trace of group %d is not where its envelope is", tr.GetGroupId())
			}
		}
		if rep := f.GetReport(); rep != nil {
			reports = append(reports, rep)
		}
		hand(from, f, then)
		then()
	}
	f := &raftv1.Frame{Header: &raftv1.Header{FromNode: 1}, Report: &raftv1.NodeReport{LedCount: 3000}}
	for n := range uint64(3000) {
		f.Heartbeats = append(f.Heartbeats, &raftv1.GroupHeartbeat{GroupId: n})
		f.Envelopes = append(f.Envelopes, &raftv1.Envelope{GroupId: n})
		f.Controls = append(f.Controls, &raftv1.Control{GroupId: n})
	}
	f.Traces = []*raftv1.TraceContext{{GroupId: 1}, {GroupId: 1000}, {GroupId: 1001}, {GroupId: 2999}}
	i.Frame(1, f)
	if !slices.Equal(got.GetHeartbeats(), f.GetHeartbeats()) || !slices.Equal(got.GetEnvelopes(), f.GetEnvelopes()) || !slices.Equal(got.GetControls(), f.GetControls()) || !slices.Equal(got.GetTraces(), f.GetTraces()) {
		t.Error("something was lost, doubled or changed places")
	}
	if len(reports) != 1 || reports[0] != f.GetReport() {
		t.Errorf("%d reports of 1", len(reports))
	}
	if len(done[1]) != 3*12 {
		t.Errorf("%d pieces", len(done[1]))
	}
	small := &raftv1.Frame{Controls: f.GetControls()[:1], Traces: []*raftv1.TraceContext{{GroupId: 1}}}
	if all := splitFrame(small); len(all) != 1 || all[0] != small {
		t.Error("a small frame was cut")
	}
}

func TestFrameLimiterThrottlesUnknownPeers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		i, _ := newLimiterWithManualRelease(t.Context())
		i.deliverFrame = func(_ uint64, _ *raftv1.Frame, done func()) { done() }
		began := time.Now()
		for range 100 {
			i.Frame(1, frameWithEntryBytes(unknownPeersBytesPerSecond/10))
		}
		if d := time.Since(began); d != 0 {
			t.Errorf("a node that is known waits for %v", d)
		}
		// Unknown peers send 21 frames. The first is not delayed, and the rate limit delays each of
		// the others by 0.1 s.
		for n := range uint64(21) {
			i.Frame(11+n%2, frameWithEntryBytes(unknownPeersBytesPerSecond/10))
		}
		if d := time.Since(began); d < 2*time.Second || d > 2*time.Second+time.Millisecond*10 {
			t.Errorf("frames from unknown peers took %v, want 2s", d)
		}
		ctx, stop := context.WithCancel(t.Context())
		i.ctx = ctx
		go i.Frame(11, frameWithEntryBytes(1))
		synctest.Wait()
		stop()
		synctest.Wait() // synctest.Test fails if the goroutine is still blocked
	})
}
