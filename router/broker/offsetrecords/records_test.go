package offsetrecords

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestLargeGroupIsPublishedWithoutMembers(t *testing.T) {
	for assignmentBytes, wantMembers := range map[int]int{groupValueBytesMax / 2: 1, groupValueBytesMax: 0} {
		members := []*coordinatorv1.Member{{Assignment: make([]byte, assignmentBytes)}}

		var got kmsg.GroupMetadataValue
		testkit.Must(t, got.ReadFrom(encodeGroup(&coordinatorv1.Generation{Number: 3, Members: members})))
		if len(got.Members) != wantMembers || got.Generation != 3 {
			t.Errorf("encodeGroup(%d bytes) has %d members in generation %d, want %d in generation 3",
				assignmentBytes, len(got.Members), got.Generation, wantMembers)
		}
	}
}
