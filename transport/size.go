package transport

import (
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
)

// Upper bounds of encoded sizes, in bytes. A tag with a 64-bit varint takes at most 11 bytes, and a
// tag with a length prefix at most 6. Sizes are estimated because calling proto.Size on each
// message would double the cost of marshaling.
const (
	varintFieldBytes              = 11
	lengthPrefixBytes             = 6
	entryOverheadBytes            = lengthPrefixBytes + 3*varintFieldBytes + lengthPrefixBytes
	envelopeOverheadBytes         = lengthPrefixBytes + 10*varintFieldBytes + lengthPrefixBytes
	heartbeatOverheadBytes        = lengthPrefixBytes + 6*varintFieldBytes + lengthPrefixBytes
	controlMessageBytes           = lengthPrefixBytes + 5*varintFieldBytes
	snapshotMetadataOverheadBytes = 2*lengthPrefixBytes + 3*varintFieldBytes
	confStateListFieldCount       = 4
)

// estimateEnvelopeBytes returns an upper bound on the number of bytes that the Raft message e takes
// in an encoded frame.
func estimateEnvelopeBytes(e *raftv1.Envelope) int {
	size := envelopeOverheadBytes + len(e.GetContext())
	for _, entry := range e.GetEntries() {
		size += entryOverheadBytes + len(entry.GetData())
	}
	if s := e.GetSnapshot(); s != nil {
		size += snapshotMetadataOverheadBytes + estimateConfStateBytes(s.GetConfState())
	}
	return size
}

func estimateConfStateBytes(c *raftv1.ConfState) int {
	ids := len(c.GetVoters()) + len(c.GetLearners()) + len(c.GetVotersOutgoing()) + len(c.GetLearnersNext())
	return confStateListFieldCount*lengthPrefixBytes + varintFieldBytes*ids
}

// estimateControlBytes is like estimateEnvelopeBytes, for a control message.
func estimateControlBytes(c *raftv1.Control) int {
	return controlMessageBytes + varintFieldBytes*termQueryListLength(c)
}

// termQueryListLength counts the IDs and terms in a KIND_ASK_TERMS or KIND_TERMS message.
func termQueryListLength(c *raftv1.Control) int {
	return len(c.GetGroupIds()) + len(c.GetReplicaIds()) + len(c.GetTerms())
}

func estimateHeartbeatBytes(e *raftv1.Envelope) int {
	return heartbeatOverheadBytes + len(e.GetContext())
}
