package grpcapi

import (
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/multiraftd/multiraftd/test/testkit"
)

// stalledService has one streaming RPC, whose handler reads nothing.
type stalledService struct{}

func (stalledService) Close() {}

func (stalledService) Register(r grpc.ServiceRegistrar) {
	r.RegisterService(&grpc.ServiceDesc{ServiceName: "test.Stalled", Streams: []grpc.StreamDesc{{
		StreamName: "Call", ClientStreams: true,
		Handler: func(_ any, stream grpc.ServerStream) error {
			<-stream.Context().Done()
			return nil
		},
	}}}, nil)
}

// A client can send megabytes without any response from the node, but they count toward its memory
// limit.
func TestStreamWindowIsLargeAndCounted(t *testing.T) {
	testkit.WithFakeClockUpTo(t, time.Minute, func(t *testing.T) {
		lis, err := testkit.NetworkOf(t).Listen("127.0.0.1:0")
		must(t, err)
		s := NewServer(lis, ServerConfig{PartialBytesMax: 32 << 20}, stalledService{})
		s.Start()
		defer s.Close()

		var streams []grpc.ClientStream
		for range 5 {
			conn := dialServer(t, lis.Addr().String())
			t.Cleanup(func() { must(t, conn.Close()) })
			stream, err := conn.NewStream(testkit.Context(t), &grpc.StreamDesc{ClientStreams: true},
				"/test.Stalled/Call")
			must(t, err)
			for range 7 {
				must(t, stream.SendMsg(wrapperspb.Bytes(make([]byte, 1<<20))))
			}
			synctest.Wait()
			streams = append(streams, stream)
		}

		for i, stream := range streams {
			if err := stream.SendMsg(wrapperspb.Bytes(nil)); (err != nil) != (i == 0) {
				t.Errorf("SendMsg() on stream %d = %v, want an error only on the oldest stream", i, err)
			}
		}
	})
}
