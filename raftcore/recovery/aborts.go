package recovery

import (
	"cmp"
	"maps"
	"slices"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/transaction"
)

// AbortedTransaction is a transaction that the recovered cluster aborts.
type AbortedTransaction struct {
	TransactionKey
	// MayHaveCommitted is false only if a coordinator that kept its quorum has the transaction
	// open. Otherwise the producer may have received an acknowledgment of its commit.
	MayHaveCommitted bool
	Partitions       []AbortedPartition // sorted by Raft group ID
	DiscardedOffsets []DiscardedOffset
}

// AbortedPartition is a partition of an aborted transaction.
type AbortedPartition struct {
	Partition
	// FirstOffset is the offset of the first aborted record. It is nil if there are no records to
	// abort: none were written, they are lost, or the transaction has already ended here.
	FirstOffset *int64
}

// DiscardedOffset is a consumer offset of an aborted transaction.
type DiscardedOffset struct {
	PendingOffset
	TopicName string
}

// IntactEndOffset returns the offset below which a read_committed consumer receives every record
// that it could have received before the loss.
func (g *GroupRecovery) IntactEndOffset() raftcore.Offset {
	if g.firstAbortedOffset == nil {
		return g.SurvivingEndOffset
	}
	return min(g.SurvivingEndOffset, raftcore.Offset(*g.firstAbortedOffset))
}

// abortPredictor predicts which transactions the recovered cluster aborts. It mirrors two rules of
// package transaction: CoordinatorState.ApplyRecovery, and a participant's abort of a transaction
// for which the coordinator does not list that participant.
//
// In a Raft group that is not recovered, the next election decides which uncommitted entries
// survive. The prediction includes a transaction if any possible leader would cause its abort.
type abortPredictor struct {
	planner    *recoveryPlanner
	topicNames map[uint64]string
	// unaffected holds the participants that will receive their transaction's own result.
	unaffected map[participation]bool
	// abortsByGroup holds, for each participant, the transactions that their coordinators abort.
	abortsByGroup map[raftcore.GroupID][]TransactionKey
	aborted       map[TransactionKey]*AbortedTransaction
}

type participation struct {
	TransactionKey
	group raftcore.GroupID
}

// predictAborts fills in Plan.AbortedTransactions. It must run after all partitions and
// coordinators have been planned, and before GroupRecoveries is sorted.
func (d *recoveryPlanner) predictAborts(newestMetadata *Report) {
	if len(d.plan.GroupRecoveries) == 0 {
		return
	}

	partitions := slices.Concat(newestMetadata.Metadata.Partitions, newestMetadata.Transactions.DeletedPartitions)
	for i := len(newestMetadata.Metadata.Partitions); i < len(partitions); i++ {
		partitions[i].IsDeleted = true
	}
	slices.SortFunc(partitions, func(a, b Partition) int { return cmp.Compare(a.Group, b.Group) })

	a := &abortPredictor{
		planner:       d,
		topicNames:    map[uint64]string{},
		unaffected:    map[participation]bool{},
		abortsByGroup: map[raftcore.GroupID][]TransactionKey{},
		aborted:       map[TransactionKey]*AbortedTransaction{},
	}

	for _, p := range partitions {
		a.topicNames[p.TopicID] = p.TopicName
		if p.TopicID == 0 {
			a.addCoordinator(p.Group)
		}
	}

	for _, p := range partitions {
		a.addParticipant(p)
	}

	for _, key := range slices.SortedFunc(maps.Keys(a.aborted), compareTransactionKeys) {
		d.plan.AbortedTransactions = append(d.plan.AbortedTransactions, *a.aborted[key])
	}
}

func compareTransactionKeys(a, b TransactionKey) int {
	return cmp.Or(
		cmp.Compare(a.TransactionalID, b.TransactionalID),
		cmp.Compare(a.Term, b.Term),
		cmp.Compare(a.Sequence, b.Sequence),
	)
}

// possibleLeaders returns the transaction reports of the nodes whose log Raft group g can continue
// from after the recovery.
func (d *recoveryPlanner) possibleLeaders(g raftcore.GroupID) (reports []*TransactionReport) {
	newest := d.mostUpToDateReplica(g)
	_, isRecovered := d.recoveryIndexByGroup[g]

	for _, r := range d.replicasByGroup[g] {
		if r.node == newest.node || !isRecovered && d.canWinElection(r.Replica) {
			reports = append(reports, d.reportOf(r.node).Transactions)
		}
	}
	return reports
}

