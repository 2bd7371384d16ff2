package coordinator

import (
	"testing"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func copiedEntries(offset, replacesBeforeMillis int64) []*coordinatorv1.CopiedCommit_Entry {
	o := &coordinatorv1.Committed{TopicId: 1, Offset: offset}
	return []*coordinatorv1.CopiedCommit_Entry{{Offset: o, ReplacesBeforeMs: replacesBeforeMillis}}
}

// The test bypasses the leader's check, because a local commit can get into the log after it.
func TestCopiedCommitYieldsToLocalCommit(t *testing.T) {
	r := newTransactionFixture(t)
	copyAndCheck := func(offset, replacesBeforeMillis int64, want string, isStable bool) {
		t.Helper()
		c := &coordinatorv1.CopiedCommit{Group: "g", Entries: copiedEntries(offset, replacesBeforeMillis)}
		command := &coordinatorv1.Command{Command: &coordinatorv1.Command_CopiedCommit{CopiedCommit: c}}
		r.applyCommands(encodeCommand(t, command))
		r.checkOffsetsAfterRestart(want, isStable)
	}

	copyAndCheck(5, 0, "", true)
	r.clusterVersion = raftcore.Version9
	copyAndCheck(5, 0, "5", true)
	copyAndCheck(4, 0, "4", true)

	testkit.Must(t, r.commitOffsetAsProducer(0, 4))
	copyAndCheck(6, 0, "4", true)
	copyAndCheck(6, 1<<60, "6", true)

	testkit.Must(t, r.commitOffsetAsProducer(1, 9))
	copyAndCheck(7, 1<<60, "6", false)
}

func TestCopyOffsetsWritesOnlyChanges(t *testing.T) {
	r := newFixture(t)
	r.clusterVersion = raftcore.Version9
	for i, c := range []struct {
		offset, nowMillis int64
		wantsWrite        bool
	}{{5, 0, true}, {5, 0, false}, {6, 0, true}, {6, 1 << 60, true}} {
		isPending := true
		r.coordinator.Serve(&CopyOffsetsRequest{
			Group:     "g",
			Entries:   copiedEntries(c.offset, 0),
			NowMillis: c.nowMillis,
			Reply: func(_ bool, err error) {
				testkit.Must(t, err)
				isPending = false
			},
		})

		if isPending != c.wantsWrite {
			t.Errorf("request %d waits for a write = %v, want %v", i, isPending, c.wantsWrite)
		}
		r.completeProposals(nil)
	}
}
