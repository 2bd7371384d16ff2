package actors

import (
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
)

// Size returns the number of bytes that the payload counts for in limits.
func (m *Propose) Size() int { return len(m.Payload) + m.Command.Size() }

// encodedSize returns the size of the payload in a Raft entry.
func (m *Propose) encodedSize() int {
	if m.Command.Kind == partition.KindNone {
		return len(m.Payload)
	}
	return m.Command.EncodedSize()
}

// appendToEntry appends the payload, with its length prefix, to a Raft entry.
func (m *Propose) appendToEntry(entry []byte) []byte {
	entry = raftcore.AppendPayloadSize(entry, m.encodedSize())
	if m.Command.Kind == partition.KindNone {
		return append(entry, m.Payload...)
	}
	return m.Command.AppendTo(entry)
}
