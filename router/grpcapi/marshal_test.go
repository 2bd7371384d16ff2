package grpcapi

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"google.golang.org/protobuf/proto"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

func TestMarshalReadResponseMatchesProto(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 2))
	for range 300 {
		resp := &multiraftv1.ReadResponse{
			NextOffset:    rnd.Int64N(3),
			HighWatermark: rnd.Int64N(1000),
			LogStart:      rnd.Int64N(3),
			EndOffset:     rnd.Int64N(3) - 1,
		}

		for range rnd.IntN(5) {
			resp.Batches = append(resp.Batches, bytes.Repeat([]byte{byte(rnd.Int())}, rnd.IntN(10_000)))
		}

		if rnd.IntN(2) == 0 { // an unknown field, as in a response relayed from a newer build
			resp.ProtoReflect().SetUnknown([]byte{0x78, 1})
		}

		want, err := proto.Marshal(resp)
		must(t, err)
		before := len(resp.GetBatches())
		got, err := marshalReadResponse(resp, nil)
		must(t, err)

		if !bytes.Equal(got.Materialize(), want) || len(resp.GetBatches()) != before {
			t.Fatalf(
				"marshalReadResponse() = %d bytes, want the same %d bytes as proto.Marshal and an "+
					"unmodified response", got.Len(), len(want))
		}
		got.Free()
	}
}
