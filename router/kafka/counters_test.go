package kafka

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func (c *Counters) counterValue(name, value string) (n uint64) {
	c.Each(func(have, _, label, _ string, v uint64) {
		if have == name && label == value {
			n += v
		}
	})
	return n
}

func TestCountersCountNestedErrorCodes(t *testing.T) {
	var c Counters
	produced := kmsg.NewPtrProduceResponse()
	committed := kmsg.NewPtrOffsetCommitResponse()
	for _, code := range []int16{0, kerr.MessageTooLarge.Code, kerr.MessageTooLarge.Code} {
		produced.Topics = append(produced.Topics, kmsg.ProduceResponseTopic{
			Partitions: []kmsg.ProduceResponseTopicPartition{{ErrorCode: code}},
		})
		committed.Topics = append(committed.Topics, kmsg.OffsetCommitResponseTopic{
			Partitions: []kmsg.OffsetCommitResponseTopicPartition{{ErrorCode: code}},
		})
	}

	c.countResponse(produced)
	c.countResponse(committed)
	c.countResponse(&kmsg.HeartbeatResponse{ErrorCode: kerr.RebalanceInProgress.Code})
	c.countResponse(&kmsg.ElectLeadersResponse{ErrorCode: kerr.MismatchedEndpointType.Code})

	// Map order does not matter.
	for label, want := range map[string]uint64{
		"message_too_large":     4,
		"rebalance_in_progress": 1,
		"other":                 1,
		"not_coordinator":       0,
	} {
		if got := c.counterValue("kafka_errors_total", label); got != want {
			t.Errorf("kafka_errors_total{%s} = %d, want %d", label, got, want)
		}
	}
}

func TestEveryRequestTypeHasItsOwnSeries(t *testing.T) {
	var c Counters
	for _, o := range supportedAPIs(new(listener)) {
		c.countRequest(o.key)
	}

	for _, label := range []string{
		"fetch", "api_versions", "init_producer_id", "consumer_group_heartbeat", "end_txn", "describe_acls",
		"sasl_handshake", "alter_user_scram_credentials",
	} {
		if got := c.counterValue("kafka_requests_total", label); got != 1 {
			t.Errorf("kafka_requests_total{%s} = %d, want 1", label, got)
		}
	}
}
