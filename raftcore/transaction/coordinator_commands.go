package transaction

import (
	"cmp"
	"slices"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
)

// txnStateUpdate applies one command to the state of a transactional ID. The embedded state is nil
// if the ID does not exist. A method that returns an error has changed nothing.
//
// Methods must not modify a ProducerIdentity in place, because several fields can point to the same
// one.
type txnStateUpdate struct {
	*coordinatorv1.TransactionalState
	command   *coordinatorv1.TransactionCommand
	term      uint64
	nowMillis int64

	isChanged bool
	endResult coordinatorv1.TransactionResult
}

func (u *txnStateUpdate) applyConfirmations() {
	for _, c := range u.command.GetConfirmations() {
		i := slices.IndexFunc(u.GetEnding(), func(t *coordinatorv1.Transaction) bool {
			return compareTxnNumbers(t.GetNumber(), c.GetNumber()) == 0
		})
		if i < 0 {
			continue
		}

		t := u.Ending[i]
		confirmed := slices.Sorted(slices.Values(c.GetParticipants()))
		t.Participants = slices.DeleteFunc(t.Participants, func(g uint64) bool { return containsSorted(confirmed, g) })
		u.isChanged = true
		if len(t.Participants) == 0 {
			u.Ending = slices.Delete(u.Ending, i, i+1)
		}
	}
}

func (u *txnStateUpdate) applyOperation() error {
	switch op := u.command.GetOperation().(type) {
	case *coordinatorv1.TransactionCommand_Init_:
		return u.applyInit(op.Init)
	case *coordinatorv1.TransactionCommand_Add_:
		return u.applyAddParticipants(op.Add)
	case *coordinatorv1.TransactionCommand_End_:
		return u.applyEnd(op.End)
	case *coordinatorv1.TransactionCommand_ForceAbort:
		if u.GetOpen() == nil || compareTxnNumbers(u.GetOpen().GetNumber(), op.ForceAbort) != 0 {
			return ErrInvalidState
		}
		u.forceAbort()
	case *coordinatorv1.TransactionCommand_ExpireIfUpdatedByMs:
		if !allTransactionsFinished(u.TransactionalState) || u.GetUpdatedMs() > op.ExpireIfUpdatedByMs {
			return ErrInvalidState
		}
		u.TransactionalState = nil
		u.isChanged = true
	}
	return nil
}

func allTransactionsFinished(t *coordinatorv1.TransactionalState) bool {
	return t.GetOpen() == nil && len(t.GetEnding()) == 0
}

// applyInit applies an InitProducerId request. It gives the producer a new epoch, and aborts the
// transactional ID's open transaction, if any.
func (u *txnStateUpdate) applyInit(c *coordinatorv1.TransactionCommand_Init) error {
	if u.TransactionalState == nil {
		// The transactional ID is new or has expired. As in Kafka, its producer gets a new producer
		// ID.
		if u.command.SpareProducerId == nil {
			return ErrNeedsProducerID
		}

		p := &coordinatorv1.ProducerIdentity{Id: u.command.GetSpareProducerId()}
		u.TransactionalState = &coordinatorv1.TransactionalState{
			Id:        u.command.GetId(),
			Producer:  p,
			TimeoutMs: c.GetTimeoutMs(),
		}

		u.isChanged = true
		return nil
	}

	if isSameProducer(c.GetProducer(), u.GetPreviousProducer()) {
		// The request has the producer's previous epoch, so the epoch was already raised: either
		// this request is a retry, or the producer's transaction timed out.
		return u.renewProducerIDIfNeeded()
	}

	if c.GetProducer() != nil && u.checkProducer(c.GetProducer()) != nil {
		return ErrFenced
	}

	next, err := u.producerForEpoch(u.GetProducer().GetEpoch() + 1)
	if err != nil {
		return err
	}

	u.endOpenTransaction(Aborted)
	u.Producer, u.PreviousProducer, u.TimeoutMs = next, c.GetProducer(), c.GetTimeoutMs()
	u.LastProducer = nil
	u.LastResult = NotEnded
	u.isChanged = true
	return nil
}

func (u *txnStateUpdate) checkProducer(p *coordinatorv1.ProducerIdentity) error {
	return checkCurrentProducer(u.TransactionalState, p, u.command.GetEpochLimit())
}

// producerForEpoch returns the producer ID and epoch to use when the transactional ID moves to the
// given epoch. Normally the producer ID stays the same. If the epoch has reached its limit, the
// result is the command's spare (unused) producer ID with epoch 0, because the highest epoch is
// reserved for fencing.
func (u *txnStateUpdate) producerForEpoch(epoch int32) (*coordinatorv1.ProducerIdentity, error) {
	switch {
	case epoch < cmp.Or(u.command.GetEpochLimit(), epochLimitDefault):
		return &coordinatorv1.ProducerIdentity{Id: u.GetProducer().GetId(), Epoch: epoch}, nil
	case u.command.SpareProducerId == nil:
		return nil, ErrNeedsProducerID
	}
	return &coordinatorv1.ProducerIdentity{Id: u.command.GetSpareProducerId()}, nil
}

