package transport

import (
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
)

func connectedOutbox(l OutboxLimits) *Outbox {
	o := NewOutbox(l)
	o.MarkDialing()
	o.MarkConnected()
	return o
}

func wantOutcome(t *testing.T, got, want QueueOutcome) {
	t.Helper()
	if got != want {
		t.Fatalf("queue outcome = %v, want %v", got, want)
	}
}

func wantLostGroups(t *testing.T, got []uint64, want ...uint64) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Fatalf("Raft groups with lost appends = %v, want %v", got, want)
	}
}

func TestOutboxCoalescesHeartbeats(t *testing.T) {
	o := connectedOutbox(OutboxLimits{})
	wantOutcome(t, o.Add(newHeartbeat(7, 1, "")), Queued)
	wantOutcome(t, o.Add(newHeartbeat(7, 2, "read0001")), Queued)
	wantOutcome(t, o.Add(newHeartbeat(7, 3, "read0002")), Coalesced)
	wantOutcome(t, o.Add(newHeartbeat(7, 4, "")), Coalesced)
	wantOutcome(t, o.Add(newHeartbeat(8, 5, "")), Queued)

	answer := newEnvelope(typeHeartbeatResp, 7, 0, 0)
	wantOutcome(t, o.Add(answer), Queued)
	f := o.TakeFrame(frameTargetBytes)
	if len(f.Heartbeats) != 4 || len(f.Envelopes) != 0 {
		t.Fatalf("frame has %d heartbeats and %d envelopes, want 4 and 0", len(f.Heartbeats), len(f.Envelopes))
	}

	want := []struct {
		commit  uint64
		context string
		answer  bool
	}{{4, "", false}, {3, "read0002", false}, {5, "", false}, {0, "", true}}

	for i, h := range f.Heartbeats {
		if h.Commit != want[i].commit || string(h.Context) != want[i].context || h.Response != want[i].answer {
			t.Errorf("heartbeat %d is %v, want %v", i, h, want[i])
		}
	}

	if o.HasFrameToSend() || o.queuedBytes != 0 {
		t.Errorf("after taking the only frame: HasFrameToSend() = %v with %d queued bytes, want false with 0",
			o.HasFrameToSend(), o.queuedBytes)
	}
}

func TestOutboxQueuesHeartbeatAfterFlush(t *testing.T) {
	o := connectedOutbox(OutboxLimits{})
	o.Add(newHeartbeat(7, 1, ""))
	o.TakeFrame(frameTargetBytes)
	wantOutcome(t, o.Add(newHeartbeat(7, 2, "")), Queued)
	if f := o.TakeFrame(frameTargetBytes); f.Heartbeats[0].Commit != 2 {
		t.Fatalf("commit index of the second heartbeat = %d, want 2", f.Heartbeats[0].Commit)
	}
}

func TestOutboxCoalescesAndCapsControlMessages(t *testing.T) {
	o := connectedOutbox(OutboxLimits{})
	unknown := func(group uint64) *raftv1.Control {
		return &raftv1.Control{Kind: raftv1.Control_KIND_GROUP_UNKNOWN, GroupId: group}
	}
	for g := range uint64(queuedControlMessagesMax) {
		wantOutcome(t, o.AddControlMessage(unknown(g)), Queued)
	}

	wantOutcome(t, o.AddControlMessage(unknown(0)), Coalesced)
	wantOutcome(t, o.AddControlMessage(unknown(queuedControlMessagesMax)), QueueFull)
	wantOutcome(t, o.AddControlMessage(nil), NilMessage)
	var c Counters
	c.countControlMessageOutcome(o.AddControlMessage(unknown(1)))

	metrics := map[string]uint64{}
	c.Each(func(name, _, _, _ string, v uint64) { metrics[name] += v })
	if got := metrics["transport_controls_folded_total"]; got != 1 {
		t.Errorf("transport_controls_folded_total = %d, want 1", got)
	}

	if f := o.TakeFrame(frameTargetBytes); len(f.Controls) != queuedControlMessagesMax {
		t.Fatalf("frame has %d control messages, want %d", len(f.Controls), queuedControlMessagesMax)
	}
}

