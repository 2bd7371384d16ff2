package recovery

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/transaction"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// diskWithTransactionInTail returns a store whose partition has a transaction at offset 8, in log
// entries that are neither applied nor committed.
func diskWithTransactionInTail(t *testing.T, hasMarker bool) *testDisk {
	command := func(result coordinatorv1.TransactionResult) []byte {
		c, err := partition.EncodeTransactionCommand(&coordinatorv1.ParticipantCommand{
			Id:       "tail",
			Producer: &coordinatorv1.ProducerIdentity{Id: 1},
			Number:   &coordinatorv1.TransactionNumber{Sequence: 1},
			Result:   result,
		})
		testkit.Must(t, err)
		return c.AppendTo(nil)
	}

	batch, err := recordbatch.Encode(nil, recordbatch.Producer{ID: 1}, make([]recordbatch.Record, 2))
	testkit.Must(t, err)
	recordbatch.SetTransactional(batch, true)

	entry := raftcore.Entry{Version: raftcore.Version9, Payloads: [][]byte{command(transaction.NotEnded), batch}}
	if hasMarker {
		entry.Payloads = append(entry.Payloads, command(transaction.Committed))
	}

	d := newPopulatedDisk(t)
	log, err := store.OpenLog(d.kv, topicGroup, 0)
	testkit.Must(t, err)

	tail := &raftpb.Entry{Index: new(uint64(4)), Term: new(uint64(3)), Data: entry.AppendTo(nil)}
	d.commitBatch(func(b *store.Batch) { log.Append(b, &raftpb.Message{Entries: []*raftpb.Entry{tail}}) })
	return d
}

func TestAbortsIncludeUnappliedTail(t *testing.T) {
	got := mustBuildPlan(t, nil, diskWithTransactionInTail(t, false).buildReport()).AbortedTransactions
	if len(got) != 1 || got[0].TransactionalID != "tail" || *got[0].Partitions[0].FirstOffset != 8 {
		t.Errorf("aborts without a marker = %+v, want the transaction at offset 8", got)
	}

	got = mustBuildPlan(t, nil, diskWithTransactionInTail(t, true).buildReport()).AbortedTransactions
	if len(got) != 0 {
		t.Errorf("aborts with a commit marker = %+v, want none", got)
	}
}

// A partition keeps its quorum, and its coordinator is lost. The replicas that lack the marker
// cause an abort only if they can elect a leader.
func TestAbortsConsiderEveryPossibleLeader(t *testing.T) {
	for staleNodes, want := range []int{0, 0, 1} {
		var reports []*Report
		for i := range 3 {
			r := newReport(raftcore.NodeID(i+1), newReplica(1, 4, 9, 0, 0), newReplica(topicGroup, 4, 9, 5, 5))
			r.Transactions = newTransactionReport()
			if i < staleNodes {
				r.Replicas[1].LastIndex--
				r.Transactions.Open[topicGroup] = []OpenTransaction{{FirstOffset: new(int64(2))}}
			}
			reports = append(reports, r)
		}

		got := mustBuildPlan(t, nil, reports...).AbortedTransactions
		if len(got) != want || want == 1 && len(got[0].Partitions) != 1 {
			t.Errorf("aborts with %d stale replicas = %+v, want %d, with one partition", staleNodes, got, want)
		}
	}
}

// A coordinator that still has a commit to send completes the transaction after the recovery.
func TestAbortsOmitUndeliveredCommit(t *testing.T) {
	for unconfirmed, want := range map[raftcore.GroupID]int{topicGroup: 0, topicGroup + 1: 1} { // any order
		report := diskWithTransactionInTail(t, false).buildReport()
		key := report.Transactions.Open[topicGroup][0].TransactionKey
		report.Transactions.Coordinated[coordinatorGroup] = []CoordinatedTransaction{
			{key, transaction.Committed, []uint64{uint64(unconfirmed)}},
		}

		if got := mustBuildPlan(t, nil, report).AbortedTransactions; len(got) != want {
			t.Errorf("aborts with a commit to send to Raft group %d = %+v, want %d", unconfirmed, got, want)
		}
	}
}
