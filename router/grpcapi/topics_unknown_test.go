package grpcapi

import (
	"testing"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/reason"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// After a power loss, a node's metadata can be stale until the next metadata leader updates it.
// Until then the node must not return UNKNOWN_TOPIC, because clients do not retry that error.
func TestStaleMetadataGivesRetriableError(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := newEmptyCluster(t)
		ctx := testkit.Context(t)
		first := c.startNode(1, c.metadataMembers(3), nil)
		ask := map[string]func() error{
			"append": func() error {
				_, err := first.logClient.AppendOnce(ctx, &multiraftv1.AppendOnceRequest{
					Item: newAppendItem(1, 7, 0, encodeBatch(t, recordbatch.None, "v")),
				})
				return err
			},
			"append on a stream": func() error {
				rpc, err := first.logClient.Append(ctx)
				must(t, err)
				must(t, rpc.Send(&multiraftv1.AppendRequest{
					Items: []*multiraftv1.AppendItem{newAppendItem(1, 7, 0, encodeBatch(t, recordbatch.None, "v"))},
				}))
				must(t, rpc.CloseSend())

				got := readAllAppendResults(t, rpc)
				if len(got) != 1 || got[0].GetError() == nil {
					t.Fatalf("Append to an unknown topic = %v, want one error result", got)
				}
				if r := reason.FromName(got[0].GetError().GetReason()); r != reason.Unspecified {
					return rpcErrorf(r, "%s", got[0].GetError().GetMessage())
				}

				t.Fatalf("Append to an unknown topic = %v, want an error with a known reason", got)
				return nil
			},
			"read": func() error {
				rpc, err := first.logClient.Read(ctx, &multiraftv1.ReadRequest{
					TopicId: 7,
					From:    &multiraftv1.ReadRequest_Offset{},
				})
				must(t, err)
				_, err = rpc.Recv()
				return err
			},
			"describe": func() error {
				_, err := first.logClient.Describe(ctx, &multiraftv1.DescribeRequest{
					Topic: &multiraftv1.DescribeRequest_Name{Name: "t"},
				})
				return err
			},
			"transfer": func() error {
				_, err := first.adminClient.TransferLeader(ctx, &multiraftv1.TransferLeaderRequest{Topic: "t"})
				return err
			},
		}
		for what, f := range ask {
			testkit.Step(t, "without a leader "+what, func(t *testing.T) { wantReason(t, f(), reason.NoLeader) })
		}

		c.startNode(2, c.metadataMembers(3), nil)
		testkit.Eventually(t, "node 1 has applied something of a leader", func() bool {
			h, ok := first.core.Table().Replica(raftcore.MetadataGroup)
			if !ok {
				return false
			}
			st := h.Status.Load()
			return st != nil && st.Leader != 0 && st.AppliedTerm == st.Term
		})

		for what, f := range ask {
			testkit.Step(t, "with one "+what, func(t *testing.T) { wantReason(t, f(), reason.UnknownTopic) })
		}
	})
}
