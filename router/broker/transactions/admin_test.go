package transactions

import (
	"fmt"
	"testing"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

func TestTransactionListLimitKeepsOldest(t *testing.T) {
	resp := &multiraftv1.ListTransactionsResponse{Omitted: 5}
	for i := range listedTransactionsMax {
		resp.Transactions = append(resp.Transactions, &multiraftv1.TransactionSummary{
			TransactionalId: fmt.Sprint("idle", i),
		})
	}

	resp.Transactions = append(resp.Transactions,
		&multiraftv1.TransactionSummary{TransactionalId: "new", StartMs: new(int64(9))},
		&multiraftv1.TransactionSummary{TransactionalId: "old", StartMs: new(int64(3))})
	sortAndLimitTransactions(resp)

	all := resp.GetTransactions()
	if len(all) != listedTransactionsMax || resp.GetOmitted() != 7 || all[0].GetTransactionalId() != "old" ||
		all[1].GetTransactionalId() != "new" {
		t.Errorf("sortAndLimitTransactions() kept %d and omitted %d, starting with %v, want %d and 7, "+
			"starting with old, new", len(all), resp.GetOmitted(), all[:2], listedTransactionsMax)
	}
}
