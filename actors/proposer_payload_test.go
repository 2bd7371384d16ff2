package actors

import (
	"bytes"
	"slices"
	"testing"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
)

// A command is written in the form of its entry's cluster version. Envelopes count towards the size
// of an entry, but a batch of the maximum size still fits.
func TestProposalFormFollowsClusterVersion(t *testing.T) {
	small := partition.NewAppend(encodeTestBatch(1), partition.AppendOptions{})
	largest := partition.NewAppend(bytes.Repeat(small.Body, 2), partition.AppendOptions{})

	for _, c := range []struct {
		version raftcore.Version
		entries int
	}{{raftcore.Version8, 2}, {raftcore.Version9, 3}} {
		r := newPartitionFixture(t, func(cfg *ReplicaConfig) {
			cfg.Gate = NewVersionGate(c.version, nil)
			cfg.EntryBytesMax = largest.Size()
		})
		r.electAsLeader()

		var want [][]byte
		for _, command := range []partition.Command{small, small, largest} {
			r.queueForReplica(&Propose{Command: command, Reply: ignoredProposalResult{}})
			want = append(want, command.AppendTo(nil, c.version))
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

		if len(entries) != c.entries || !slices.EqualFunc(got, want, bytes.Equal) {
			t.Errorf("version %d: proposed %x in %d entries, want %x in %d",
				c.version, got, len(entries), want, c.entries)
		}
	}
}
