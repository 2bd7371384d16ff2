package transaction

import (
	"bytes"
	"cmp"
	"maps"
	"slices"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// CoordinatorState is the replicated state of a coordinator's transactional IDs.
type CoordinatorState struct {
	keyPrefix    []byte
	byID         map[string]*coordinatorv1.TransactionalState
	openTxnCount int
	memoryBytes  int64 // sum of idMemoryBytes
	// changedIDs lists, with duplicates, the IDs that have changed since the last call of Flush.
	changedIDs []string
}

// LoadCoordinatorState loads the state that is stored under keyPrefix.
func LoadCoordinatorState(v store.View, keyPrefix []byte) (*CoordinatorState, error) {
	s := &CoordinatorState{keyPrefix: slices.Clone(keyPrefix), byID: map[string]*coordinatorv1.TransactionalState{}}
	return s, loadValues(v, keyPrefix, func(key []byte, t *coordinatorv1.TransactionalState) bool {
		s.byID[t.GetId()] = t
		s.memoryBytes += idMemoryBytes(t.GetId())
		if t.GetOpen() != nil {
			s.openTxnCount++
		}
		return IsValidID(t.GetId()) && isValidProducer(t.GetProducer()) && bytes.Equal(key, s.key(t.GetId()))
	})
}

func (s *CoordinatorState) key(id string) []byte { return append(slices.Clip(s.keyPrefix), id...) }

// IDCount returns the number of transactional IDs.
func (s *CoordinatorState) IDCount() int { return len(s.byID) }

// All returns the states of all transactional IDs, ordered by ID. They must not be modified, and
// are valid until the next command is applied.
func (s *CoordinatorState) All() []*coordinatorv1.TransactionalState {
	return slices.SortedFunc(maps.Values(s.byID), func(a, b *coordinatorv1.TransactionalState) int {
		return cmp.Compare(a.GetId(), b.GetId())
	})
}

// Flush adds the store writes for the commands applied so far to b. Call it once at the end of each
// Raft entry. The state of a transactional ID is then written only once, even if the entry has many
// commands for that ID.
func (s *CoordinatorState) Flush(b *store.Batch) {
	slices.Sort(s.changedIDs)
	for _, id := range slices.Compact(s.changedIDs) {
		if t := s.byID[id]; t != nil {
			b.Set(s.key(id), encodeValue(t))
		} else {
			b.Delete(s.key(id))
		}
	}
	s.changedIDs = nil
}

// CommandResult is the result of a coordinator command that succeeded. It is returned in
// raftcore.Outcome.Value.
type CommandResult struct {
	Producer Producer // the current producer ID and epoch after the command
	// EndedTxnResult is the result (commit or abort) of the transaction that the command ended. It
	// is NotEnded if the command ended no transaction.
	EndedTxnResult coordinatorv1.TransactionResult
}

// Apply applies one command. term and nowMillis are the term and time of the command's Raft entry.
// The outcome's Value is a CommandResult or an Error.
func (s *CoordinatorState) Apply(c *coordinatorv1.TransactionCommand, term uint64, nowMillis int64) raftcore.Outcome {
	if !IsValidID(c.GetId()) || c.GetSpareProducerId() < 0 || c.GetEpochLimit() < 0 ||
		c.GetEpochLimit() > epochLimitDefault {
		return raftcore.Outcome{Verdict: raftcore.Invalid}
	}

	u := txnStateUpdate{TransactionalState: s.byID[c.GetId()], command: c, term: term, nowMillis: nowMillis}
	wasOpen := u.GetOpen() != nil
	u.applyConfirmations()
	err := u.applyOperation()
	s.saveUpdate(c.GetId(), &u, wasOpen)
	if err != nil {
		return raftcore.Outcome{Verdict: raftcore.Refused, Value: err}
	}
	return raftcore.Outcome{Value: CommandResult{ProducerOf(u.GetProducer()), u.endResult}}
}

// saveUpdate stores the updated state in u under the given transactional ID, and adjusts the count
// of open transactions.
func (s *CoordinatorState) saveUpdate(id string, u *txnStateUpdate, wasOpen bool) {
	if !u.isChanged {
		return
	}

	s.changedIDs = append(s.changedIDs, id)
	if wasOpen {
		s.openTxnCount--
	}
	if s.byID[id] != nil {
		s.memoryBytes -= idMemoryBytes(id)
	}
	if u.TransactionalState == nil {
		delete(s.byID, id)
		return
	}

	s.memoryBytes += idMemoryBytes(id)
	s.byID[id] = u.TransactionalState
	u.UpdatedMs = u.nowMillis
	if u.GetOpen() != nil {
		s.openTxnCount++
	}
}

// ApplyRecovery aborts the transactions that may have lost writes or commands in a disaster
// recovery.
func (s *CoordinatorState) ApplyRecovery(c *coordinatorv1.RecoverTransactions, nowMillis int64) {
	truncated := slices.Sorted(slices.Values(c.GetTruncatedGroups()))
	isTruncated := func(g uint64) bool { return containsSorted(truncated, g) }
	for _, t := range s.All() {
		u := txnStateUpdate{TransactionalState: t, nowMillis: nowMillis}
		wasOpen := t.GetOpen() != nil
		if wasOpen && (c.GetCoordinatorTruncated() || slices.ContainsFunc(t.GetOpen().GetParticipants(), isTruncated)) {
			u.forceAbort()
		}

		if c.GetCoordinatorTruncated() {
			// The recovery lost some of the coordinator's Raft entries. Those entries may have
			// issued higher epochs, so move to the highest epoch, which fences every producer. They
			// may also have ended a later transaction, so clear the last transaction's result.
			t.Producer = &coordinatorv1.ProducerIdentity{Id: t.GetProducer().GetId(), Epoch: epochLimitDefault}
			t.PreviousProducer = nil
			t.LastProducer = nil
			t.LastResult = NotEnded
			u.isChanged = true
		}

		s.saveUpdate(t.GetId(), &u, wasOpen)
	}
}

func containsSorted(groups []uint64, g uint64) bool {
	_, found := slices.BinarySearch(groups, g)
	return found
}

// checkCurrentProducer returns nil if p is the current producer of a transactional ID and p's epoch
// is below epochLimit. t is the state of the transactional ID, or nil if the ID does not exist.
func checkCurrentProducer(
	t *coordinatorv1.TransactionalState, p *coordinatorv1.ProducerIdentity, epochLimit int32,
) error {
	switch {
	case isSameProducer(t.GetProducer(), p) && p.GetEpoch() < cmp.Or(epochLimit, epochLimitDefault):
		return nil
	case t != nil && (p.GetId() == t.GetProducer().GetId() || isSameProducer(t.GetPreviousProducer(), p)):
		return ErrFenced
	}
	return ErrUnknownProducer
}

// openTxnHasParticipant reports whether the open transaction of t belongs to producer p and
// includes Raft group g as a participant.
func openTxnHasParticipant(t *coordinatorv1.TransactionalState, p *coordinatorv1.ProducerIdentity, g uint64) bool {
	return isSameProducer(t.GetOpen().GetProducer(), p) && containsSorted(t.GetOpen().GetParticipants(), g)
}
