package broker

import (
	"fmt"
	"testing"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

func TestTransactionListLimitKeepsOldest(t *testing.T) {
	resp := &multiraftv1.ListTransactionsResponse{Omitted: 5}
	for i := range listedTransactionsMax {
		resp.Transactions = append(resp.Transactions, &multiraftv1.TransactionSummary{TransactionalId: fmt.Sprint("idle", i)})
	}
	resp.Transactions = append(resp.Transactions, &multiraftv1.TransactionSummary{TransactionalId: "new", StartMs: new(int64(9))}, &multiraftv1.TransactionSummary{TransactionalId: "old", StartMs: new(int64(3))})
	sortAndLimitTransactions(resp)
	if all := resp.GetTransactions(); len(all) != listedTransactionsMax || resp.GetOmitted() != 7 || all[0].GetTransactionalId() != "old" || all[1].GetTransactionalId() != "new" {
		t.Errorf("got %d entries and %d omitted, starting with %v", len(all), resp.GetOmitted(), all[:2])
	}
}
