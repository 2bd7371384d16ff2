package cluster

import (
	"strings"
	"testing"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

func TestRebalanceTextTruncatesLongLists(t *testing.T) {
	resp := &multiraftv1.DescribeRebalancingResponse{
		HasPlan:     true,
		Planned:     &multiraftv1.AutomaticMoves{Count: 5000, Bytes: 7e9},
		PinnedCount: 2000,
	}

	for i := range uint32(1000) {
		resp.Planned.Moves = append(resp.Planned.Moves, &multiraftv1.AutomaticMove{
			Topic:     "t",
			Partition: i,
			FromNode:  1,
			ToNode:    4,
			Bytes:     14e5,
			Reason:    multiraftv1.AutomaticMoveReason_AUTOMATIC_MOVE_REASON_REPLICA_COUNT,
		})
		resp.Pinned = append(resp.Pinned, &multiraftv1.PinnedPartition{Topic: "p", Partition: i})
	}

	var out strings.Builder
	newRebalanceStatus(resp).writeText(&out)
	for _, want := range []string{
		"Planned moves:\t5000 (6.5 GiB)\n",
		" p/19 and 1980 more\n",
		"t\t19\t1\t4\t1.3 MiB\treplica_count\tplanned\nand 4980 more planned\n",
	} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("writeText() output lacks %q:\n%s", want, &out)
		}
	}
}

func TestRebalanceTextExplainsTransfers(t *testing.T) {
	var out strings.Builder
	newRebalanceStatus(&multiraftv1.DescribeRebalancingResponse{
		Enabled: true, HasPlan: true, TransferWaitMs: 39_500,
		LeaderTraffic: []*multiraftv1.LeaderTraffic{{NodeId: 1, BytesPerSecond: 3 << 20}, {NodeId: 2}},
		PlannedTransfers: []*multiraftv1.PlannedTransfer{
			{Topic: "t", Partition: 7, FromNode: 1, ToNode: 2, BytesPerSecond: 1 << 20},
		},
	}).writeText(&out)

	for _, want := range []string{
		"State:\tleaders move in 40s, if their traffic stays uneven\n",
		"Leader traffic:\t3 MiB/s on node 1, 0 B/s on node 2\n",
		"t\t7\t1\t2\t1 MiB/s\n",
	} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("writeText() output lacks %q:\n%s", want, &out)
		}
	}
}

func TestRebalanceDescribesEachState(t *testing.T) {
	var s rebalanceStatus
	for _, step := range []struct {
		change func()
		want   string
	}{
		{func() {}, "no plan yet"},
		{func() { s.HasPlan = true }, "nothing to move"},
		{func() { s.PlannedTransfers = make([]plannedTransfer, 1) }, "paused; to even out"},
		{func() { s.PlannedMoves.Count = 1 }, "paused"},
		{func() { s.Enabled = true }, "moving replicas"},
		{func() { s.MillisUntilMovesStart = 89_100 }, "moves start in 1m30s"},
		{func() { s.WaitingForNodes = []uint64{2} }, "waiting for nodes [2]"},
	} {
		step.change()
		if !strings.HasPrefix(s.describeState(), step.want) {
			t.Errorf("describeState() = %q, want prefix %q", s.describeState(), step.want)
		}
	}
}
