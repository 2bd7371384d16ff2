package transport

import (
	"bytes"

	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
)

// MessagesPerBlock is the number of consecutive heartbeats, envelopes or control messages of a
// received frame that share an allocation. A reference to one message keeps its whole block in
// memory, with the entries. A Receiver that accounts for the memory of a frame in pieces must
// therefore split the frame at multiples of this number.
const MessagesPerBlock = 64

// frameDecoder decodes the frames of one Exchange stream directly from gRPC's receive buffers. It
// handles only well-formed requests that have no rare field (see hasRareField) and no unknown
// field. Package proto decodes or rejects all other requests, so the two together accept exactly
// what proto.Unmarshal accepts. The numbers in its methods are the field numbers in raft.proto.
type frameDecoder struct {
	// Every frame of a stream has the same header, so the frames share the decoded value.
	header        *raftv1.Header
	encodedHeader []byte
}

// decode returns the frame in the ExchangeRequest data, which the frame does not refer to. It
// returns nil if it does not handle the request, or if the request has more than elementsMax nested
// messages.
func (d *frameDecoder) decode(data mem.BufferSlice, elementsMax int) *raftv1.Frame {
	r := frameReader{wireReader: wireReader{later: data}}
	end := data.Len()
	tag, size := r.field(end)
	if tag != 2<<3|bytesType || r.offset+int(size) != end {
		return nil
	}

	n, ok := countFrameFields(r.wireReader, end)
	r.entriesAllowed = elementsMax - (1 + n.headers + n.heartbeats + n.envelopes + n.controls)
	if !ok || r.entriesAllowed < 0 {
		return nil
	}

	f := &raftv1.Frame{
		Heartbeats: allocateInBlocks[raftv1.GroupHeartbeat](n.heartbeats),
		Envelopes:  allocateInBlocks[raftv1.Envelope](n.envelopes),
		Controls:   allocateInBlocks[raftv1.Control](n.controls),
	}

	var read frameFieldCounts
	for r.hasField(end) {
		tag, size := r.field(end)
		fieldEnd := r.offset + int(size)
		switch tag {
		case 1<<3 | bytesType:
			f.Header = d.readHeader(&r.wireReader, int(size))
		case 2<<3 | bytesType:
			r.heartbeat(f.Heartbeats[read.heartbeats], fieldEnd)
			read.heartbeats++
		case 3<<3 | bytesType:
			r.beginEnvelope(read.envelopes, n.envelopes)
			r.envelope(f.Envelopes[read.envelopes], fieldEnd)
			read.envelopes++
		case 4<<3 | bytesType:
			r.control(f.Controls[read.controls], fieldEnd)
			read.controls++
		}
	}

	if r.failed {
		return nil
	}
	return f
}

func (d *frameDecoder) readHeader(r *wireReader, size int) *raftv1.Header {
	if d.header != nil && size == len(d.encodedHeader) && bytes.HasPrefix(r.current, d.encodedHeader) {
		r.skip(size)
		return d.header
	}
	if size > handshakeBytesMax { // the header stays in memory
		r.failed = true
		return nil
	}

	header := &raftv1.Header{}
	encoded := r.copyBytes(size)
	if proto.Unmarshal(encoded, header) != nil { // decoding the whole request reports the error
		r.failed = true
		return nil
	}

	d.header = header
	d.encodedHeader = encoded
	return header
}

type frameFieldCounts struct{ headers, heartbeats, envelopes, controls int }

// countFrameFields counts the fields of the frame that ends at offset end. ok is false if the frame
// has a field of another kind, or several headers, which would have to be merged.
func countFrameFields(r wireReader, end int) (n frameFieldCounts, ok bool) {
	for r.hasField(end) {
		tag, size := r.field(end)
		switch tag {
		case 1<<3 | bytesType:
			n.headers++
		case 2<<3 | bytesType:
			n.heartbeats++
		case 3<<3 | bytesType:
			n.envelopes++
		case 4<<3 | bytesType:
			n.controls++
		default:
			return n, false
		}
		r.skip(int(size))
	}
	return n, n.headers <= 1
}

// allocateInBlocks returns n empty messages, with one allocation for every MessagesPerBlock.
func allocateInBlocks[T any](n int) []*T {
	if n == 0 {
		return nil
	}

	all := make([]*T, 0, n)
	for len(all) < n {
		block := make([]T, min(n-len(all), MessagesPerBlock))
		for i := range block {
			all = append(all, &block[i])
		}
	}
	return all
}

// frameReader reads the messages of one frame. Each of its message methods reads up to offset end.
type frameReader struct {
	wireReader
	entriesAllowed int // how many more entries fit within the element limit

	// The envelopes of one block share the allocations for their entries.
	envelopesLeftInBlock int // includes the current envelope
	unusedEntries        []raftv1.LogEntry
	entriesInBlock       []*raftv1.LogEntry
}

