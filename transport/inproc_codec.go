package transport

import (
	"fmt"
	"math"

	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
)

// poisoningPool is a mem.BufferPool that overwrites each returned buffer, as the next user of a real
// pool would. Unlike a sync.Pool, it behaves the same in every run.
type poisoningPool struct{}

// Get implements mem.BufferPool.
func (poisoningPool) Get(length int) *[]byte { return new(make([]byte, length)) }

// Put implements mem.BufferPool.
func (poisoningPool) Put(buf *[]byte) { clear((*buf)[:cap(*buf)]) }

// mustEncodeFrame returns the buffers that a frameSender would pass to gRPC for f. gRPC reads them
// some time after the send, and the simulated network reads them when the frame arrives.
func mustEncodeFrame(f *raftv1.Frame) mem.BufferSlice {
	if encoded := encodeFrame(poisoningPool{}, mustEncodeMessage(f.GetHeader()), f); encoded != nil {
		return encoded
	}

	request := &raftv1.ExchangeRequest{Message: &raftv1.ExchangeRequest_Frame{Frame: f}}
	return mem.BufferSlice{mem.SliceBuffer(mustEncodeMessage(request))}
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

// decode decodes a frame and frees its buffers.
func (d *inprocDecoder) decode(encoded mem.BufferSlice) (*raftv1.Frame, error) {
	d.receiveBuffer = d.receiveBuffer[:0]
	for _, part := range encoded {
		d.receiveBuffer = append(d.receiveBuffer, part.ReadOnlyData()...)
	}
	encoded.Free()
	defer clear(d.receiveBuffer)

	f := d.frames.decode(mem.BufferSlice{mem.SliceBuffer(d.receiveBuffer)}, math.MaxInt)
	if f != nil {
		return f, nil
	}

	var request raftv1.ExchangeRequest
	if err := proto.Unmarshal(d.receiveBuffer, &request); err != nil {
		return nil, fmt.Errorf("transport: cannot decode a frame: %w", err)
	}
	return request.GetFrame(), nil
}
