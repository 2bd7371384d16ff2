package kafka

import (
	"bufio"
	"bytes"
	"errors"
	"maps"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

var errTestTooLarge = errors.New("too large")

// runProduceFilter takes a request from its correlation ID on. It rejects batches of over 100 bytes.
func runProduceFilter(version int16, request []byte, bytesMax int) (f *produceFilter, reservedBytes int) {
	f = &produceFilter{
		source: bufio.NewReader(bytes.NewReader(request)), bytesLeft: len(request), bytesMax: bytesMax,
		version: version,
		checkSize: func(_ produceTopicKey, bytes int) error {
			if bytes > 100 {
				return errTestTooLarge
			}
			return nil
		},
		reserve: func(bytes int) error {
			reservedBytes += bytes
			return nil
		},
	}

	f.run()
	return f, reservedBytes
}

// encodeProduce returns a request with two topics, each with batches of the given sizes. 0 means null.
func encodeProduce(version int16, sizes ...int) []byte {
	topic := kmsg.ProduceRequestTopic{Topic: "t"}
	for i, size := range sizes {
		p := kmsg.ProduceRequestTopicPartition{Partition: int32(i)}
		if size > 0 {
			p.Records = bytes.Repeat([]byte{byte(i)}, size)
		}
		p.UnknownTags.Set(7, []byte("tag"))
		topic.Partitions = append(topic.Partitions, p)
	}

	req := &kmsg.ProduceRequest{Version: version, TransactionID: new("id")}
	req.Topics = []kmsg.ProduceRequestTopic{topic, topic}
	return kmsg.NewRequestFormatter(kmsg.FormatterClientID("c")).AppendRequest(nil, req, 1)[requestPrefixBytes:]
}

func TestProduceFilterLeavesOutRejectedBatches(t *testing.T) {
	for version := int16(3); version <= 13; version++ {
		f, _ := runProduceFilter(version, encodeProduce(version, 100, 1<<20, 0, 70), 1<<22)
		want := map[batchPosition]error{{0, 1}: errTestTooLarge, {1, 1}: errTestTooLarge}
		if f.err != nil || !bytes.Equal(f.body, encodeProduce(version, 100, 0, 0, 70)) ||
			!maps.Equal(f.rejections, want) {
			t.Errorf("version %d: body %x, rejections %v, error %v, want the second batches left out",
				version, f.body, f.rejections, f.err)
		}

		f, reserved := runProduceFilter(version, encodeProduce(version, 1<<20), 1<<22)
		if f.err != nil || reserved > 0 {
			t.Errorf("version %d: a request with only rejected batches reserved %d bytes, error %v, want neither",
				version, reserved, f.err)
		}
	}
}

func TestProduceFilterStopsAtItsMemoryLimit(t *testing.T) {
	const bytesMax = fieldsAllowanceBytes + 200
	f, reserved := runProduceFilter(9, encodeProduce(9, 100, 100, 1<<20), bytesMax)
	if f.err != nil || reserved != bytesMax || f.rejections[batchPosition{0, 0}] != nil ||
		!errors.Is(f.rejections[batchPosition{0, 1}], errRequestFull) {
		t.Errorf("reserved %d bytes, rejections %v, error %v, want room for the first batch only",
			reserved, f.rejections, f.err)
	}
}

func FuzzProduceFilter(f *testing.F) {
	for _, version := range []int16{3, 9, 13} {
		f.Add(version, encodeProduce(version, 70, 200, 0))
	}

	f.Fuzz(func(t *testing.T, version int16, request []byte) {
		if version < 3 || version > 13 {
			return
		}

		filter, _ := runProduceFilter(version, request, 1<<20)
		if filter.err == nil && (filter.bytesLeft != 0 || len(filter.body) > len(request) ||
			len(filter.rejections) == 0 && !bytes.HasPrefix(request, filter.body)) {
			t.Fatalf("the filter made %x of %x, with %d bytes unread", filter.body, request, filter.bytesLeft)
		}
	})
}