func TestOutboxKeepsOnlyNewestNodeReport(t *testing.T) {
	o := NewOutbox(OutboxLimits{})
	report := func(n uint32) *raftv1.NodeReport { return &raftv1.NodeReport{LedCount: n} }
	if f := o.SetNodeReport(report(1)); f != NotConnected || o.HasFrameToSend() {
		t.Fatalf("SetNodeReport while disconnected = %v, want NotConnected and no frame to send", f)
	}

	o.MarkDialing()
	o.MarkConnected()
	if a, b := o.SetNodeReport(report(2)), o.SetNodeReport(report(3)); a != Queued || b != Coalesced {
		t.Fatalf("two SetNodeReport calls = %v, %v, want Queued, Coalesced", a, b)
	}
	if f := o.TakeFrame(1); f.GetReport().GetLedCount() != 3 || o.HasFrameToSend() || o.queuedBytes != 0 {
		t.Fatalf("TakeFrame = %v with %d bytes still queued, want the newest report (LedCount 3) and an empty outbox",
			f, o.queuedBytes)
	}

	huge := &raftv1.NodeReport{Failed: []*raftv1.FailedReplica{{Reason: string(make([]byte, nodeReportBytesMax))}}}
	if a, b := o.SetNodeReport(nil), o.SetNodeReport(huge); a != NilMessage || b != EnvelopeTooBig {
		t.Fatalf("SetNodeReport(nil), SetNodeReport(oversized) = %v, %v, want NilMessage, EnvelopeTooBig", a, b)
	}

	o.SetNodeReport(report(4))
	o.MarkDisconnected()
	o.MarkDialing()
	o.MarkConnected()
	if o.HasFrameToSend() || o.queuedBytes != 0 {
		t.Fatal("node report is still queued after a reconnect, want it dropped")
	}
}

func TestOutboxSmallMessagesOvertakeLarge(t *testing.T) {
	o := connectedOutbox(OutboxLimits{})
	o.Add(newEnvelope(typeAppend, 1, 1, 900<<10))
	o.Add(newEnvelope(typeAppend, 1, 2, 900<<10))

	// This small message must not overtake the two large ones, because it belongs to the same Raft
	// group.
	o.Add(newEnvelope(typeAppendResponse, 1, 3, 0))
	o.Add(newEnvelope(typeAppendResponse, 2, 4, 0))
	o.Add(newHeartbeat(1, 5, ""))
	var order []uint64

	for f := o.TakeFrame(frameTargetBytes); f != nil; f = o.TakeFrame(frameTargetBytes) {
		for _, h := range f.Heartbeats {
			order = append(order, h.Commit)
		}

		for _, e := range f.Envelopes {
			order = append(order, e.Index)
		}

		if size := proto.Size(f); size > frameTargetBytes {
			t.Errorf("frame has %d bytes, want at most %d", size, frameTargetBytes)
		}
	}

	if want := []uint64{5, 4, 1, 2, 3}; !slices.Equal(order, want) {
		t.Fatalf("send order = %v, want %v", order, want)
	}

	wantOutcome(t, o.Add(newEnvelope(typeAppendResponse, 1, 6, 0)), Queued)
	if len(o.bulkEnvelopesPerGroup) != 0 || o.smallEnvelopes.len() != 1 {
		t.Fatalf("Add(small envelope) after draining: bulk envelope counts %v and %d small envelopes, want none and 1",
			o.bulkEnvelopesPerGroup, o.smallEnvelopes.len())
	}
}

