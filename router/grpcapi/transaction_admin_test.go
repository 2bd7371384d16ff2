package grpcapi

import (
	"testing"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/transaction"
	"github.com/multiraftd/multiraftd/router/reason"
	"github.com/multiraftd/multiraftd/test/testkit"
)

const (
	listTransactionsRPC    = "TransactionAdminService.ListTransactions"
	describeTransactionRPC = "TransactionAdminService.DescribeTransaction"
	abortTransactionRPC    = "TransactionAdminService.AbortTransaction"
)

func (r *rpcErrorFixture) transactionAdminCalls(id string) map[string]func() error {
	c := multiraftv1.NewTransactionAdminServiceClient(r.clientConn)
	end := func(_ any, err error) error { return err }
	return map[string]func() error{
		listTransactionsRPC: func() error {
			return end(c.ListTransactions(r.ctx, &multiraftv1.ListTransactionsRequest{Prefix: id}))
		},
		describeTransactionRPC: func() error {
			return end(c.DescribeTransaction(r.ctx, &multiraftv1.DescribeTransactionRequest{TransactionalId: id}))
		},
		abortTransactionRPC: func() error {
			return end(c.AbortTransaction(r.ctx, &multiraftv1.AbortTransactionRequest{TransactionalId: id}))
		},
	}
}

// addTransactionAdminCases adds the error cases for TransactionAdminService. Call it after adding
// the cases that raise the cluster version to 8.
func (r *rpcErrorFixture) addTransactionAdminCases() {
	r.addCase(abortTransactionRPC, reason.InvalidTransactionState, func() error {
		r.initTransactionalID("idle")
		return r.transactionAdminCalls("idle")[abortTransactionRPC]()
	})

	for rpc, call := range r.transactionAdminCalls("none") {
		r.addReplicaErrorCases(rpc, call)
		r.addCase(rpc, reason.InvalidArgument,
			r.transactionAdminCalls(string(make([]byte, transaction.IDBytesMax+1)))[rpc])
		if rpc != listTransactionsRPC {
			r.addCase(rpc, reason.UnknownTransactionalID, call)
		}
	}
}

func (n *testNode) initTransactionalID(id string) transaction.Producer {
	p, err := n.services.broker.LocalTransactions.Init(n.t.Context(), transaction.InitRequest{
		ID:            id,
		TimeoutMillis: transaction.TimeoutMillisMax,
		Producer:      transaction.NoProducer,
	})
	must(n.t, err)
	return p
}

// ACLs on transactional IDs determine which transactions a caller can list and describe.
func TestTransactionalIDACLs(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		g := newAuthFixture(t)
		rules := []*multiraftv1.AccessRule{parseACL("write transactional-id:own", false)}
		g.changeACLs(rules, nil)
		_, err := g.accessClient.ChangeRules(g.contextAs("root"), &multiraftv1.ChangeRulesRequest{
			Add: []*multiraftv1.AccessRule{parseACL("read transactional-id:own", false)},
		})
		wantReason(t, err, reason.InvalidArgument)

		g.initTransactionalID("other")
		topic, _ := g.core.Table().Meta.Topic(g.topicID)
		must(t, g.services.broker.LocalTransactions.Add(g.ctx, transaction.AddRequest{
			ID:           "own",
			Producer:     g.initTransactionalID("own"),
			Participants: []raftcore.GroupID{raftcore.GroupID(topic.GetPartitions()[0].GetGroupId())},
		}))

		c := multiraftv1.NewTransactionAdminServiceClient(g.clientConn)
		// order does not matter
		for user, want := range map[string]struct{ ids, topics int }{"root": {2, 1}, "ada": {1, 0}} {
			listed, err := c.ListTransactions(g.contextAs(user),
				&multiraftv1.ListTransactionsRequest{IncludeIdle: true})
			must(t, err)
			described, err := c.DescribeTransaction(g.contextAs(user),
				&multiraftv1.DescribeTransactionRequest{TransactionalId: "own"})
			must(t, err)

			if len(listed.GetTransactions()) != want.ids || listed.GetTransactions()[0].GetTransactionalId() != "own" ||
				len(described.GetTopics()) != want.topics {
				t.Errorf("user %s: ListTransactions() = %v and DescribeTransaction() = %v, "+
					"want %d IDs with \"own\" first, and %d topics", user, listed, described, want.ids, want.topics)
			}
		}
	})
}
