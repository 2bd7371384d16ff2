package transport

import (
	"context"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestSnapshotRateLimitIgnoresRejectedChunks(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		to := newUnstartedNode(t, Config{SnapshotBytesPerSecond: 1 << 10})
		to.rpc = &fakeRPC{onChunk: func(*raftv1.InstallSnapshotRequest) (*raftv1.InstallSnapshotResponse, error) {
			return nil, status.Error(codes.InvalidArgument, "planted")
		}}
		to.start(t, testIdentity(2, 1, "b"))

		// If a rejected chunk counted toward the rate limit, the next chunk would wait for 17 minutes
		// and exceed this timeout.
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		defer cancel()

		unknownPeer := testIdentity(7, 1, "z")
		for range 3 {
			stream, err := newRaftGRPCClient(t, to).InstallSnapshot(ctx)
			if err != nil {
				t.Fatal(err)
			}

			if err := stream.Send(&raftv1.InstallSnapshotRequest{
				Header: unknownPeer.header(),
				Data:   make([]byte, 1<<20),
			}); err != nil {
				t.Fatal(err)
			}

			wantCode(t, stream.RecvMsg(&raftv1.InstallSnapshotResponse{}), codes.InvalidArgument)
		}
	})
}

func TestNewSnapshotReplacesThrottledOne(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		to := newUnstartedNode(t, Config{SnapshotBytesPerSecond: 1})
		to.start(t, testIdentity(2, 1, "b"))
		to.snapshotReceiveLimiter.Reserve(1 << 20) // uses up the rate limit for days
		client := newRaftGRPCClient(t, to)
		unknownPeer := testIdentity(7, 1, "z")
		key := snapshotKey{node: 7}
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		defer cancel()

		var earlier grpc.ClientStreamingClient[raftv1.InstallSnapshotRequest, raftv1.InstallSnapshotResponse]
		for range 3 {
			to.Transport.mu.Lock()
			before := to.incomingSnapshots[key]
			to.Transport.mu.Unlock()

			stream, err := client.InstallSnapshot(ctx)
			if err != nil {
				t.Fatal(err)
			}
			if err := stream.Send(&raftv1.InstallSnapshotRequest{Header: unknownPeer.header()}); err != nil {
				t.Fatal(err)
			}

			testkit.Eventually(t, "the incoming snapshot is replaced or removed", func() bool {
				to.Transport.mu.Lock()
				defer to.Transport.mu.Unlock()
				return to.incomingSnapshots[key] != before
			})

			if earlier != nil {
				wantCode(t, earlier.RecvMsg(&raftv1.InstallSnapshotResponse{}), codes.Aborted)
			}
			earlier = stream
		}
	})
}
