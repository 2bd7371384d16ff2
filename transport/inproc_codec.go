package transport

import (
	"fmt"
	"math"

	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
)

// mustEncodeFrame returns the bytes that a frameSender would send for f.
func mustEncodeFrame(f *raftv1.Frame) []byte {
	encoded := encodeFrame(mustEncodeMessage(f.GetHeader()), f)
	if encoded == nil {
		return mustEncodeMessage(&raftv1.ExchangeRequest{Message: &raftv1.ExchangeRequest_Frame{Frame: f}})
	}
	defer encoded.Free()

	return encoded.Materialize()
}

func mustEncodeMessage(m proto.Message) []byte {
	b, err := proto.Marshal(m)
	if err != nil {
		panic(fmt.Sprintf("transport: cannot encode a frame: %v", err))
	}
	return b
}

// inprocDecoder decodes the frames of one simulated connection, like a frameReceiver. It reuses its
// receive buffer as gRPC does, so a frame that wrongly refers to that buffer becomes corrupt.
type inprocDecoder struct {
	frames        frameDecoder
	receiveBuffer []byte
}

func (d *inprocDecoder) mustDecode(encoded []byte) *raftv1.Frame {
	d.receiveBuffer = append(d.receiveBuffer[:0], encoded...)
	f := d.frames.decode(mem.BufferSlice{mem.SliceBuffer(d.receiveBuffer)}, math.MaxInt)
	if f != nil {
		return f
	}

	var request raftv1.ExchangeRequest
	if err := proto.Unmarshal(d.receiveBuffer, &request); err != nil {
		panic(fmt.Sprintf("transport: cannot decode a frame that was just encoded: %v", err))
	}
	return request.GetFrame()
}
