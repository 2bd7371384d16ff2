package partition

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/transaction"
)

// transactionMagic is the prefix of an encoded ParticipantCommand. A client cannot imitate it,
// because byte 16 of a batch must be 2.
const transactionMagic = "mrtransaction-cmd\x01" // the last byte is the version

// EncodeTransactionCommand returns the payload that begins or ends a transaction in a partition.
func EncodeTransactionCommand(c *coordinatorv1.ParticipantCommand) ([]byte, error) {
	return proto.MarshalOptions{Deterministic: true}.MarshalAppend([]byte(transactionMagic), c)
}

func decodeTransactionCommand(payload []byte) (*coordinatorv1.ParticipantCommand, bool) {
	encoded, ok := bytes.CutPrefix(payload, []byte(transactionMagic))
	if !ok {
		return nil, false
	}
	c := new(coordinatorv1.ParticipantCommand)
	return c, proto.Unmarshal(encoded, c) == nil
}

// transactionOffsets is the part of partitionState that readers need for transactions. It is zero in
// a partition that has no open transaction with records and has never aborted one.
type transactionOffsets struct {
	hasUnstable   bool
	firstUnstable raftcore.Offset // first offset of the oldest open transaction, if hasUnstable
	abortedEnd    raftcore.Offset // highest end offset that was ever in the aborted index
}

func (t *transactionOffsets) appendTo(dst []byte) []byte {
	first := uint64(0)
	if t.hasUnstable {
		first = uint64(t.firstUnstable) + 1
	}
	return binary.AppendUvarint(binary.AppendUvarint(dst, first), uint64(t.abortedEnd))
}

func (f *varintFieldDecoder) readTransactionOffsets(highWatermark raftcore.Offset) (t transactionOffsets) {
	if first := f.uvarintAtMost(uint64(highWatermark)); first > 0 {
		t.hasUnstable, t.firstUnstable = true, raftcore.Offset(first-1)
	}
	t.abortedEnd = raftcore.Offset(f.uvarintAtMost(uint64(highWatermark)))
	f.malformed = f.malformed || t == transactionOffsets{}
	return t
}

// lastStable returns the last stable offset: all records before it are committed or aborted.
// DeleteRecords can move the log start into an open transaction.
func (b *partitionState) lastStable() raftcore.Offset {
	if !b.transactions.hasUnstable {
		return b.highWatermark
	}
	return max(b.transactions.firstUnstable, b.logStart)
}

// Transactions returns the partition's transactions.
func (m *StateMachine) Transactions() *transaction.ParticipantState { return m.transactions }

// LoadTransactions returns the transactions stored in v.
func LoadTransactions(v store.View, prefix []byte) (*transaction.ParticipantState, error) {
	return transaction.LoadParticipantState(v, append(slices.Clone(prefix), transactionKeySpace))
}

func (m *StateMachine) loadTransactions(v store.View) (err error) {
	if m.transactions, err = LoadTransactions(v, m.keyPrefix); errors.Is(err, transaction.ErrCorrupt) {
		return corruptErrorf("%v", err)
	} else if err != nil {
		return fmt.Errorf("partition: read the stored transactions: %w", err)
	}
	stored := m.state.transactions
	if m.updateFirstUnstable(); m.state.transactions != stored {
		return corruptErrorf("the open transactions do not match the stored last stable offset: %+v and %+v", m.state.transactions, stored)
	}
	return nil
}

func (m *StateMachine) updateFirstUnstable() {
	oldest := m.transactions.OldestWithRecords()
	m.state.transactions.hasUnstable, m.state.transactions.firstUnstable = oldest != nil, raftcore.Offset(oldest.GetFirstOffset())
}

// checkTransaction returns an error unless a batch is transactional exactly if its producer has an
// open transaction.
func (m *StateMachine) checkTransaction(info *recordbatch.Info) error {
	switch {
	case info.Transactional && !m.transactions.Accepts(transaction.Producer{ID: info.ProducerID, Epoch: info.Epoch}):
		return transaction.ErrNotBegun
	case !info.Transactional && m.transactions.Open(info.ProducerID) != nil:
		return transaction.ErrInvalidState
	}
	return nil
}

// applyTransactionCommand begins or ends a transaction. If it ends one that has records, the command
// takes an offset as the transaction's marker, and the outcome has a Count of 1.
func (m *StateMachine) applyTransactionCommand(c *coordinatorv1.ParticipantCommand, b *store.Batch) raftcore.Outcome {
	o, effect := m.transactions.Apply(c, m.state.logAppendTimeMillis, b)
	closed, state := effect.Closed, &m.state
	if closed == nil || closed.FirstOffset == nil {
		return o
	}
	if m.updateFirstUnstable(); !effect.Committed {
		aborted := abortedTransaction{producerID: c.GetProducer().GetId(), first: raftcore.Offset(closed.GetFirstOffset()), end: state.highWatermark, stableAfter: state.highWatermark}
		if state.transactions.hasUnstable {
			aborted.stableAfter = state.transactions.firstUnstable
		}
		aborted.put(m.keyPrefix, b)
		state.transactions.abortedEnd = aborted.end
	}
	// A newer transaction's command closes an orphaned transaction without a marker.
	if proto.Equal(c.GetNumber(), closed.GetCommand().GetNumber()) {
		o.Offset, o.Count = state.highWatermark, 1
		state.highWatermark++
	}
	return o
}

// markerOrBatch returns the control batch that readers get in place of an end command. It returns
// any other payload unchanged.
func markerOrBatch(payload []byte, appendMillis int64) []byte {
	c, ok := decodeTransactionCommand(payload)
	if !ok {
		return payload
	}
	p := transaction.ProducerOf(c.GetProducer())
	return recordbatch.NewMarker(p.ID, p.Epoch, c.GetResult() == transaction.Committed, appendMillis)
}
