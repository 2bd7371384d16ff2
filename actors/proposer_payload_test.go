package actors

import (
	"bytes"
	"slices"
	"testing"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
)

// Envelopes count towards the size of an entry, but a batch of the maximum size still fits.
func TestProposalEnvelopesCountInEntrySize(t *testing.T) {
	small := partition.NewAppend(encodeTestBatch(1), partition.AppendOptions{})
	largest := partition.NewAppend(bytes.Repeat(small.Body, 2), partition.AppendOptions{})

	r := newPartitionFixture(t, func(cfg *ReplicaConfig) { cfg.EntryBytesMax = largest.Size() })
	r.electAsLeader()

	var want [][]byte
	for i, command := range []partition.Command{small, small, largest} {
		r.queueForReplica(&Propose{Command: command, Reply: ignoredProposalResult{}})
		want = append(want, command.AppendTo(nil))
		command.Stamp(want[i], raftcore.Offset(i), r.status().Term)
	}

	var got [][]byte
	entries := requireOneMessage(t, r.runUntilIdle(), raftv1.MessageType_MESSAGE_TYPE_APPEND, 2).Entries
	for _, encoded := range entries {
		e, err := raftcore.DecodeEntry(encoded.Data)
		if err != nil {
			t.Fatal(err)
		}
		got = append(got, e.Payloads...)
	}

	if len(entries) != 3 || !slices.EqualFunc(got, want, bytes.Equal) {
		t.Errorf("proposed %x in %d entries, want %x in 3", got, len(entries), want)
	}
}
