package upgrade

import (
	"errors"
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/multiraftd/multiraftd/test/testkit"
)

// Transactions are refused until the upgrade is finalized, so that it can still be rolled back.
func TestTransactionsRequireFinalize(t *testing.T) {
	r := newUpgradeCluster(t, release{clusterVersion: 7})
	r.runMrctl("", "topic", "create", "t", "--partitions", "1", "--replicas", "3")
	r.rollingRestart("", 1, 2, 3, 4, 5)
	newClient := func(opts ...kgo.Opt) *kgo.Client {
		cl, err := kgo.NewClient(append(opts, kgo.SeedBrokers(r.kafkaAddrs[1]))...)
		r.must(err)
		t.Cleanup(cl.Close)
		return cl
	}

	if _, _, err := newClient(kgo.TransactionalID("early")).ProducerID(r.ctx); !errors.Is(err, kerr.InvalidRequest) {
		t.Errorf("ProducerID with a transactional ID before finalizing = %v, want INVALID_REQUEST", err)
	}

	r.rollingRestart(r.oldBinary, 1)
	r.rollingRestart("", 1)

	r.runMrctl("", "cluster", "finalize")
	// Each node learns of the new cluster version at a different time, so wait for the transaction
	// coordinators to accept transactions. The transactional ID selects the coordinator, so try
	// many IDs.
	for i := range 32 {
		testkit.Eventually(t, "the coordinator accepts transactional IDs", func() bool {
			_, _, err := newClient(kgo.TransactionalID(fmt.Sprint("id", i))).ProducerID(r.ctx)
			return err == nil
		})
	}

	producer := newClient(kgo.TransactionalID("id0"))
	for _, commit := range []kgo.TransactionEndTry{kgo.TryAbort, kgo.TryCommit} {
		r.must(producer.BeginTransaction())
		r.must(producer.ProduceSync(r.ctx, &kgo.Record{Topic: "t", Value: fmt.Append(nil, "commit=", commit)}).
			FirstErr())
		r.must(producer.EndTransaction(r.ctx, commit))
	}

	fetches := newClient(kgo.ConsumeTopics("t"), kgo.FetchIsolationLevel(kgo.ReadCommitted())).PollFetches(r.ctx)
	r.must(fetches.Err())
	if records := fetches.Records(); len(records) != 1 || string(records[0].Value) != "commit=true" {
		t.Errorf("read %d records, want only the committed one", len(records))
	}
	r.verifyTopicsAndMetadata()
}
