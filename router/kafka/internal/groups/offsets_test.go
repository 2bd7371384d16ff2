package groups

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/kafka/internal/handler"
)

// If a request to a coordinator is denied because of stale ACLs or an invalidated login, the
// response must have an error code that consumers retry.
func TestTemporaryDenialIsRetriable(t *testing.T) {
	t.Parallel()
	req := kmsg.OffsetFetchRequestGroup{
		Topics: []kmsg.OffsetFetchRequestGroupTopic{{Topic: "t", Partitions: []int32{0}}},
	}

	for _, denial := range []*access.DeniedError{
		{Resource: acl.Resource{Kind: acl.Topic}, ACLsMayBeStale: true},
		{Resource: acl.Resource{Kind: acl.Topic}, LoginInvalidated: true},
		{Resource: acl.Resource{Kind: acl.Group}, ACLsMayBeStale: true},
	} {
		if code := handler.CodeForGroup(denial); code != kerr.CoordinatorNotAvailable.Code {
			t.Errorf("handler.CodeForGroup(%v) = %d, want COORDINATOR_NOT_AVAILABLE", denial, code)
		}
		if g := offsetFetchGroupError(&kmsg.OffsetFetchRequest{Version: 2}, req,
			denial); g.ErrorCode != kerr.NotCoordinator.Code || len(g.Topics) > 0 {
			t.Errorf("offsetFetchGroupError(v2, %v) = %+v, want NOT_COORDINATOR and no topics", denial, g)
		}

		g := offsetFetchGroupError(&kmsg.OffsetFetchRequest{Version: 1}, req, denial)
		if g.Topics[0].Partitions[0].ErrorCode != kerr.NotCoordinator.Code {
			t.Errorf("offsetFetchGroupError(v1, %v) = %+v, want NOT_COORDINATOR in the partition", denial, g)
		}
	}
}
