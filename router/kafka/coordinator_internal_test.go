package kafka

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/router/access"
)

// If a request to a coordinator is denied because of stale ACLs or an invalidated login, the
// response must have an error code that consumers retry.
func TestTemporaryDenialIsRetriable(t *testing.T) {
	t.Parallel()
	req := kmsg.OffsetFetchRequestGroup{Topics: []kmsg.OffsetFetchRequestGroupTopic{{Topic: "t", Partitions: []int32{0}}}}
	for _, denial := range []*access.DeniedError{
		{Resource: acl.Resource{Kind: acl.Topic}, ACLsMayBeStale: true},
		{Resource: acl.Resource{Kind: acl.Topic}, LoginInvalidated: true},
		{Resource: acl.Resource{Kind: acl.Group}, ACLsMayBeStale: true},
	} {
		if code := groupErrorCode(denial); code != kerr.CoordinatorNotAvailable.Code {
			t.Errorf("%v: error code %d", denial, code)
		}
		if g := offsetFetchGroupError(&kmsg.OffsetFetchRequest{Version: 2}, req, denial); g.ErrorCode != kerr.NotCoordinator.Code || len(g.Topics) > 0 {
			t.Errorf("%v: OffsetFetch 2 returns %+v", denial, g)
		}
		if g := offsetFetchGroupError(&kmsg.OffsetFetchRequest{Version: 1}, req, denial); g.Topics[0].Partitions[0].ErrorCode != kerr.NotCoordinator.Code {
			t.Errorf("%v: OffsetFetch 1 returns %+v", denial, g)
		}
	}
}

func TestWaitingFetchReleasesReservation(t *testing.T) {
	t.Parallel()
	req := &kmsg.FetchRequest{Version: 12, Topics: []kmsg.FetchRequestTopic{{Topic: "t", Partitions: make([]kmsg.FetchRequestTopicPartition, 1000)}}}
	size := len(req.AppendTo(nil))
	retained, waits := waitingRequestBytes(req, size)
	if !waits || retained < size+1000*waitingRequestElementBytes || retained > size*decodeMemoryMultiplier/3 {
		t.Errorf("a Fetch of %d bytes retains %d bytes; waits: %v", size, retained, waits)
	}
}
