package client

import (
	"context"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestAppendOnceFindsTopicThatOtherNodesLack(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		cluster, direct := startCluster(t, 3)
		cluster.CreateTopic("t", 1)
		deleted, err := direct.Describe(testContext(t), "t", false)
		testkit.Must(t, err)
		cluster.DeleteTopic("t")
		cluster.CreateTopic("t", 1)

		// Only the leader of the deleted topic knows the new one.
		leaderAddr := cluster.Addrs()[deleted.GetPartitions()[0].GetLeader()-1]
		lag := func(ctx context.Context, method string, req, resp any, conn *grpc.ClientConn, next grpc.UnaryInvoker,
			options ...grpc.CallOption,
		) error {
			isDescribe := method == multiraftv1.LogService_Describe_FullMethodName
			if !isDescribe || strings.HasSuffix(conn.Target(), leaderAddr) {
				return next(ctx, method, req, resp, conn, options...)
			}
			proto.Merge(resp.(proto.Message), deleted)
			return nil
		}

		c, err := Open(onTestNetwork(t, Config{
			Addrs: cluster.Addrs(), DialOptions: []grpc.DialOption{grpc.WithChainUnaryInterceptor(lag)},
		}))
		testkit.Must(t, err)
		defer func() { testkit.Must(t, c.Close()) }()

		// The lookups start at each node in turn.
		for offset := range int64(6) {
			c.unaryAppender.evictCachedTopic("t")
			if r, err := c.AppendOnce(testContext(t), "t", 0, Record{}); err != nil || r.Offset != offset {
				t.Fatalf("AppendOnce() = %+v, %v, want offset %d", r, err, offset)
			}
		}
	})
}
