package health

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/internal/healthkind"
	"github.com/multiraftd/multiraftd/internal/usertext"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// longTransactionAge is how long a transaction must be open to get a note in the health report. It
// is the default transaction timeout of Kafka's producers.
const longTransactionAge = time.Minute

// longTransactionNotes returns a note for each transactional ID whose transaction has been open for
// at least longTransactionAge, oldest first. Such a transaction holds back a partition's last
// stable offset. It does not make the cluster unhealthy, because an application may use long
// transactions on purpose.
func longTransactionNotes(groups []raftGroupState, nowMillis int64) []*multiraftv1.HealthReason {
	age := func(g *raftGroupState) time.Duration {
		return (time.Duration(nowMillis-g.oldestTransaction.GetStartMs()) * time.Millisecond).Truncate(time.Second)
	}
	var blocked []*raftGroupState

	partitionCounts := map[string]int{}
	for i := range groups {
		if g := &groups[i]; g.oldestTransaction != nil && age(g) >= longTransactionAge {
			blocked = append(blocked, g)
			partitionCounts[g.oldestTransaction.GetTransactionalId()]++
		}
	}

	slices.SortStableFunc(blocked, func(a, b *raftGroupState) int { return cmp.Compare(age(b), age(a)) })
	var notes FindingList
	for _, g := range blocked {
		t := g.oldestTransaction
		id := t.GetTransactionalId()
		count, isFirst := partitionCounts[id]
		if !isFirst {
			continue
		}

		delete(partitionCounts, id)
		notes.Add(OfKind(healthkind.TransactionOpenTooLong),
			fmt.Sprintf("the transaction of %q has been open for %v and holds back consumers", id, age(g)),
			fmt.Sprintf("read_committed consumers of topic %s, partition %d, cannot read past offset %d until the "+
				"transaction ends. Partitions held back: %d. The transaction's timeout is %v",
				g.topic, g.partition, t.GetLastStableOffset(), count, time.Duration(t.GetTimeoutMs())*time.Millisecond),
			"check the producer. If it will not commit, restart it, wait for the timeout, "+
				"or discard the transaction's records: "+usertext.Command("mrctl txn abort %s", id))
	}

	return notes.findingsWithOverflowSummary()
}