func TestOutboxSendsLargeEnvelopeInOwnFrame(t *testing.T) {
	o := connectedOutbox(OutboxLimits{})
	o.Add(newEnvelope(typeAppend, 1, 1, 4<<20))
	o.Add(newEnvelope(typeAppend, 2, 2, 4<<20))
	for want := uint64(1); want <= 2; want++ {
		f := o.TakeFrame(frameTargetBytes)
		if len(f.Envelopes) != 1 || f.Envelopes[0].Index != want {
			t.Fatalf("frame %d has %d envelopes, want only the one with index %d", want, len(f.Envelopes), want)
		}
	}
}

func TestOutboxDropsAppendsFirstWhenFull(t *testing.T) {
	o := connectedOutbox(OutboxLimits{EnvelopeBytesMax: 1 << 20, QueueBytesMax: 1 << 20})
	wantOutcome(t, o.Add(newEnvelope(typeAppend, 1, 1, 2<<20)), EnvelopeTooBig)
	wantOutcome(t, o.Add(newEnvelope(typeAppend, 1, 1, 900<<10)), Queued)
	wantOutcome(t, o.Add(newEnvelope(typeAppend, 2, 1, 900<<10)), AppendQueueFull)
	wantOutcome(t, o.Add(newEnvelope(typeAppend, 3, 1, 0)), Queued)
	wantOutcome(t, o.Add(newEnvelope(typeVote, 4, 1, 0)), Queued)
	wantLostGroups(t, o.TakeGroupsWithLostAppends(), 1, 2)

	// Fill the queue with votes, which may exceed QueueBytesMax by a fixed amount. Real votes are
	// small; these are padded to almost 1 MiB each.
	outcomes := [queueOutcomeCount]int{}
	for i := range uint64(20) {
		outcomes[o.Add(newEnvelope(typeVote, 5, i, 1<<20-1024))]++
	}

	if outcomes[Queued] != 16 || outcomes[QueueFull] != 4 {
		t.Fatalf("outcome counts of adding 20 large votes = %v, want 16 Queued and 4 QueueFull", outcomes)
	}
	if o.HasLostAppends() {
		t.Fatalf("Raft groups with lost appends after dropping only votes = %v, want none",
			o.TakeGroupsWithLostAppends())
	}
}

func TestOutboxReportsLostAppendOncePerRaftGroup(t *testing.T) {
	o := connectedOutbox(OutboxLimits{})
	o.Add(newEnvelope(typeAppend, 9, 1, 0))
	o.TakeFrame(frameTargetBytes) // Raft group 9's append is now in flight
	o.Add(newEnvelope(typeAppend, 3, 1, 0))
	o.Add(newEnvelope(typeAppend, 3, 2, 0))
	o.Add(newEnvelope(typeVote, 4, 1, 0))
	o.Add(newHeartbeat(5, 1, ""))
	if envelopes, _ := o.MarkDisconnected(); envelopes != 4 {
		t.Errorf("MarkDisconnected dropped %d envelopes, want 4", envelopes)
	}

	wantLostGroups(t, o.TakeGroupsWithLostAppends(), 3, 9)
	wantOutcome(t, o.Add(newEnvelope(typeAppend, 3, 3, 0)), NotConnected)
	wantOutcome(t, o.Add(newEnvelope(typeAppend, 6, 1, 0)), NotConnected)
	wantLostGroups(t, o.TakeGroupsWithLostAppends(), 6)
	o.MarkDialing()

	// Raft group 3 was already reported during this outage, so it is not reported again.
	o.Add(newEnvelope(typeAppend, 3, 4, 0))
	o.MarkDisconnected()
	wantLostGroups(t, o.TakeGroupsWithLostAppends())
	o.MarkDialing()
	o.MarkConnected()
	o.MarkDisconnected()
	wantLostGroups(t, o.TakeGroupsWithLostAppends())
	wantOutcome(t, o.Add(newEnvelope(typeAppend, 3, 5, 0)), NotConnected)
	wantLostGroups(t, o.TakeGroupsWithLostAppends(), 3)
}

