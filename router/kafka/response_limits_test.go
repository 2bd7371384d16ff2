package kafka_test

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestRequestsWithManyFailingPartitionsAreBounded(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := startCluster(t, 1)
		w := c.dial(c.Configs[1].KafkaAddrs[0])
		partitions := make([]int32, 20_001)
		for i := range partitions {
			partitions[i] = int32(i)
		}

		describe := &kmsg.DescribeProducersRequest{
			Topics: []kmsg.DescribeProducersRequestTopic{{Topic: "missing", Partitions: partitions[:1001]}},
		}
		described := roundTripAtVersion[*kmsg.DescribeProducersResponse](w, 0, describe).Topics[0].Partitions

		if within, beyond := described[999], described[1000]; within.ErrorMessage == nil ||
			beyond.ErrorMessage != nil || beyond.ErrorCode == 0 {
			t.Errorf("DescribeProducers results 1000 and 1001 = %+v and %+v, want an error with a message "+
				"and an error without", within, beyond)
		}

		aborted := roundTripAtVersion[*kmsg.WriteTxnMarkersResponse](w, 1,
			abortMarkerRequest("missing", 1, 0, partitions...)).Markers[0].Topics[0].Partitions
		within := aborted[19_999].ErrorCode
		beyond := aborted[20_000].ErrorCode
		if within == kerr.InvalidRequest.Code || beyond != kerr.InvalidRequest.Code {
			t.Errorf(
				"WriteTxnMarkers results 20000 and 20001 = codes %d and %d, "+
					"want INVALID_REQUEST only for the second", within, beyond)
		}
	})
}
