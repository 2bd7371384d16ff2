package grpcapi

import (
	"testing"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/router/broker/flow"
	"github.com/multiraftd/multiraftd/router/outgoing"
)

// queueingReadStream accepts responses like a stream whose client has not read them yet.
type queueingReadStream struct{ readServerStream }

func (queueingReadStream) SendMsg(any) error { return nil }

func TestUnreadResponseCountsItsWholeBuffer(t *testing.T) {
	for _, tc := range []struct{ reserved, expected, batch, want int64 }{
		{8 << 20, 7 << 20, 3 << 20, 8 << 20},
		{8 << 20, 3 << 20, 3 << 20, 4 << 20},
		{1 << 20, 1 << 20, 900 << 10, 1 << 20}, // never more than was reserved
		{1 << 20, 60 << 10, 30 << 10, 0},       // too small to track
	} {
		limiter := flow.NewBufferLimiter(0)
		sink := &readSink{
			BufferReservation: limiter.NewReservation(t.Context(), "host", false), grpcStream: queueingReadStream{},
		}
		must(t, sink.Reserve(t.Context(), tc.reserved))

		var memory outgoing.Memory
		memory.Allocate(int(tc.expected), 0)
		must(t, sink.Send(&multiraftv1.ReadResponse{Batches: [][]byte{make([]byte, tc.batch)}}, &memory, tc.reserved))
		if got := limiter.Usage().ReservedBytes; got != tc.want {
			t.Errorf("%+v: %d bytes are reserved after Send()", tc, got)
		}
	}
}
