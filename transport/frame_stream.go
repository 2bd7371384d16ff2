package transport

import (
	"fmt"

	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/transport/guard"
	"github.com/multiraftd/multiraftd/transport/packing"
)

// frameSender sends frames on an Exchange stream. It encodes them with encodeFrame if possible.
type frameSender struct {
	stream        exchangeClient
	header        *raftv1.Header
	encodedHeader []byte
}

func newFrameSender(stream exchangeClient, header *raftv1.Header) (*frameSender, error) {
	encoded, err := proto.Marshal(header)
	if err != nil {
		return nil, fmt.Errorf("encoding the frame header: %w", err)
	}
	return &frameSender{stream, header, encoded}, nil
}

// send sends f with the stream's header. The caller may reuse f afterward, but not its entries.
func (s *frameSender) send(f *raftv1.Frame) error {
	if encoded := encodeFrame(packing.BufferPool(), s.encodedHeader, f); encoded != nil {
		return s.stream.SendMsg(encoded)
	}

	f.Header = s.header
	return s.stream.Send(&raftv1.ExchangeRequest{Message: &raftv1.ExchangeRequest_Frame{Frame: f}})
}

// frameReceiver receives frames from an Exchange stream. It decodes them with a frameDecoder if
// possible.
type frameReceiver struct {
	stream  exchangeServer
	decoder frameDecoder
	target  guard.FastDecode

	// Receiving a frame sets one of these fields.
	decoded  *raftv1.Frame
	fallback raftv1.ExchangeRequest
}

func newFrameReceiver(stream exchangeServer) *frameReceiver {
	r := &frameReceiver{stream: stream}
	r.target = guard.FastDecode{Message: &r.fallback, Try: r.tryDecode}
	return r
}

// receive returns the next frame, or nil if the next request is not a frame.
func (r *frameReceiver) receive() (*raftv1.Frame, error) {
	if err := r.stream.RecvMsg(&r.target); err != nil {
		return nil, err
	}

	// Clear the field, so that an idle stream does not keep its last frame in memory.
	f := r.decoded
	r.decoded = nil
	if f == nil {
		f = r.fallback.GetFrame()
		r.fallback.Reset()
	}
	return f, nil
}

func (r *frameReceiver) tryDecode(data mem.BufferSlice, elementsMax int) bool {
	r.decoded = r.decoder.decode(data, elementsMax)
	return r.decoded != nil
}