func TestOutboxAssumesOnlyRecentAppendsWereLost(t *testing.T) {
	o := connectedOutbox(OutboxLimits{})
	send := func(group uint64, bytes int) {
		o.Add(newEnvelope(typeAppend, group, 1, bytes))
		o.TakeFrame(frameTargetBytes)
	}
	send(1, 0)
	for range 2*bytesAssumedLostOnDisconnect/(8<<20) + 1 {
		send(2, 8<<20)
	}

	send(3, 0)
	o.MarkDisconnected()
	wantLostGroups(t, o.TakeGroupsWithLostAppends(), 2, 3)
}

func TestOutboxReturnsNoFrameUntilConnected(t *testing.T) {
	o := NewOutbox(OutboxLimits{})
	wantOutcome(t, o.Add(newEnvelope(typeVote, 1, 1, 0)), NotConnected)
	wantOutcome(t, o.AddControlMessage(&raftv1.Control{}), NotConnected)
	wantOutcome(t, o.Add(nil), NilMessage)
	o.MarkDialing()
	wantOutcome(t, o.Add(newEnvelope(typeVote, 1, 1, 0)), Queued)
	if o.HasFrameToSend() || o.TakeFrame(frameTargetBytes) != nil {
		t.Fatal("outbox has a frame to send while dialing, want none before MarkConnected")
	}

	o.MarkConnected()
	if f := o.TakeFrame(frameTargetBytes); len(f.GetEnvelopes()) != 1 {
		t.Fatalf("TakeFrame after MarkConnected returned %d envelopes, want the 1 queued while dialing",
			len(f.GetEnvelopes()))
	}
}

func TestOutboxKeepsOrderPerRaftGroup(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		o := connectedOutbox(OutboxLimits{EnvelopeBytesMax: 1 << 20, QueueBytesMax: 2 << 20})
		var next, sent, queued uint64
		last := map[uint64]uint64{}
		take := func() {
			f := o.TakeFrame(rapid.IntRange(0, 256<<10).Draw(t, "fill"))
			if n := proto.Size(f); n > 256<<10+1<<20+bulkEnvelopeBytesMin {
				t.Fatalf("TakeFrame returned %d bytes, want at most %d", n, 256<<10+1<<20+bulkEnvelopeBytesMin)
			}

			for _, e := range f.GetEnvelopes() {
				if e.Index <= last[e.GroupId] {
					t.Fatalf("Raft group %d: TakeFrame returned index %d after %d, want increasing indexes",
						e.GroupId, e.Index, last[e.GroupId])
				}
				last[e.GroupId] = e.Index
				sent++
			}
		}

		for range rapid.IntRange(1, 80).Draw(t, "steps") {
			if rapid.IntRange(0, 3).Draw(t, "what") == 0 {
				take()
				continue
			}

			next++
			bytes := rapid.SampledFrom([]int{0, 10, 60 << 10, 70 << 10, 500 << 10}).Draw(t, "bytes")
			if o.Add(newEnvelope(typeAppend, rapid.Uint64Range(1, 4).Draw(t, "group"), next, bytes)) == Queued {
				queued++
			}
		}

		for o.HasFrameToSend() {
			take()
		}

		if sent != queued || o.queuedBytes != 0 || len(o.bulkEnvelopesPerGroup) != 0 {
			t.Fatalf("draining sent %d of %d envelopes and left %d bytes and bulk envelope counts %v, "+
				"want all sent and nothing left", sent, queued, o.queuedBytes, o.bulkEnvelopesPerGroup)
		}
	})
}

