package api

import (
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/router/outgoing"
)

// batchesField is the field number of ReadResponse.batches. It is the lowest in the message, so the
// batches are encoded first.
const batchesField = 1

// marshalReadResponse produces the same bytes as proto.Marshal, but references large batches
// instead of copying them. The server's gRPC codec accepts the result in place of a message.
func marshalReadResponse(resp *multiraftv1.ReadResponse, lent *outgoing.Memory) (mem.BufferSlice, error) {
	batches := resp.GetBatches()
	m := outgoing.NewMessage(batches)
	for _, b := range batches {
		m.Own = protowire.AppendTag(m.Own, batchesField, protowire.BytesType)
		m.Own = protowire.AppendVarint(m.Own, uint64(len(b)))
		m.Add(b)
	}
	resp.Batches = nil
	own, err := proto.MarshalOptions{}.MarshalAppend(m.Own, resp)
	resp.Batches = batches
	if err != nil {
		return nil, err
	}
	m.Own = own
	if m.Refers() {
		return m.Slice(lent.Release), nil
	}
	lent.Release() // every batch was copied, so the memory is no longer needed
	return m.Slice(func() {}), nil
}
