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
	return &raftv1.Frame{
		Envelopes: []*raftv1.Envelope{nil, {Entries: []*raftv1.LogEntry{nil, {Data: make([]byte, n)}}}},
	}
}

func TestFrameLimiterIsolatesPeers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		i, done := newLimiterWithManualRelease(t.Context())
		// A peer with nothing queued may send a frame of any size. This frame uses up peer 1's
		// limit.
		i.Frame(1, frameWithEntryBytes(peerQueuedBytesMax))
		var through atomic.Int64

		for range 3 {
			go func() {
				i.Frame(1, frameWithEntryBytes(1))
				through.Add(1)
			}()
		}

		i.Frame(2, frameWithEntryBytes(1000))
		i.Frame(2, frameWithEntryBytes(1000))

		// IDs 11 and 12 are unregistered peers, which all share one limit.
		i.Frame(11, frameWithEntryBytes(peerQueuedBytesMax))
		go func() {
			i.Frame(12, frameWithEntryBytes(1))
			through.Add(10)
		}()
		synctest.Wait()

		if through.Load() != 0 || len(done[1]) != 1 || len(done[2]) != 2 || len(done[11]) != 1 {
			t.Fatalf(
				"over-limit counter = %d, frames by peer = %v, want 0, and 1, 2 and 1 frames from peers 1, "+
					"2 and 11", through.Load(), done)
		}

		done[1][0]()
		synctest.Wait()
		if n := through.Load(); n != 3 {
			t.Fatalf("%d blocked frames were delivered after peer 1's frame was released, want 3", n)
		}

		done[11][0]()
		// Advance synctest's fake clock, so that the rate limit for unknown peers admits the next
		// frame.
		<-time.After(time.Second)
		synctest.Wait()
		if through.Load() != 13 {
			t.Fatal("unknown peer 12's frame is still blocked after peer 11's was released, want it delivered")
		}

		for _, all := range [][]func(){done[1][1:], done[2], done[12]} {
			for _, f := range all {
				f()
			}
		}

		if len(i.queuedBytesByPeer) != 0 {
			t.Errorf("queued bytes after all frames were released = %v, want none", i.queuedBytesByPeer)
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
			t.Errorf("%d frames were delivered, want 1: stopping must drop the blocked frame", len(done[1]))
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
			t.Errorf("subframe has %d messages, want at most %d", n, messagesPerSubframeMax)
		}
		if len(got.GetEnvelopes()) > 0 && len(f.GetHeartbeats()) > 0 ||
			len(got.GetControls()) > 0 && len(f.GetEnvelopes()) > 0 {
			t.Error("subframes are out of order, want heartbeats, then envelopes, then controls")
		}

		got.Heartbeats = append(got.Heartbeats, f.GetHeartbeats()...)
		got.Envelopes = append(got.Envelopes, f.GetEnvelopes()...)
		got.Controls = append(got.Controls, f.GetControls()...)
		got.Traces = append(got.Traces, f.GetTraces()...)

		for _, tr := range f.GetTraces() {
			if !slices.ContainsFunc(f.GetEnvelopes(), func(e *raftv1.Envelope) bool {
				return e.GetGroupId() == tr.GetGroupId()
			}) {
				t.Errorf("trace context of group %d is not in the same subframe as its envelope", tr.GetGroupId())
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
	if !slices.Equal(got.GetHeartbeats(), f.GetHeartbeats()) || !slices.Equal(got.GetEnvelopes(), f.GetEnvelopes()) ||
		!slices.Equal(got.GetControls(), f.GetControls()) || !slices.Equal(got.GetTraces(), f.GetTraces()) {
		t.Error("splitting a frame lost, duplicated or reordered messages")
	}
	if len(reports) != 1 || reports[0] != f.GetReport() {
		t.Errorf("subframes carry %d node reports, want the original report once", len(reports))
	}
	if len(done[1]) != 3*12 {
		t.Errorf("frame was split into %d subframes, want 36", len(done[1]))
	}

	small := &raftv1.Frame{Controls: f.GetControls()[:1], Traces: []*raftv1.TraceContext{{GroupId: 1}}}
	var all []*raftv1.Frame
	i.deliverFrame = func(_ uint64, f *raftv1.Frame, _ func()) { all = append(all, f) }
	i.Frame(1, small)
	if len(all) != 1 || all[0] != small {
		t.Errorf("Frame(small frame) delivered %d frames, want only the original frame", len(all))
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
			t.Errorf("frames from a known peer were delayed by %v, want 0", d)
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
