package kafka

import (
	"reflect"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// countedKinds are the requests that have a series of their own: what clients send all day. Those of tools are "other".
var countedKinds = [...]struct {
	key   kmsg.Key
	label string
}{
	{kmsg.Produce, "produce"}, {kmsg.Fetch, "fetch"}, {kmsg.ListOffsets, "list_offsets"}, {kmsg.Metadata, "metadata"}, {kmsg.ApiVersions, "api_versions"},
	{kmsg.FindCoordinator, "find_coordinator"}, {kmsg.JoinGroup, "join_group"}, {kmsg.SyncGroup, "sync_group"}, {kmsg.Heartbeat, "heartbeat"},
	{kmsg.LeaveGroup, "leave_group"}, {kmsg.OffsetCommit, "offset_commit"}, {kmsg.OffsetFetch, "offset_fetch"}, {kmsg.InitProducerID, "init_producer_id"},
	{kmsg.ConsumerGroupHeartbeat, "consumer_group_heartbeat"},
}

// countedCodes are the errors that have one: what the tables of codes can say, each once.
var countedCodes = func() (all []*kerr.Error) {
	for _, e := range codes {
		all = append(all, e)
	}
	for _, e := range groupCodes {
		all = append(all, e)
	}
	for _, e := range denials {
		all = append(all, e[:]...)
	}
	all = append(all, kerr.LeaderNotAvailable, kerr.UnsupportedVersion, kerr.SaslAuthenticationFailed)
	slices.SortFunc(all, func(a, b *kerr.Error) int { return int(a.Code) - int(b.Code) })
	return slices.Compact(all)
}()

// codesMax is above all codes of Kafka's that are counted.
const codesMax = 192

// Counters count what Kafka's clients of one node did.
type Counters struct {
	Connections atomic.Int64 // open now

	requests [len(countedKinds) + 1]atomic.Uint64 // the last one is of all others
	errors   [codesMax]atomic.Uint64              // by code; 0 is of those without a series of their own
}

// Each calls f for every counter.
func (c *Counters) Each(f func(name, label, value, help string, v uint64)) {
	const requests, errors = "Kafka requests received by this node.", "Errors returned to Kafka clients. Each partition, consumer group or topic that fails in a request counts as one error."
	for i, k := range countedKinds {
		f("kafka_requests_total", "request", k.label, requests, c.requests[i].Load())
	}
	f("kafka_requests_total", "request", "other", requests, c.requests[len(countedKinds)].Load())
	for _, e := range countedCodes {
		f("kafka_errors_total", "code", strings.ToLower(e.Message), errors, c.errors[e.Code].Load())
	}
	f("kafka_errors_total", "code", "other", errors, c.errors[0].Load())
}

func (c *Counters) request(key kmsg.Key) {
	for i := range countedKinds {
		if countedKinds[i].key == key {
			c.requests[i].Add(1)
			return
		}
	}
	c.requests[len(countedKinds)].Add(1)
}

func (c *Counters) error(code int16) {
	if code == 0 {
		return
	}
	if !slices.ContainsFunc(countedCodes, func(e *kerr.Error) bool { return e.Code == code }) {
		code = 0
	}
	c.errors[code].Add(1)
}

// answered counts the errors in an answer. The large and frequent ones are looked through as what they are.
func (c *Counters) answered(resp kmsg.Response) {
	switch r := resp.(type) {
	case *kmsg.ProduceResponse:
		for i := range r.Topics {
			for j := range r.Topics[i].Partitions {
				c.error(r.Topics[i].Partitions[j].ErrorCode)
			}
		}
	case *fetchedRecords:
		c.answered(r.FetchResponse)
	case *kmsg.FetchResponse:
		c.error(r.ErrorCode)
		for i := range r.Topics {
			for j := range r.Topics[i].Partitions {
				c.error(r.Topics[i].Partitions[j].ErrorCode)
			}
		}
	case *kmsg.MetadataResponse:
		for i := range r.Topics {
			c.error(r.Topics[i].ErrorCode)
			for j := range r.Topics[i].Partitions {
				c.error(r.Topics[i].Partitions[j].ErrorCode)
			}
		}
	default:
		c.within(reflect.ValueOf(resp).Elem())
	}
}

// within counts the errors in what kmsg makes of an answer: structs, lists of structs, and a field ErrorCode wherever there is an error.
func (c *Counters) within(v reflect.Value) {
	if code := v.FieldByName("ErrorCode"); code.IsValid() {
		c.error(int16(code.Int()))
	}
	for i := range v.NumField() {
		if f := v.Field(i); f.Kind() == reflect.Slice && f.Type().Elem().Kind() == reflect.Struct {
			for j := range f.Len() {
				c.within(f.Index(j))
			}
		}
	}
}
