package transport

import (
	"bytes"
	"errors"
	"slices"
	"sync/atomic"
	"testing"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
)

var testLargeEntries = LargeEntryLimits{
	OrdinaryBytesMax: 5 * entryPartBytes, BytesMax: 8 * entryPartBytes, BufferBytesMax: 14 * entryPartBytes,
}

func newLargeAppend(group, index uint64, bytes int) *raftv1.Envelope {
	e := newEnvelope(raftv1.MessageType_MESSAGE_TYPE_APPEND, group, index, bytes)
	for i := 0; i < bytes; i += 1000 {
		e.Entries[0].Data[i] = byte(i / 1000)
	}
	return e
}

func newTestAssembler() *entryAssembler {
	return &entryAssembler{limits: &testLargeEntries, usedBytes: new(atomic.Int64)}
}

func TestLargeEntriesArriveWholeAndInOrder(t *testing.T) {
	sizes := []int{0, 10, bulkEnvelopeBytesMin, 5 * entryPartBytes, 5*entryPartBytes + 1, 7 * entryPartBytes}
	rapid.Check(t, func(t *rapid.T) {
		o, assembler := connectedOutbox(OutboxLimits{LargeEntries: testLargeEntries}), newTestAssembler()
		waiting := map[uint64][]*raftv1.Envelope{}
		deliver := func() {
			f := o.TakeFrame(frameTargetBytes)
			if f.GetEntryPart() != nil {
				if err := assembler.add(f, true); err != nil {
					t.Fatal(err)
				}
			}

			for _, got := range f.GetEnvelopes() {
				g := got.GetGroupId()
				if !proto.Equal(got, waiting[g][0]) {
					t.Fatalf("group %d got index %d, want index %d whole", g, got.GetIndex(), waiting[g][0].GetIndex())
				}
				if waiting[g] = waiting[g][1:]; len(waiting[g]) == 0 {
					delete(waiting, g)
				}
			}
		}

		for i := range rapid.Uint64Range(1, 12).Draw(t, "messages") {
			e := newLargeAppend(rapid.Uint64Range(1, 3).Draw(t, "group"), i, rapid.SampledFrom(sizes).Draw(t, "size"))
			if o.Add(e) == Queued {
				waiting[e.GetGroupId()] = append(waiting[e.GetGroupId()], e)
			}
			for range rapid.IntRange(0, 2).Draw(t, "frames") {
				deliver()
			}
		}

		for o.HasFrameToSend() {
			deliver()
		}
		if len(waiting) > 0 || o.queuedBytes != 0 || o.largeEntries.entryBytes != 0 || assembler.usedBytes.Load() != 0 {
			t.Fatalf("at the end, %d groups wait, and %d, %d and %d bytes are counted, want none",
				len(waiting), o.queuedBytes, o.largeEntries.entryBytes, assembler.usedBytes.Load())
		}
	})
}

func TestOtherMessagesOvertakeLargeEntry(t *testing.T) {
	o := connectedOutbox(OutboxLimits{LargeEntries: testLargeEntries})
	wantOutcome(t, o.Add(newLargeAppend(1, 1, 7*entryPartBytes)), Queued)
	wantOutcome(t, o.Add(newLargeAppend(1, 1, 7*entryPartBytes)), Coalesced)
	wantOutcome(t, o.Add(newLargeAppend(2, 1, 7*entryPartBytes)), Queued)
	wantOutcome(t, o.Add(newLargeAppend(3, 1, 7*entryPartBytes)), AppendQueueFull)
	wantLostGroups(t, o.TakeGroupsWithLostAppends(), 3)
	o.TakeFrame(frameTargetBytes)

	o.Add(newHeartbeat(1, 1, ""))
	o.Add(newLargeAppend(4, 1, 2*bulkEnvelopeBytesMin))
	f := o.TakeFrame(frameTargetBytes)
	if len(f.Heartbeats) != 1 || len(f.Envelopes) != 1 || f.GetEntryPart().GetOffset() != entryPartBytes {
		t.Errorf("the second frame has %d heartbeats, %d envelopes and the part at %d, want 1, 1 and the second part",
			len(f.Heartbeats), len(f.Envelopes), f.GetEntryPart().GetOffset())
	}

	o.MarkDisconnected()
	wantLostGroups(t, o.TakeGroupsWithLostAppends(), 1, 2, 4)
}

func TestAssemblersShareOneBudget(t *testing.T) {
	usedBytes := new(atomic.Int64)
	var kept []bool
	for _, mayStart := range []bool{false, true, true, true} {
		a := entryAssembler{limits: &testLargeEntries, usedBytes: usedBytes}
		first := &raftv1.EntryPart{EntryBytes: 7 * entryPartBytes, Data: []byte("x")}
		if err := a.add(&raftv1.Frame{EntryPart: first}, mayStart); err != nil {
			t.Fatal(err)
		}
		kept = append(kept, a.data != nil)
	}

	if want := []bool{false, true, true, false}; !slices.Equal(kept, want) {
		t.Errorf("entries that are being received = %v, want %v", kept, want)
	}
}

func FuzzEntryAssembler(f *testing.F) {
	f.Add(uint64(4), uint64(2), uint64(4), []byte("cd"), true)
	f.Add(uint64(4), uint64(3), uint64(4), []byte("d"), true)
	f.Add(uint64(4), uint64(2), uint64(4), []byte("cd"), false)
	f.Add(uint64(1<<40), uint64(2), uint64(5), []byte("cde"), true)

	f.Fuzz(func(t *testing.T, firstSize, offset, size uint64, data []byte, hasEntry bool) {
		second := &raftv1.EntryPart{EntryBytes: size, Offset: offset, Data: data}
		if hasEntry {
			second.Envelope = &raftv1.Envelope{Entries: []*raftv1.LogEntry{{}}}
		}

		a, frame := newTestAssembler(), &raftv1.Frame{EntryPart: second}
		err := a.add(&raftv1.Frame{EntryPart: &raftv1.EntryPart{EntryBytes: firstSize, Data: []byte("ab")}}, true)
		if err == nil {
			err = a.add(frame, true)
		}
		if err != nil && !errors.Is(err, ErrMalformedPeerMessage) {
			t.Fatalf("add() = %v, want ErrMalformedPeerMessage", err)
		}

		for _, e := range frame.GetEnvelopes() {
			if got := e.GetEntries()[0].GetData(); uint64(len(got)) != size || !bytes.HasSuffix(got, data) {
				t.Fatalf("the entry is %q, want %d bytes that end in %q", got, size, data)
			}
		}
	})
}
