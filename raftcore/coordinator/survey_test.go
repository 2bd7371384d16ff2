package coordinator

import (
	"fmt"
	"testing"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
)

func TestGroupOffsetsAreSortedAndLimited(t *testing.T) {
	r := newFixture(t)
	for _, id := range []string{"b", "a", "c"} {
		r.coordinator.Serve(&OffsetCommitRequest{
			Group:      id,
			Generation: -1,
			Offsets:    []*coordinatorv1.Committed{{TopicId: 1, Offset: 7}, {TopicId: 1, Partition: 1, Offset: 8}},
			Reply: func(err error) {
				if err != nil {
					t.Error(err)
				}
			},
		})
	}

	r.completeProposals(nil)
	r.coordinator.Serve(&JoinRequest{
		Group:                "c",
		GeneratedMemberID:    "m",
		SessionTimeoutMillis: SessionTimeoutMillisMin,
		ProtocolType:         "consumer",
		Protocols:            []*coordinatorv1.Protocol{{Name: "range"}},
		Reply:                func(JoinResponse, error) {},
	})

	for most, want := range map[int]string{6: "[c 2 a 2 b 2] 0", 5: "[c 2 a 2] 1", 1: "[] 3"} {
		replied := false
		r.coordinator.Serve(&GroupOffsetsRequest{MaxOffsets: most, Reply: func(s GroupOffsetsResponse, err error) {
			replied = true

			var all []any
			for _, g := range s.Groups {
				all = append(all, g.Group, len(g.CommittedOffsets))
			}

			if got := fmt.Sprint(all, " ", s.OmittedGroupCount); err != nil || got != want {
				t.Errorf("GroupOffsets(MaxOffsets %d) = %s, %v, want %s (offsets per group, omitted groups)",
					most, got, err, want)
			}
		}})

		if !replied {
			t.Errorf("GroupOffsets(MaxOffsets %d) sent no reply, want %s", most, want)
		}
	}
}
