package grpcapi

import (
	"context"
	"testing"
	"time"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/reason"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// setDefaultQuota sets the quota for users without their own, and waits until this node has applied
// it.
func (n *testNode) setDefaultQuota(ctx context.Context, q *multiraftv1.UserQuota) {
	n.t.Helper()
	before := n.core.Table().Meta.Access().Revision()
	_, err := multiraftv1.NewAccessServiceClient(n.clientConn).AlterUser(ctx, &multiraftv1.AlterUserRequest{Quota: q})
	must(n.t, err)
	testkit.Eventually(n.t, "the quota is known", func() bool {
		return n.core.Table().Meta.Access().Revision() > before
	})
}

// addQuotaCases adds the error cases for quotas. Call it after addUserAndACLCases, which raises the
// cluster version to one that supports users.
func (r *rpcErrorFixture) addQuotaCases() {
	nobody := access.ContextWithCaller(r.ctx, access.Caller{})
	over := func(use access.Use, call func() error) func() error {
		return func() error {
			r.setDefaultQuota(r.ctx, &multiraftv1.UserQuota{AppendBytes: 1, ReadBytes: 1})
			defer r.setDefaultQuota(r.ctx, &multiraftv1.UserQuota{})
			r.direct().Quotas().Count(nobody, use, 3600)
			return call()
		}
	}

	r.addCase("LogService.AppendOnce", reason.QuotaExceeded, over(access.Appends, func() error {
		return r.appendViaBothRPCs(newAppendItem(0, r.topicID, 0, encodeBatch(r.t, recordbatch.None, "v")))
	}))
	r.addCase("LogService.Read", reason.QuotaExceeded, over(access.Reads, func() error {
		rpc, err := r.logClient.Read(r.ctx, readRequestFromStart(r.topicID, 0))
		if err == nil {
			_, _, err = readAllRecords(r.t, rpc)
		}
		return err
	}))
}

func TestQuotaChargedOnServingNode(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := newCluster(t, 2)
		ctx := testkit.Context(t)
		topic := c.nodes[1].createTopic(ctx, "t", 1, 1)
		owed := func(n *testNode, use access.Use) time.Duration {
			return n.direct().Quotas().Owed(access.ContextWithCaller(ctx, access.Caller{User: "ada"}), use)
		}
		at, other := c.nodes[1], c.nodes[2]
		if firstPartitionReplica(at) == nil {
			at, other = other, at
		}

		(&authFixture{
			testNode:     at,
			ctx:          ctx,
			accessClient: multiraftv1.NewAccessServiceClient(at.clientConn),
		}).createUser(ctx, "ada")

		at.setDefaultQuota(ctx, &multiraftv1.UserQuota{AppendBytes: 1, ReadBytes: 1})
		testkit.Eventually(t, "the other node knows the quota", func() bool {
			return other.core.Table().Meta.Access().QuotaOf("ada") != nil
		})

		ada := (&authFixture{ctx: ctx}).contextAs("ada")
		_, err := other.logClient.AppendOnce(ada, &multiraftv1.AppendOnceRequest{
			Item: newAppendItem(0, topic, 0, encodeBatch(t, recordbatch.None, "v")),
		})
		must(t, err)

		rpc, err := other.logClient.Read(ada, readRequestFromStart(topic, 0))
		must(t, err)
		_, _, err = readAllRecords(t, rpc)
		must(t, err)

		for _, use := range []access.Use{access.Appends, access.Reads} {
			if here, there := owed(at, use), owed(other, use); here == 0 || there != 0 {
				t.Errorf("quota Owed(%s) = %v on the serving node and %v on the forwarding node, want nonzero and 0",
					use, here, there)
			}
		}
	})
}
