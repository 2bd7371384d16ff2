package client

import (
	"errors"
	"io"
	"testing"

	"google.golang.org/grpc"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// scriptedReadStream returns a fixed list of responses.
type scriptedReadStream struct {
	grpc.ClientStream
	responses []*multiraftv1.ReadResponse
}

func (s *scriptedReadStream) Recv() (*multiraftv1.ReadResponse, error) {
	next := s.responses[0]
	s.responses = s.responses[1:]
	return next, nil
}

// newScriptedReader returns a Reader for the offsets [0, 10). Instead of reading from a node, the
// Reader receives the given responses.
func newScriptedReader(responses ...*multiraftv1.ReadResponse) *Reader {
	return &Reader{
		topic:            "t",
		startOffsetKnown: true,
		endOffset:        10,
		stream:           &scriptedReadStream{responses: responses},
		cancel:           func() {},
	}
}

func TestReaderDetectsGapBetweenResponses(t *testing.T) {
	batch, err := recordbatch.Encode(nil, recordbatch.None, make([]Record, 1))
	testkit.Must(t, err)
	recordbatch.SetBase(batch, 5, 0)
	withRecord := &multiraftv1.ReadResponse{FromOffset: new(int64(0)), NextOffset: 7, Batches: [][]byte{batch}}
	keepalive := &multiraftv1.ReadResponse{NextOffset: 7}

	for from, want := range map[int64]error{7: io.EOF, 8: ErrGap} { // the order does not matter
		r := newScriptedReader(withRecord, keepalive, &multiraftv1.ReadResponse{FromOffset: &from, NextOffset: 12})
		if record, err := r.Next(t.Context()); err != nil || record.Offset != 5 {
			t.Fatalf("first Next() = %+v, %v, want offset 5", record, err)
		}
		if _, err := r.Next(t.Context()); !errors.Is(err, want) {
			t.Errorf("Next() at offset 7 with a response from offset %d = %v, want %v", from, err, want)
		}
	}
}

func TestConsumerCommitSkipsOffsetGapAtEnd(t *testing.T) {
	// The map's key is whether the partition is revoked, and its value is the expected processed
	// offset. The order of the cases does not matter.
	for revoked, want := range map[bool]int64{false: 10, true: 3} {
		s := &assignedPartition{nextOffsetToProcess: 3, isRevoked: revoked}
		k := &Consumer{member: &consumerGroupMember{assignment: &consumerAssignment{}}}
		k.currentBatch = new(fetcher).fetchNextBatch(t.Context(), s, newScriptedReader(&multiraftv1.ReadResponse{
			FromOffset: new(int64(0)),
			NextOffset: 12,
		}))
		k.decodeCurrentBatch()
		if !s.isReadToEnd || s.nextOffsetToProcess != want {
			t.Errorf("partition after a response without records = %+v, want isReadToEnd and nextOffsetToProcess %d",
				s, want)
		}
	}
}