// beginEnvelope prepares to read the envelope with the given index, of count in the frame.
func (r *frameReader) beginEnvelope(index, count int) {
	r.envelopesLeftInBlock--
	if index%MessagesPerBlock == 0 {
		r.envelopesLeftInBlock = min(count-index, MessagesPerBlock)
		r.unusedEntries = nil
		r.entriesInBlock = nil
	}
}

// newEntry adds an empty entry to entriesInBlock and returns it. It first allocates one entry for
// each remaining envelope, which is what most appends have, and then doubles the number.
func (r *frameReader) newEntry() *raftv1.LogEntry {
	if r.entriesInBlock == nil {
		r.entriesInBlock = make([]*raftv1.LogEntry, 0, r.envelopesLeftInBlock)
	}
	if len(r.unusedEntries) == 0 {
		n := max(r.envelopesLeftInBlock, len(r.entriesInBlock))
		r.unusedEntries = make([]raftv1.LogEntry, min(n, r.entriesAllowed))
	}

	e := &r.unusedEntries[0]
	r.unusedEntries = r.unusedEntries[1:]
	r.entriesInBlock = append(r.entriesInBlock, e)
	r.entriesAllowed--
	return e
}

func (r *frameReader) heartbeat(h *raftv1.GroupHeartbeat, end int) {
	for r.hasField(end) {
		switch tag, v := r.field(end); tag {
		case 1<<3 | varintType:
			h.GroupId = v
		case 2<<3 | varintType:
			h.FromReplica = v
		case 3<<3 | varintType:
			h.ToReplica = v
		case 4<<3 | varintType:
			h.Term = v
		case 5<<3 | varintType:
			h.Commit = v
		case 6<<3 | bytesType:
			h.Context = r.copyBytes(int(v))
		case 7<<3 | varintType:
			h.Response = v != 0
		default:
			r.failed = true
		}
	}
}

func (r *frameReader) envelope(e *raftv1.Envelope, end int) {
	firstEntry := len(r.entriesInBlock)
	for r.hasField(end) {
		switch tag, v := r.field(end); tag {
		case 1<<3 | varintType:
			e.GroupId = v
		case 2<<3 | varintType:
			e.FromReplica = v
		case 3<<3 | varintType:
			e.ToReplica = v
		case 4<<3 | varintType:
			e.Type = raftv1.MessageType(v)
		case 5<<3 | varintType:
			e.Term = v
		case 6<<3 | varintType:
			e.LogTerm = v
		case 7<<3 | varintType:
			e.Index = v
		case 8<<3 | bytesType:
			r.entry(r.offset + int(v))
		case 9<<3 | varintType:
			e.Commit = v
		case 10<<3 | varintType:
			e.Reject = v != 0
		case 11<<3 | varintType:
			e.RejectHint = v
		case 12<<3 | bytesType:
			e.Context = r.copyBytes(int(v))
		case 14<<3 | varintType:
			e.CommitTerm = v
		default:
			r.failed = true
		}
	}

	if n := len(r.entriesInBlock); n > firstEntry {
		e.Entries = r.entriesInBlock[firstEntry:n:n]
	}
}

// entry reads an entry and adds it to entriesInBlock. The entry's data gets its own allocation,
// because the entry cache keeps single entries for a long time.
func (r *frameReader) entry(end int) {
	if r.entriesAllowed == 0 {
		r.failed = true
		return
	}

	e := r.newEntry()
	for r.hasField(end) {
		switch tag, v := r.field(end); tag {
		case 1<<3 | varintType:
			e.Term = v
		case 2<<3 | varintType:
			e.Index = v
		case 3<<3 | bytesType:
			e.Data = r.copyBytes(int(v))
		case 4<<3 | varintType:
			e.Type = raftv1.EntryType(v)
		default:
			r.failed = true
		}
	}
}

func (r *frameReader) control(c *raftv1.Control, end int) {
	for r.hasField(end) {
		switch tag, v := r.field(end); tag {
		case 1<<3 | varintType:
			c.Kind = raftv1.Control_Kind(v)
		case 2<<3 | varintType:
			c.GroupId = v
		case 3<<3 | varintType:
			c.ReplicaId = v
		case 4<<3 | varintType:
			c.Term = v
		case 5<<3 | varintType:
			c.Commit = v
		case 6<<3 | varintType:
			c.TimeMs = int64(v)
		case 60<<3 | varintType:
			c.Question = v
		case 61<<3 | varintType:
			c.Answers = v != 0
		case 62<<3 | varintType:
			c.CompactionRoomBytes = new(v)
		default:
			r.failed = true
		}
	}
}
