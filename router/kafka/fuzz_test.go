package kafka

import (
	"encoding/binary"
	"errors"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/test/testkit/decodetest"
)

// allocPerInputByteMax limits the bytes that decoding may allocate per input byte. It is high
// because kmsg allocates as many array elements as a request declares, up to one per byte.
const allocPerInputByteMax = 256

// FuzzDecodeRequest checks that decoding never panics and allocates in proportion to the request's
// size.
func FuzzDecodeRequest(f *testing.F) {
	format := kmsg.NewRequestFormatter(kmsg.FormatterClientID("fuzz"))
	for _, o := range supportedAPIs(new(listener)) {
		req := kmsg.RequestForKey(o.key.Int16())
		for v := o.minVersion; v <= o.maxVersion; v++ {
			req.SetVersion(v)
			f.Add(o.key.Int16(), v, format.AppendRequest(nil, req, 1)[requestPrefixBytes+correlationIDBytes:])
		}
	}

	produce := kmsg.NewPtrProduceRequest()
	produce.Topics = []kmsg.ProduceRequestTopic{{
		Topic:      "t",
		Partitions: []kmsg.ProduceRequestTopicPartition{{Records: make([]byte, 70)}},
	}}
	for _, v := range []int16{3, 11, 13} {
		produce.Version = v
		f.Add(int16(0), v, format.AppendRequest(nil, produce, 1)[requestPrefixBytes+correlationIDBytes:])
	}

	// Each of the nested arrays of this ShareAcknowledge declares one element per remaining byte.
	length := binary.AppendUvarint(nil, 20_000)
	f.Add(kmsg.ShareAcknowledge.Int16(), int16(1), slices.Concat(make([]byte, 9), length, make([]byte, 16), length,
		make([]byte, 4), length, make([]byte, 20_000)))

	f.Fuzz(func(t *testing.T, key, version int16, b []byte) {
		req := kmsg.RequestForKey(key)
		if req == nil || version < 0 || version > req.MaxVersion() {
			return
		}
		req.SetVersion(version)
		decodetest.Bounded(t, len(b), allocPerInputByteMax, func() { _, _ = decodeRequest(req, b) })
	})
}

// validateProduceLengths must accept every Produce request that the kmsg package encodes, and must
// reject truncated ones.
func TestDecodeAcceptsValidProduce(t *testing.T) {
	id := "transaction"
	for v := int16(3); v <= 13; v++ {
		req := kmsg.NewPtrProduceRequest()
		req.Version = v
		req.TransactionID = &id
		req.Acks = -1

		for _, name := range []string{"one", "two"} {
			topic := kmsg.NewProduceRequestTopic()
			topic.Topic = name
			for p := range int32(3) {
				topic.Partitions = append(topic.Partitions, kmsg.ProduceRequestTopicPartition{
					Partition: p,
					Records:   make([]byte, 61+300*p),
				})
			}
			req.Topics = append(req.Topics, topic)
		}

		b := kmsg.NewRequestFormatter(kmsg.FormatterClientID("test")).
			AppendRequest(nil, req, 1)[requestPrefixBytes+correlationIDBytes:]
		got := kmsg.NewPtrProduceRequest()
		got.Version = v

		if _, err := decodeRequest(got, b); err != nil || len(got.Topics) != 2 ||
			len(got.Topics[1].Partitions[2].Records) != 661 {
			t.Errorf("decodeRequest(Produce v%d) = %+v, %v, want 2 topics and 661 bytes in the last partition",
				v, got, err)
		}

		if _, err := decodeRequest(got, b[:len(b)-1]); err == nil {
			t.Errorf("decodeRequest(Produce v%d without its last byte) succeeded, want an error", v)
		}
	}
}

// A Produce request may have only a limited number of topics and partitions without a record batch.
// The limit applies to the whole request, not to each array.
func TestDecodeLimitsEmptyProduceEntries(t *testing.T) {
	for topics, want := range map[int]error{2: nil, 50: errArrayTooLong} { // order does not matter
		req := &kmsg.ProduceRequest{Version: 13, Topics: make([]kmsg.ProduceRequestTopic, topics)}
		for i := range req.Topics {
			req.Topics[i].Partitions = make([]kmsg.ProduceRequestTopicPartition, 20)
		}

		b := kmsg.NewRequestFormatter(kmsg.FormatterClientID("test")).
			AppendRequest(nil, req, 1)[requestPrefixBytes+correlationIDBytes:]
		if _, err := decodeRequest(&kmsg.ProduceRequest{Version: 13}, b); !errors.Is(err, want) {
			t.Errorf("decodeRequest(Produce with %d topics without records) = %v, want %v", topics, err, want)
		}
	}
}
