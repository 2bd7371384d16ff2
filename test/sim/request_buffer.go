package main

import (
	"bytes"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore/partition"
)

// overwriteBatchOnReply models the pooled buffer of a Kafka Produce request, which a node reuses
// once the replica has replied. If msg is an append, it gets a copy of its batch, and the reply
// overwrites the records in that copy. The header stays valid, so that a replica that reads the
// batch too late stores corrupt records instead of rejecting them.
func overwriteBatchOnReply(msg any) {
	m, ok := msg.(*actors.Propose)
	if !ok || m.Command.Kind != partition.KindAppend {
		return
	}

	buffer := bytes.Clone(m.Command.Body)
	m.Command.Body = buffer

	reply := m.Reply
	m.Reply = proposeReplyFunc(func(res actors.ProposeResult) {
		clear(buffer[recordbatch.HeaderBytes:])
		reply.OnProposalResult(res)
	})
}
