package grpcapi

import (
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/router/outgoing"
)

// batchesFieldNumber is the protobuf field number of ReadResponse.batches. It is the lowest in the
// message, so the batches are encoded first.
const batchesFieldNumber = 1

// marshalReadResponse produces the same bytes as proto.Marshal, but references large batches
// instead of copying them. The server's gRPC codec accepts the result in place of a message.
func marshalReadResponse(resp *multiraftv1.ReadResponse, batchMemory *outgoing.Memory) (mem.BufferSlice, error) {
	batches := resp.GetBatches()
	if len(batches) == 0 { // every stalled stream holds such a response, which needs no pooled buffer
		batchMemory.Release()
		b, err := proto.Marshal(resp)
		return mem.BufferSlice{mem.SliceBuffer(b)}, err
	}

	m := outgoing.NewMessage(batches)
	for _, b := range batches {
		m.CopiedBytes = protowire.AppendTag(m.CopiedBytes, batchesFieldNumber, protowire.BytesType)
		m.CopiedBytes = protowire.AppendVarint(m.CopiedBytes, uint64(len(b)))
		m.AppendBytes(b)
	}

	resp.Batches = nil
	own, err := proto.MarshalOptions{}.MarshalAppend(m.CopiedBytes, resp)
	resp.Batches = batches
	if err != nil {
		return nil, err
	}

	m.CopiedBytes = own
	if m.HasUncopiedSlices() {
		return m.GRPCBuffers(batchMemory.Release), nil
	}

	batchMemory.Release() // every batch was copied, so the memory is no longer needed
	return m.GRPCBuffers(func() {}), nil
}
