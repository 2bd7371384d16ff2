package kafka

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func (c *Counters) shown(name, value string) (n uint64) {
	c.Each(func(have, _, label, _ string, v uint64) {
		if have == name && label == value {
			n += v
		}
	})
	return n
}

func TestErrorsAreCountedWhereverAnAnswerHasThem(t *testing.T) {
	var c Counters
	produced, committed := kmsg.NewPtrProduceResponse(), kmsg.NewPtrOffsetCommitResponse()
	for _, code := range []int16{0, kerr.MessageTooLarge.Code, kerr.MessageTooLarge.Code} {
		produced.Topics = append(produced.Topics, kmsg.ProduceResponseTopic{Partitions: []kmsg.ProduceResponseTopicPartition{{ErrorCode: code}}})
		committed.Topics = append(committed.Topics, kmsg.OffsetCommitResponseTopic{Partitions: []kmsg.OffsetCommitResponseTopicPartition{{ErrorCode: code}}})
	}
	c.answered(produced)
	c.answered(committed)
	c.answered(&kmsg.HeartbeatResponse{ErrorCode: kerr.RebalanceInProgress.Code})
	c.answered(&kmsg.ElectLeadersResponse{ErrorCode: kerr.MismatchedEndpointType.Code})
	for label, want := range map[string]uint64{"message_too_large": 4, "rebalance_in_progress": 1, "other": 1, "not_coordinator": 0} { // in any order
		if got := c.shown("kafka_errors_total", label); got != want {
			t.Errorf("%s: %d, want %d", label, got, want)
		}
	}
}

func TestRequestsOfToolsShareASeries(t *testing.T) {
	var c Counters
	for _, o := range offers(new(listener)) {
		c.request(o.key)
	}
	if one, others := c.shown("kafka_requests_total", "fetch"), c.shown("kafka_requests_total", "other"); one != 1 || others != uint64(len(offers(new(listener)))-len(countedKinds)) {
		t.Errorf("fetch %d, others %d", one, others)
	}
}
