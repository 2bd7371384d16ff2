package transport

import (
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
)

// encodeFrame encodes an ExchangeRequest that holds f, with the already encoded header in place of
// f.Header. The bytes are those that proto.Marshal would return, without unknown fields.
//
// The result refers to the data of large entries instead of copying it, so f's entries must never
// change afterward. encodeFrame returns nil if f has a rare field, and the caller must then use
// package proto.
func encodeFrame(pool mem.BufferPool, header []byte, f *raftv1.Frame) mem.BufferSlice {
	if hasRareField(f) {
		return nil
	}

	size := frameSize(header, f)
	referencedEntries, referencedBytes := countReferencedEntries(f)
	copiedBytes := messageFieldSize(size) - referencedBytes

	pooled := pool.Get(max(copiedBytes, frameBufferBytesMin))
	*pooled = (*pooled)[:copiedBytes]
	w := frameWriter{
		buffer: mem.NewBuffer(pooled, pool),
		copied: (*pooled)[:0:copiedBytes],
		parts:  make(mem.BufferSlice, 0, 2*referencedEntries+1),
	}
	defer w.buffer.Free() // each part holds its own reference

	w.length(2, size)
	w.length(1, len(header))
	w.copied = append(w.copied, header...)
	for _, h := range f.GetHeartbeats() {
		w.heartbeat(h)
	}
	for _, e := range f.GetEnvelopes() {
		w.envelope(e)
	}
	for _, c := range f.GetControls() {
		w.control(c)
	}

	w.endPart()
	return w.parts
}

// hasRareField reports whether f has a field that encodeFrame and frameDecoder leave to package
// proto.
func hasRareField(f *raftv1.Frame) bool {
	for _, e := range f.GetEnvelopes() {
		if e.GetSnapshot() != nil {
			return true
		}
	}
	for _, c := range f.GetControls() {
		if len(c.GetOutOfSyncNodes()) > 0 || c.GetAclsUnconfirmed() || c.GetTransferReason() != 0 ||
			termQueryListLength(c) > 0 {
			return true
		}
	}
	return f.GetReport() != nil || len(f.GetTraces()) > 0 || f.GetEntryPart() != nil ||
		f.GetPingMicros() != 0 || f.GetPongMicros() != 0 || f.GetReverse() || f.GetFramesReceived() != 0
}

func countReferencedEntries(f *raftv1.Frame) (entries, bytes int) {
	for _, e := range f.GetEnvelopes() {
		for _, entry := range e.GetEntries() {
			if n := len(entry.GetData()); n >= referencedEntryBytesMin {
				entries++
				bytes += n
			}
		}
	}
	return entries, bytes
}

// frameWriter builds an encoded frame as a list of parts. The parts alternate between ranges of one
// pooled buffer and the data of large entries. The numbers in its methods are the field numbers in
// raft.proto.
type frameWriter struct {
	buffer    mem.Buffer
	copied    []byte // the bytes written to buffer so far
	partStart int    // offset in copied of the first byte that is not in parts yet
	parts     mem.BufferSlice
}

func (w *frameWriter) heartbeat(h *raftv1.GroupHeartbeat) {
	w.length(2, heartbeatSize(h))
	w.varint(1, h.GetGroupId())
	w.varint(2, h.GetFromReplica())
	w.varint(3, h.GetToReplica())
	w.varint(4, h.GetTerm())
	w.varint(5, h.GetCommit())
	w.bytes(6, h.GetContext())
	w.varint(7, protowire.EncodeBool(h.GetResponse()))
}

func (w *frameWriter) envelope(e *raftv1.Envelope) {
	w.length(3, envelopeSize(e))
	w.varint(1, e.GetGroupId())
	w.varint(2, e.GetFromReplica())
	w.varint(3, e.GetToReplica())
	w.varint(4, uint64(e.GetType()))
	w.varint(5, e.GetTerm())
	w.varint(6, e.GetLogTerm())
	w.varint(7, e.GetIndex())
	for _, entry := range e.GetEntries() {
		w.entry(entry)
	}

	w.varint(9, e.GetCommit())
	w.varint(10, protowire.EncodeBool(e.GetReject()))
	w.varint(11, e.GetRejectHint())
	w.bytes(12, e.GetContext())
	w.varint(14, e.GetCommitTerm())
}

func (w *frameWriter) entry(e *raftv1.LogEntry) {
	w.length(8, entrySize(e))
	w.varint(1, e.GetTerm())
	w.varint(2, e.GetIndex())

	if len(e.GetData()) < referencedEntryBytesMin {
		w.bytes(3, e.GetData())
	} else {
		w.length(3, len(e.Data))
		w.endPart()
		// Unlike a slice, a pointer becomes an interface value without an allocation.
		w.parts = append(w.parts, (*mem.SliceBuffer)(&e.Data))
	}

	w.varint(4, uint64(e.GetType()))
}

