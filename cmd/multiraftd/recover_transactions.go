package main

import (
	"fmt"

	"github.com/multiraftd/multiraftd/internal/usertext"
	"github.com/multiraftd/multiraftd/raftcore/recovery"
)

func (r *disasterRecovery) printAbortedTransactions() {
	plan := r.recoveryPlan
	for _, t := range plan.AbortedTransactions {
		r.printAbortedTransaction(t)
	}

	if len(plan.AbortedTransactions) > 0 {
		fmt.Fprint(r.out,
			`read_committed consumers will not receive the aborted records, even in a partition that kept its quorum.
"mrctl consume --uncommitted" returns them until retention or compaction removes them.
Save this list, because the cluster does not keep it. Restart the transactional producers after the recovery.

`)
	}
}

func (r *disasterRecovery) printAbortedTransaction(t recovery.AbortedTransaction) {
	history := "It was never committed."
	if t.MayHaveCommitted {
		history = "It may have been committed and read before the loss."
	}

	fmt.Fprintf(r.out, "Transaction %d of %q will be aborted. %s\n", t.Sequence, t.TransactionalID, history)

	for _, p := range t.Partitions {
		name := p.String()
		if p.FirstOffset == nil {
			fmt.Fprintf(r.out, "  %s: no records to abort (not written, lost, or already committed or aborted)\n", name)
			continue
		}
		fmt.Fprintf(r.out, "  %s: its records from offset %d on are aborted\n", name, *p.FirstOffset)
	}

	for _, o := range t.DiscardedOffsets {
		fmt.Fprintf(r.out, "  consumer group %s: pending offset %d in topic %s partition %d is discarded\n",
			usertext.Printable(o.ConsumerGroup), o.Offset, o.TopicName, o.PartitionIndex)
	}
	fmt.Fprintln(r.out)
}
