package kafka

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// streamProduce takes a request from its correlation ID on, and returns one line for each batch.
func streamProduce(version int16, request []byte) (h produceHeader, batches []string, err error) {
	source := bytes.NewReader(request)
	s := produceStream{source: source, bytesLeft: len(request), version: version}
	h = s.readHeader()
	s.readTopics(func(topic produceTopicKey, partition int32, size int) {
		batch := make([]byte, max(0, size))
		s.read(batch)
		batches = append(batches, fmt.Sprint(topic, partition, batch))
	})

	if s.err == nil && source.Len() > 0 {
		panic("a part of the request is unread")
	}
	return h, batches, s.err
}

func listBatches(req *kmsg.ProduceRequest) (batches []string) {
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			batches = append(batches, fmt.Sprint(produceTopicKey{t.Topic, t.TopicID}, p.Partition, p.Records))
		}
	}
	return batches
}

// encodeProduce returns a request with two topics, each with batches of the given sizes. 0 means null.
func encodeProduce(version int16, sizes ...int) []byte {
	topic := kmsg.ProduceRequestTopic{Topic: "t", TopicID: [16]byte{1}}
	for i, size := range sizes {
		p := kmsg.ProduceRequestTopicPartition{Partition: int32(i)}
		if size > 0 {
			p.Records = bytes.Repeat([]byte{byte(i)}, size)
		}
		p.UnknownTags.Set(7, []byte("tag"))
		topic.Partitions = append(topic.Partitions, p)
	}

	req := &kmsg.ProduceRequest{Version: version, TransactionID: new("id"), Acks: -1, TimeoutMillis: 70_000}
	req.Topics = []kmsg.ProduceRequestTopic{topic, topic}
	return kmsg.NewRequestFormatter(kmsg.FormatterClientID("c")).AppendRequest(nil, req, 1)[requestPrefixBytes:]
}

func TestProduceStreamRejectsTruncatedAndEndlessRequests(t *testing.T) {
	request := encodeProduce(9, 200, 0, 70)
	for size := range request {
		if _, _, err := streamProduce(9, request[:size]); !errors.Is(err, errTruncated) {
			t.Errorf("the first %d bytes gave %v, want errTruncated", size, err)
		}
	}

	_, _, err := streamProduce(9, encodeProduce(9, make([]int, streamedElementsMax/2)...))
	if !errors.Is(err, errTooManyElements) {
		t.Errorf("a request with too many partitions gave %v, want errTooManyElements", err)
	}
}

// FuzzProduceStream compares the stream with the decoder of ordinary requests.
func FuzzProduceStream(f *testing.F) {
	for version := int16(3); version <= 13; version++ {
		f.Add(version, encodeProduce(version, 70, 200, 0))
	}

	f.Fuzz(func(t *testing.T, version int16, request []byte) {
		if version < 3 || version > 13 || len(request) < correlationIDBytes || len(request) > streamedElementsMax {
			return
		}

		h, batches, err := streamProduce(version, request)
		want := &kmsg.ProduceRequest{Version: version}
		clientID, decodeErr := decodeRequest(want, request[correlationIDBytes:])
		if decodeErr != nil {
			return
		}

		if err != nil || !slices.Equal(batches, listBatches(want)) || h.clientID != clientID ||
			h.request.Acks != want.Acks || h.request.TimeoutMillis != want.TimeoutMillis ||
			(h.request.TransactionID == nil) != (want.TransactionID == nil) {
			t.Fatalf("the stream read %+v with the batches %v and the error %v, want %+v", h, batches, err, want)
		}
	})
}