// canWinElection reports whether the survivors whose logs are not newer than the candidate's form
// a majority of one of its voter sets.
func (d *recoveryPlanner) canWinElection(candidate *Replica) bool {
	return slices.ContainsFunc(candidate.VoterSets, func(voters []raftcore.ReplicaID) bool {
		votes := 0
		for _, r := range d.replicasByGroup[candidate.Group] {
			if slices.Contains(voters, r.ReplicaID) && !r.hasNewerLogThan(candidate) {
				votes++
			}
		}
		return votes > len(voters)/2
	})
}

func (a *abortPredictor) addCoordinator(g raftcore.GroupID) {
	leaders := a.planner.possibleLeaders(g)
	leaderCounts := map[participation]int{}

	for _, leader := range leaders {
		for _, t := range leader.Coordinated[g] {
			isAborted := a.coordinatorAborts(g, t)
			if isAborted {
				a.markAborted(t.TransactionKey).MayHaveCommitted = a.planner.mayHaveLostEntries(g)
			}

			for _, participant := range t.Participants {
				p := participation{t.TransactionKey, raftcore.GroupID(participant)}
				if isAborted {
					a.abortsByGroup[p.group] = append(a.abortsByGroup[p.group], t.TransactionKey)
					continue
				}

				leaderCounts[p]++
				a.unaffected[p] = leaderCounts[p] == len(leaders)
			}
		}
	}
}

// coordinatorAborts reports whether coordinator g aborts t because of the recovery.
func (a *abortPredictor) coordinatorAborts(g raftcore.GroupID, t CoordinatedTransaction) bool {
	if a.planner.mayHaveLostEntries(g) {
		// An abort that is already in the log counts too. A deposed leader may have proposed it
		// while the lost majority committed the transaction.
		return t.Result != transaction.Committed
	}

	return t.Result == transaction.NotEnded && slices.ContainsFunc(t.Participants, func(p uint64) bool {
		return a.planner.mayHaveLostEntries(raftcore.GroupID(p))
	})
}

func (a *abortPredictor) addParticipant(p Partition) {
	for _, key := range a.abortsByGroup[p.Group] {
		a.addAbort(p, OpenTransaction{TransactionKey: key})
	}

	for _, leader := range a.planner.possibleLeaders(p.Group) {
		for _, t := range leader.Open[p.Group] {
			if !a.unaffected[participation{t.TransactionKey, p.Group}] {
				a.addAbort(p, t)
			}
		}
	}
}

// addAbort records that participant p aborts a transaction. Consecutive calls for one participant
// are merged.
func (a *abortPredictor) addAbort(p Partition, open OpenTransaction) {
	t := a.markAborted(open.TransactionKey)

	for _, pending := range open.PendingOffsets {
		name, topicExists := a.topicNames[pending.TopicID]
		if o := (DiscardedOffset{pending, name}); topicExists && !slices.Contains(t.DiscardedOffsets, o) {
			t.DiscardedOffsets = append(t.DiscardedOffsets, o)
		}
	}

	if p.TopicID == 0 {
		return
	}

	if n := len(t.Partitions); n == 0 || t.Partitions[n-1].Group != p.Group {
		t.Partitions = append(t.Partitions, AbortedPartition{Partition: p})
	}

	last := &t.Partitions[len(t.Partitions)-1]
	last.FirstOffset = lowerOffset(last.FirstOffset, open.FirstOffset)

	if i, isRecovered := a.planner.recoveryIndexByGroup[p.Group]; isRecovered {
		g := &a.planner.plan.GroupRecoveries[i]
		g.firstAbortedOffset = lowerOffset(g.firstAbortedOffset, open.FirstOffset)
	}
}

func (a *abortPredictor) markAborted(key TransactionKey) *AbortedTransaction {
	if a.aborted[key] == nil {
		a.aborted[key] = &AbortedTransaction{TransactionKey: key, MayHaveCommitted: true}
	}
	return a.aborted[key]
}

// lowerOffset returns the lower of two optional offsets, or nil if both are nil.
func lowerOffset(a, b *int64) *int64 {
	if a == nil || b != nil && *b < *a {
		return b
	}
	return a
}
