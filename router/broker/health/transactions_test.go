package health

import (
	"strings"
	"testing"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

func TestHealthReportsLongTransactions(t *testing.T) {
	const now = 1_000_000
	partition := func(number int, id string, ageMillis int64) raftGroupState {
		return mergeReplicaStatuses(raftGroupState{topic: "t", partition: number}, []*multiraftv1.ReplicaStatus{{
			Role: multiraftv1.ReplicaRole_REPLICA_ROLE_LEADER,
			OldestTransaction: &multiraftv1.OldestTransaction{
				TransactionalId:  id,
				LastStableOffset: 7,
				StartMs:          now - ageMillis,
				TimeoutMs:        900_000,
			},
		}})
	}

	notes := longTransactionNotes([]raftGroupState{
		{},
		partition(0, "young", 59_000),
		partition(1, "b", 60_000),
		partition(2, "a b", 70_000),
		partition(3, "a b", 120_000),
	}, now)
	if len(notes) != 2 || !strings.Contains(notes[0].GetWhat(), `"a b" has been open for 2m0s`) ||
		!strings.HasSuffix(notes[0].GetTry(), "mrctl txn abort 'a b'") ||
		!strings.Contains(notes[0].GetWhy(),
			"partition 3, cannot read past offset 7 until the transaction ends. Partitions held back: 2.") {
		t.Errorf("longTransactionNotes() = %v, want 2 notes, the first for \"a b\" (open 2m0s, "+
			"blocking 2 partitions) with an abort command", notes)
	}
}
