package kafka

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/broker"
	"github.com/multiraftd/multiraftd/router/outgoing"
	"github.com/multiraftd/multiraftd/router/reason"
)

func TestFetchResponseEncodingMatchesKmsg(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 2))
	for _, o := range supportedAPIs(new(listener)) {
		if o.key != kmsg.Fetch {
			continue
		}

		for version := o.minVersion; version <= o.maxVersion; version++ {
			for range 100 {
				f := randomFetchResponse(rnd)
				f.SetVersion(version)
				m := outgoing.NewSocketMessage(f.batches())
				f.encodeInto(m)

				got := bytes.Join(m.NetBuffers(), nil)
				want := f.FetchResponse.AppendTo(nil)
				if !bytes.Equal(got, want) {
					t.Fatalf("v%d encoding of %+v =\n%x, want kmsg's\n%x", version, f.FetchResponse, got, want)
				}
			}
		}
	}
}

// randomFetchResponse returns a random Fetch response. It stores the same records in the kmsg
// struct and in the records field, so that kmsg's encoder can be compared with encodeInto.
func randomFetchResponse(rnd *rand.Rand) *fetchResponse {
	f := &fetchResponse{FetchResponse: kmsg.NewPtrFetchResponse()}
	f.ErrorCode, f.SessionID = int16(rnd.IntN(3)), rnd.Int32()
	for i := range rnd.IntN(3) {
		topic := kmsg.NewFetchResponseTopic()
		topic.Topic = "topic"[:i+1]
		topic.TopicID = [16]byte{byte(i), 15: 1}
		for range rnd.IntN(4) {
			p := kmsg.NewFetchResponseTopicPartition()
			p.Partition, p.ErrorCode, p.HighWatermark, p.LastStableOffset, p.LogStartOffset =
				rnd.Int32(), int16(rnd.IntN(9)), rnd.Int64(), rnd.Int64(), rnd.Int64()
			if rnd.IntN(2) == 0 {
				p.AbortedTransactions = []kmsg.FetchResponseTopicPartitionAbortedTransaction{}
			}
			if rnd.IntN(2) == 0 {
				p.DivergingEpoch.Epoch, p.DivergingEpoch.EndOffset = rnd.Int32(), rnd.Int64()
			}
			if rnd.IntN(2) == 0 {
				p.CurrentLeader.LeaderID, p.CurrentLeader.LeaderEpoch = rnd.Int32(), rnd.Int32()
			}

			r := new(broker.Records)
			for range rnd.IntN(3) {
				r.Batches = append(r.Batches, bytes.Repeat([]byte{byte(rnd.Int())}, rnd.IntN(20_000)))
			}

			p.RecordBatches = append([]byte{}, slices.Concat(r.Batches...)...)
			topic.Partitions = append(topic.Partitions, p)
			f.records = append(f.records, r)
		}
		f.Topics = append(f.Topics, topic)
	}

	for i := range rnd.IntN(3) {
		b := kmsg.FetchResponseBroker{NodeID: rnd.Int32(), Host: strings.Repeat("h", rnd.IntN(200)), Port: rnd.Int32()}
		if i > 0 {
			b.Rack = new("rack")
		}
		f.Brokers = append(f.Brokers, b)
	}

	return f
}

func TestFetchResponseReleaseDropsRecords(t *testing.T) {
	f := &fetchResponse{
		FetchResponse: kmsg.NewPtrFetchResponse(),
		records:       []*broker.Records{{Chunk: partition.Chunk{Batches: [][]byte{{1}}}}},
	}
	f.releaseRecordBuffers()
	if len(f.batches()) != 0 || len(f.records) != 1 {
		t.Errorf("records after releaseRecordBuffers() = %+v, want 1 entry without batches", f.records)
	}
}

// fetchErrorCode must return only codes that the Java consumer expects in a Fetch response. The
// Java consumer throws an exception for others, such as LEADER_NOT_AVAILABLE and
// NOT_ENOUGH_REPLICAS.
func TestFetchErrorCodesAreExpectedByJava(t *testing.T) {
	topic := acl.Resource{Kind: acl.Topic, Name: "t"}
	for _, c := range []struct {
		err     error
		version int16
		want    *kerr.Error
	}{
		{&access.DeniedError{Resource: topic}, 12, kerr.TopicAuthorizationFailed},
		{&access.DeniedError{Resource: topic, ACLsMayBeStale: true}, 12, kerr.NotLeaderForPartition},
		{&access.DeniedError{Resource: topic, LoginInvalidated: true}, 12, kerr.NotLeaderForPartition},
		{reason.Errorf(reason.Overloaded, "overloaded"), 12, kerr.NotLeaderForPartition},
		{reason.Errorf(reason.ReplicaFailed, "failed"), 6, kerr.KafkaStorageError},
		{reason.Errorf(reason.ReplicaFailed, "failed"), 5, kerr.NotLeaderForPartition},
	} {
		if got := fetchErrorCode(c.err, c.version); got != c.want.Code {
			t.Errorf("fetchErrorCode(%v, v%d) = %d, want %s", c.err, c.version, got, c.want.Message)
		}
	}
}
