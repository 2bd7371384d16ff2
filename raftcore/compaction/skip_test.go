package compaction

import (
	"testing"

	"github.com/multiraftd/multiraftd/raftcore/partition"
)

func TestCompactionCrossesSkippedOffsets(t *testing.T) {
	t.Parallel()
	f := newFixture(t, Limits{})
	f.appendAndApplyEntry(encodeCommand(partition.Skip{From: 0, To: 5}.Command()))
	f.appendKeyValues("a", "1", "b", "1")
	f.appendAndApplyEntry(encodeCommand(partition.Skip{From: 7, To: 10_000_000_000}.Command()))
	f.compact(compactImmediatelyPolicy)

	f.reopen()
	f.appendKeyValues("a", "2")
	f.compact(compactImmediatelyPolicy)
	f.expectRecords("6:b=1 10000000000:a=2")
}