func TestEstimatedSizesAreUpperBounds(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		u := func(name string) uint64 { return rapid.Uint64().Draw(t, name) }
		ids := func(name string) []uint64 { return rapid.SliceOfN(rapid.Uint64(), 0, 6).Draw(t, name) }
		e := &raftv1.Envelope{
			GroupId:     u("group"),
			FromReplica: u("from"),
			ToReplica:   u("to"),
			Type:        raftv1.MessageType(rapid.Int32().Draw(t, "type")),
			Term:        u("term"),
			LogTerm:     u("logterm"),
			Index:       u("index"),
			Commit:      u("commit"),
			Reject:      true,
			RejectHint:  u("hint"),
			Context:     rapid.SliceOfN(rapid.Byte(), 0, 300).Draw(t, "context"),
		}

		for range rapid.IntRange(0, 4).Draw(t, "entries") {
			e.Entries = append(e.Entries, &raftv1.LogEntry{
				Term:  u("t"),
				Index: u("i"),
				Type:  -1,
				Data:  make([]byte, rapid.IntRange(0, 70<<10).Draw(t, "data")),
			})
		}

		if rapid.Bool().Draw(t, "snapshot") {
			e.Snapshot = &raftv1.SnapshotMetadata{Index: u("si"), Term: u("st"), ConfState: &raftv1.ConfState{
				Voters:         ids("v"),
				Learners:       ids("l"),
				VotersOutgoing: ids("o"),
				LearnersNext:   ids("n"),
				AutoLeave:      true,
			}}
		}

		if got, want :=
			estimateEnvelopeBytes(e), proto.Size(&raftv1.Frame{Envelopes: []*raftv1.Envelope{e}}); got < want {
			t.Fatalf("estimateEnvelopeBytes = %d, want at least the encoded size %d", got, want)
		}

		h := &raftv1.GroupHeartbeat{}
		setGroupHeartbeat(h, e)
		h.Response = true
		if got, want :=
			estimateHeartbeatBytes(e), proto.Size(&raftv1.Frame{Heartbeats: []*raftv1.GroupHeartbeat{h}}); got < want {
			t.Fatalf("estimateHeartbeatBytes = %d, want at least the encoded size %d", got, want)
		}

		c := &raftv1.Control{Kind: -1, GroupId: u("cg"), ReplicaId: u("cr"), Term: u("ct"), Commit: u("cc")}
		terms := slices.Repeat([]uint64{u("terms")}, rapid.IntRange(0, 1024).Draw(t, "groups"))
		for _, c := range []*raftv1.Control{c, {Kind: -1, Question: u("cq"), ReplicaIds: terms, Terms: terms}} {
			got, want := estimateControlBytes(c), proto.Size(&raftv1.Frame{Controls: []*raftv1.Control{c}})
			if got < want {
				t.Fatalf("estimateControlBytes = %d, want at least the encoded size %d", got, want)
			}
		}
	})
}

func TestFifoCompactionKeepsOrder(t *testing.T) {
	var q fifo[int]
	next, taken := 0, 0
	for round := range 200 {
		for range 300 {
			if got := q.push(next); got != uint64(next) {
				t.Fatalf("push returned position %d, want %d", got, next)
			}
			next++
		}

		for range 100 + round {
			if got := *q.at(uint64(taken)); got != taken || *q.front() != taken || q.pop() != taken {
				t.Fatalf("at(%d) = %d, want at, front and pop all to return %d", taken, got, taken)
			}
			taken++
		}
	}

	if cap(q.items) > 2*(next-taken)+4*fifoCompactionThreshold+fifoRetainedCapacityMax {
		t.Errorf("queue of %d items has capacity %d, want at most %d",
			q.len(), cap(q.items), 2*(next-taken)+4*fifoCompactionThreshold+fifoRetainedCapacityMax)
	}
}

// TakeFrame returns the next frame, or nil if there is none to send.
func (o *Outbox) TakeFrame(maxBytes int) *raftv1.Frame {
	if !o.HasFrameToSend() {
		return nil
	}

	f := &raftv1.Frame{}
	o.fillFrame(f, maxBytes)
	return f
}