// renewProducerIDIfNeeded moves the transactional ID to a new (spare) producer ID if its epoch has
// reached the highest value. An abort by the coordinator can raise the epoch that far. That epoch
// is reserved for fencing, and must not be given to a producer.
func (u *txnStateUpdate) renewProducerIDIfNeeded() error {
	next, err := u.producerForEpoch(u.GetProducer().GetEpoch())
	if err == nil && !isSameProducer(next, u.GetProducer()) {
		u.Producer = next
		u.isChanged = true
	}
	return err
}

func (u *txnStateUpdate) applyAddParticipants(c *coordinatorv1.TransactionCommand_Add) error {
	if err := u.checkProducer(c.GetProducer()); err != nil {
		return err
	}

	added := slices.DeleteFunc(slices.Clone(c.GetParticipants()), func(g uint64) bool {
		return containsSorted(u.GetOpen().GetParticipants(), g)
	})
	if len(added) == 0 {
		return nil
	}
	if slices.ContainsFunc(added, u.mustAwaitPreviousTxn) {
		return ErrPreviousTxnStillEnding
	}

	if u.GetOpen() == nil {
		u.Sequence++
		u.Open = &coordinatorv1.Transaction{
			Number:   &coordinatorv1.TransactionNumber{Term: u.term, Sequence: u.GetSequence()},
			Producer: u.GetProducer(),
			StartMs:  u.nowMillis,
		}
	}

	all := append(u.Open.Participants, added...)
	slices.Sort(all)
	u.Open.Participants = slices.Compact(all)
	u.isChanged = true
	return nil
}

// mustAwaitPreviousTxn reports whether Raft group g cannot join the current transaction yet,
// because it has not confirmed the commit or abort of an earlier one.
//
// There is no need to wait if only one transaction is unconfirmed and it has a different producer
// epoch. The epoch of each write then shows which transaction the write belongs to.
func (u *txnStateUpdate) mustAwaitPreviousTxn(g uint64) bool {
	unconfirmed := 0
	for _, t := range u.GetEnding() {
		if containsSorted(t.GetParticipants(), g) {
			unconfirmed++
			if unconfirmed > 1 || isSameProducer(t.GetProducer(), u.GetProducer()) {
				return true
			}
		}
	}
	return false
}

func (u *txnStateUpdate) applyEnd(c *coordinatorv1.TransactionCommand_End) error {
	result := Aborted
	if c.GetCommit() {
		result = Committed
	}

	notCurrent := u.checkProducer(c.GetProducer())
	// In version 2 of Kafka's transaction protocol, a producer may abort even when no transaction
	// is open. It does so to get a new epoch after a failed write.
	canEnd := notCurrent == nil && (u.GetOpen() != nil || c.GetRaiseEpoch() && !c.GetCommit())
	switch {
	case canEnd:
	case isSameProducer(c.GetProducer(), u.GetLastProducer()):
		return u.applyRetriedEndTxn(result, c.GetRaiseEpoch())
	case notCurrent != nil:
		return notCurrent
	default:
		return ErrInvalidState
	}

	if c.GetRaiseEpoch() {
		next, err := u.producerForEpoch(u.GetProducer().GetEpoch() + 1)
		if err != nil {
			return err
		}
		u.Producer, u.PreviousProducer = next, u.GetProducer()
	}

	u.endOpenTransaction(result)
	u.LastProducer = c.GetProducer()
	u.LastResult = result
	u.isChanged = true
	return nil
}

// applyRetriedEndTxn handles an EndTxn for a transaction that has already ended, such as a retry.
// It returns an error if the requested result conflicts with the recorded one.
func (u *txnStateUpdate) applyRetriedEndTxn(result coordinatorv1.TransactionResult, returnsProducer bool) error {
	switch last := u.GetLastResult(); {
	case last == ForcedAbort && !returnsProducer:
		// The coordinator aborted the transaction on its own and raised the epoch. In version 1 of
		// Kafka's transaction protocol, the response cannot give the producer that new epoch, so
		// the producer is fenced.
		return ErrFenced
	case last == ForcedAbort && result == Committed:
		return ErrAbortedByCoordinator
	case (last == Committed) != (result == Committed):
		return ErrInvalidState
	case returnsProducer:
		return u.renewProducerIDIfNeeded()
	}
	return nil
}

// forceAbort aborts the open transaction without a request from its producer. It also raises the
// epoch to fence the producer. Otherwise the producer's remaining writes would open a new
// transaction, and the producer could commit that partial transaction.
func (u *txnStateUpdate) forceAbort() {
	p := u.GetProducer()
	u.endOpenTransaction(ForcedAbort)
	u.Producer = &coordinatorv1.ProducerIdentity{Id: p.GetId(), Epoch: p.GetEpoch() + 1}
	u.PreviousProducer = p
	u.LastProducer = p
	u.LastResult = ForcedAbort
	u.isChanged = true
}

func (u *txnStateUpdate) endOpenTransaction(result coordinatorv1.TransactionResult) {
	if t := u.GetOpen(); t != nil {
		t.Result = result
		u.endResult = result
		u.Open = nil
		u.Ending = append(u.Ending, t)
	}
}
