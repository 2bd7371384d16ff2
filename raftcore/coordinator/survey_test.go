package coordinator

import (
	"cmp"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
)

func (r *fixture) queryGroupOffsets(groups ...string) (resp GroupOffsetsResponse) {
	r.t.Helper()
	r.coordinator.Serve(&GroupOffsetsRequest{Groups: groups, Reply: func(s GroupOffsetsResponse, err error) {
		if err != nil {
			r.t.Error(err)
		}
		resp = s
	}})

	slices.SortFunc(resp.Activity, func(a, b GroupActivity) int { return cmp.Compare(a.Group, b.Group) })
	return resp
}

func TestGroupOffsetsReportActivity(t *testing.T) {
	r := newFixture(t)
	wantNoError := func(err error) {
		if err != nil {
			t.Error(err)
		}
	}

	commit := func(group string, partition uint32) int64 {
		r.coordinator.Serve(&OffsetCommitRequest{
			Group: group, Generation: -1, Reply: wantNoError,
			Offsets: []*coordinatorv1.Committed{{TopicId: 1, Partition: partition, Offset: 7}},
		})
		r.completeProposals(nil)
		return r.nowMillis
	}

	join := func(group string) {
		r.coordinator.Serve(&JoinRequest{
			Group: group, GeneratedMemberID: "m", SessionTimeoutMillis: SessionTimeoutMillisMin,
			ProtocolType: "consumer", Protocols: []*coordinatorv1.Protocol{{Name: "range"}},
			Reply: func(JoinResponse, error) {},
		})
	}

	commit("assigned", 0)
	assignedAt := commit("assigned", 1)
	joinedAt := commit("joined", 0)
	commit("left", 0)
	lastMemberLeft, err := proto.Marshal(&coordinatorv1.Command{
		Command: &coordinatorv1.Command_Generation{Generation: &coordinatorv1.Generation{Group: "left", Number: 2}},
	})
	wantNoError(err)
	r.applyCommands(lastMemberLeft)
	leftAt := r.nowMillis
	join("joined")
	join("new")

	want := []GroupActivity{
		{"assigned", false, assignedAt, 2}, {"joined", true, joinedAt, 1}, {"left", false, leftAt, 1},
		{"new", true, 0, 0},
	}
	if got := r.queryGroupOffsets(); !slices.Equal(got.Activity, want) || len(got.Groups) > 0 {
		t.Errorf("GroupOffsets() = %+v, want only the activity %+v", got, want)
	}

	got := r.queryGroupOffsets("assigned", "deleted")
	if len(got.Groups) != 1 || len(got.Groups[0].CommittedOffsets) != 2 || len(got.Activity) > 0 {
		t.Errorf("GroupOffsets(assigned, deleted) = %+v, want only the two offsets of assigned", got)
	}
}
