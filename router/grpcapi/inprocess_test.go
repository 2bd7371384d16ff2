package grpcapi

import (
	"context"
	"errors"
	"slices"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestInProcessCallsAreAuthorized(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		g := newAuthFixture(t)
		conn := g.services.Inside()
		log := multiraftv1.NewLogServiceClient(conn)
		admin := multiraftv1.NewAdminServiceClient(conn)
		ctx, cancel := context.WithCancel(g.ctx)
		defer cancel()

		_, err := log.AppendOnce(access.ContextWithCaller(ctx, access.Caller{User: "root"}),
			&multiraftv1.AppendOnceRequest{
				Item: newAppendItem(1, g.topicID, 0, encodeBatch(t, recordbatch.Producer{}, "a")),
			})
		must(t, err)

		// The users are independent, so the iteration order does not matter.
		for user, want := range map[string]codes.Code{"root": codes.OK, "ada": codes.NotFound} {
			as := access.ContextWithCaller(ctx, access.Caller{User: user, Host: "127.0.0.1"})
			testkit.Eventually(t, "the record can be read", func() bool {
				rpc, err := log.Read(as, readRequestFromOffset(g.topicID, 0))
				must(t, err)
				got, _, err := readAllRecords(t, rpc)
				if status.Code(err) != want {
					t.Fatalf("in-process Read() as user %s = %v, want code %v", user, err, want)
				}
				return want != codes.OK || slices.Equal(got, []string{"0:a"})
			})

			_, err := admin.DeleteTopic(as, &multiraftv1.DeleteTopicRequest{
				Topic: &multiraftv1.DeleteTopicRequest_Name{Name: "none"},
			})
			if err == nil {
				t.Errorf("DeleteTopic(missing topic) as user %s succeeded, want an error", user)
			}
		}

		if _, err := admin.ListTopics(ctx, &multiraftv1.ListTopicsRequest{}); status.Code(err) != codes.Internal {
			t.Errorf("in-process ListTopics() without a caller = %v, want Internal", err)
		}
	})
}

func TestInProcessStreamEndsOnCancel(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		n := newSingleNode(t)
		topic := n.createTopic(testkit.Context(t), "t", 1, 1)
		ctx, cancel := context.WithCancel(access.ContextWithCaller(testkit.Context(t), access.Caller{}))
		req := readRequestFromOffset(topic, 0)
		req.Follow = true

		rpc, err := multiraftv1.NewLogServiceClient(n.services.Inside()).Read(ctx, req)
		must(t, err)
		_, err = rpc.Recv()
		must(t, err)
		cancel()
		if _, err := rpc.Recv(); !errors.Is(err, context.Canceled) && status.Code(err) != codes.Canceled {
			t.Errorf("Recv() after cancel = %v, want Canceled", err)
		}
	})
}