func (w *frameWriter) control(c *raftv1.Control) {
	w.length(4, controlSize(c))
	w.varint(1, uint64(c.GetKind()))
	w.varint(2, c.GetGroupId())
	w.varint(3, c.GetReplicaId())
	w.varint(4, c.GetTerm())
	w.varint(5, c.GetCommit())
	w.varint(6, uint64(c.GetTimeMs()))
	w.varint(60, c.GetQuestion())
	w.varint(61, protowire.EncodeBool(c.GetAnswers()))
	if c.CompactionRoomBytes != nil { // an optional field is encoded even if it is 0
		w.copied = protowire.AppendTag(w.copied, 62, protowire.VarintType)
		w.copied = protowire.AppendVarint(w.copied, c.GetCompactionRoomBytes())
	}
}

func (w *frameWriter) varint(n protowire.Number, v uint64) {
	if v != 0 {
		w.copied = protowire.AppendVarint(protowire.AppendTag(w.copied, n, protowire.VarintType), v)
	}
}

func (w *frameWriter) bytes(n protowire.Number, b []byte) {
	if len(b) > 0 {
		w.length(n, len(b))
		w.copied = append(w.copied, b...)
	}
}

// length writes the tag and the length prefix of a message or bytes field.
func (w *frameWriter) length(n protowire.Number, size int) {
	w.copied = protowire.AppendVarint(protowire.AppendTag(w.copied, n, protowire.BytesType), uint64(size))
}

func (w *frameWriter) endPart() {
	if len(w.copied) > w.partStart {
		w.parts = append(w.parts, w.buffer.Slice(w.partStart, len(w.copied)))
		w.partStart = len(w.copied)
	}
}

func frameSize(header []byte, f *raftv1.Frame) int {
	size := messageFieldSize(len(header))
	for _, h := range f.GetHeartbeats() {
		size += messageFieldSize(heartbeatSize(h))
	}
	for _, e := range f.GetEnvelopes() {
		size += messageFieldSize(envelopeSize(e))
	}
	for _, c := range f.GetControls() {
		size += messageFieldSize(controlSize(c))
	}
	return size
}

func heartbeatSize(h *raftv1.GroupHeartbeat) int {
	return bytesFieldSize(h.GetContext()) + varintFieldsSize(1, h.GetGroupId(), h.GetFromReplica(), h.GetToReplica(),
		h.GetTerm(), h.GetCommit(), protowire.EncodeBool(h.GetResponse()))
}

func envelopeSize(e *raftv1.Envelope) int {
	size := bytesFieldSize(e.GetContext()) + varintFieldsSize(1, e.GetGroupId(), e.GetFromReplica(), e.GetToReplica(),
		uint64(e.GetType()), e.GetTerm(), e.GetLogTerm(), e.GetIndex(), e.GetCommit(),
		protowire.EncodeBool(e.GetReject()), e.GetRejectHint(), e.GetCommitTerm())
	for _, entry := range e.GetEntries() {
		size += messageFieldSize(entrySize(entry))
	}
	return size
}

func entrySize(e *raftv1.LogEntry) int {
	return bytesFieldSize(e.GetData()) + varintFieldsSize(1, e.GetTerm(), e.GetIndex(), uint64(e.GetType()))
}

func controlSize(c *raftv1.Control) int {
	size := varintFieldsSize(1, uint64(c.GetKind()), c.GetGroupId(), c.GetReplicaId(), c.GetTerm(), c.GetCommit(),
		uint64(c.GetTimeMs()))
	size += varintFieldsSize(2, c.GetQuestion(), protowire.EncodeBool(c.GetAnswers()))
	if c.CompactionRoomBytes != nil {
		size += 2 + protowire.SizeVarint(c.GetCompactionRoomBytes())
	}
	return size
}

// varintFieldsSize returns the encoded size of fields whose tags take tagBytes each. The tag of a
// field number up to 15 takes one byte.
func varintFieldsSize(tagBytes int, values ...uint64) (size int) {
	for _, v := range values {
		if v != 0 {
			size += tagBytes + protowire.SizeVarint(v)
		}
	}
	return size
}

func bytesFieldSize(b []byte) int {
	if len(b) == 0 {
		return 0
	}
	return messageFieldSize(len(b))
}

func messageFieldSize(size int) int { return 1 + protowire.SizeBytes(size) }
