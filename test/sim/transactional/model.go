package transactional

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/transaction"
)

// Model holds what is known about every transaction and record.
type Model struct {
	cluster               Cluster
	partitions            []*Partition
	records               []*record // by ID
	transactionByName     map[string]*clientTransaction
	viewByTransactionalID map[string]*coordinatorView
}

// NewModel returns a model without partitions.
func NewModel(c Cluster) *Model {
	return &Model{
		cluster:               c,
		transactionByName:     map[string]*clientTransaction{},
		viewByTransactionalID: map[string]*coordinatorView{},
	}
}

// transactionResult is how a transaction has ended, or "" if that is not known.
type transactionResult string

const (
	committed transactionResult = "committed"
	aborted   transactionResult = "aborted"
)

func resultOf(r coordinatorv1.TransactionResult) transactionResult {
	if r == transaction.Committed {
		return committed
	}
	return aborted
}

// clientTransaction is one transaction from the point of view of its producer.
type clientTransaction struct {
	name                             string
	member                           *consumerGroupMember
	firstInputOffset, endInputOffset int64
	outputs                          []*record // one output record for each input record
	// producerInitsBeforeBegin is the number of InitProducerId commands that the coordinator had
	// accepted for the transactional ID when the transaction began.
	producerInitsBeforeBegin int
	beganAfterFaults         bool
	isWriting                bool // the producer is still waiting for acknowledgments of its writes
	isCommitRequested        bool

	result transactionResult
	// resultEvidence describes what first showed that the transaction had committed or aborted,
	// such as a response or a marker.
	resultEvidence string
}

func (m *Model) newTransaction(in *appInstance, inputs int64) *clientTransaction {
	t := &clientTransaction{
		name:                     fmt.Sprint("t", len(m.transactionByName)),
		member:                   in.member,
		firstInputOffset:         in.nextInputOffset,
		endInputOffset:           in.nextInputOffset + inputs,
		producerInitsBeforeBegin: m.coordinatorView(in.transactionalID).initProducerCount,
		beganAfterFaults:         !m.cluster.InjectsFaults(),
		isWriting:                true,
	}

	m.transactionByName[t.name] = t
	in.pipeline.transactions = append(in.pipeline.transactions, t)
	return t
}

// recordResult records that transaction t has committed or aborted, and checks that this agrees
// with earlier observations. evidence names the source, such as a response or a marker.
func (m *Model) recordResult(t *clientTransaction, r transactionResult, evidence string) {
	switch {
	case r == committed && !t.isCommitRequested:
		m.cluster.Failf("a transaction commits without its producer's request", "%s is committed according to %s",
			t.name, evidence)
	case t.result == "":
		t.result = r
		t.resultEvidence = evidence
	case t.result != r:
		m.cluster.Failf("a transaction is not atomic", "%s is %s according to %s, but %s according to %s",
			t.name, t.result, t.resultEvidence, r, evidence)
	}
}

// record is a record that a simulated client has created.
type record struct {
	id          int
	key         byte
	transaction *clientTransaction // nil for a non-transactional record
	partition   *Partition
	offset      raftcore.Offset // -1 until the partition accepts the record
}

func (m *Model) newRecord(t *clientTransaction, p *Partition, key byte) *record {
	r := &record{id: len(m.records), key: key, transaction: t, partition: p, offset: -1}
	m.records = append(m.records, r)
	if t != nil {
		t.outputs = append(t.outputs, r)
	}
	return r
}

func (r *record) encode() recordbatch.Record {
	return recordbatch.Record{
		Key:             []byte{r.key},
		Value:           binary.BigEndian.AppendUint32(nil, uint32(r.id)),
		TimestampMillis: 1,
	}
}

// decodeRecord is the inverse of record.encode. It returns nil for a record that no client created.
func (m *Model) decodeRecord(r *recordbatch.Record) *record {
	if len(r.Value) != 4 || int(binary.BigEndian.Uint32(r.Value)) >= len(m.records) {
		return nil
	}
	return m.records[binary.BigEndian.Uint32(r.Value)]
}

func (r *record) isCommitted() bool { return r.transaction == nil || r.transaction.result == committed }

// committedInputOffset returns the input offset up to which the pipeline's transactions are known
// to be committed.
func (p *transactionalPipeline) committedInputOffset() (end int64) {
	for _, t := range p.transactions {
		if t.result == committed {
			end = max(end, t.endInputOffset)
		}
	}
	return end
}

// checkExactlyOnce checks the exactly-once guarantee for the consume-transform-produce application
// p. finalOffset is its last committed input offset. Each input record below that offset must have
// one committed output record, and no later input record may have any.
func (m *Model) checkExactlyOnce(p *transactionalPipeline, finalOffset int64) {
	all := slices.DeleteFunc(slices.Clone(p.transactions), func(t *clientTransaction) bool {
		return t.result != committed
	})
	slices.SortStableFunc(all, func(a, b *clientTransaction) int {
		return cmp.Compare(a.firstInputOffset, b.firstInputOffset)
	})

	next := int64(0)
	for _, t := range all {
		// Input records before t may seem to have no output. That is allowed if the model may have
		// missed the commit of their transaction. It misses a commit if the transaction wrote only
		// to a topic that was deleted before the commit marker arrived.
		if t.firstInputOffset < next || t.firstInputOffset > next && !p.mayHaveUnobservedCommit(next) {
			m.cluster.Failf("an input does not have exactly one output",
				"%s: %s starts at input %d, but the transactions before it end at %d",
				p.name, t.name, t.firstInputOffset, next)
		}

		if slices.ContainsFunc(t.outputs, func(r *record) bool { return r.offset < 0 }) {
			m.cluster.Failf("a transaction is not atomic",
				"%s is committed according to %s, but one of its records is not stored", t.name, t.resultEvidence)
		}
		next = t.endInputOffset
	}

	if next != finalOffset {
		m.cluster.Failf("an input does not have exactly one output",
			"%s: the inputs before %d have outputs, but the committed offset is %d", p.name, next, finalOffset)
	}
}

// mayHaveUnobservedCommit reports whether a transaction that starts at input offset firstInput may
// have committed without the model noticing. That is possible if its producer requested the commit
// and all its output partitions are deleted, so that no marker shows the result.
func (p *transactionalPipeline) mayHaveUnobservedCommit(firstInput int64) bool {
	return slices.ContainsFunc(p.transactions, func(t *clientTransaction) bool {
		return t.firstInputOffset == firstInput && t.isCommitRequested && t.result == "" &&
			!slices.ContainsFunc(t.outputs, func(r *record) bool { return !r.partition.IsDeleted })
	})
}

// coordinatorView is the state of one transactional ID, as derived from the committed log of its
// transaction coordinator.
type coordinatorView struct {
	producer          transaction.Producer
	initProducerCount int                 // number of accepted InitProducerId commands
	decisions         []transactionResult // result of each ended transaction, oldest first
	timeout           time.Duration
	operatorMayAbort  bool

	openedInTerm uint64 // Raft term in which the open transaction began; 0 if none is open
	openedAt     time.Duration
}

func (m *Model) coordinatorView(id string) *coordinatorView {
	if m.viewByTransactionalID[id] == nil {
		m.viewByTransactionalID[id] = &coordinatorView{producer: transaction.NoProducer}
	}
	return m.viewByTransactionalID[id]
}

// checkRejectionJustified checks that a producer gets a fatal error, such as being fenced, only
// after the coordinator has replaced its producer ID or epoch.
func (m *Model) checkRejectionJustified(in *appInstance, err error) {
	if isProducerRejected(err) && m.coordinatorView(in.transactionalID).producer == in.producer {
		m.cluster.Failf("the current producer is rejected", "%v, at the step %q: %v", in, in.currentStepName, err)
	}
}

// ApplyCoordinatorEntry adds the next entry of a coordinator's log to the model.
func (m *Model) ApplyCoordinatorEntry(term uint64, e *raftcore.Entry, outcomes []raftcore.Outcome) {
	for i, payload := range e.Payloads {
		c := new(coordinatorv1.Command)
		if err := proto.Unmarshal(payload, c); err != nil {
			m.cluster.Failf("a coordinator's command cannot be decoded", "%v", err)
			return
		}
		if outcomes[i].Verdict != raftcore.Accepted {
			continue
		}
		if r, ok := outcomes[i].Value.(transaction.CommandResult); ok {
			m.applyTransactionCommand(term, c.GetTransaction(), r)
		}

		m.checkEndMatchesCoordinatorDecision(c.GetParticipant())
		for _, o := range c.GetTransactionalCommit().GetCommit().GetOffsets() {
			if t := m.transactionByName[o.GetMetadata()]; t.member.isReplaced {
				m.cluster.Failf("a replaced consumer commits an offset", "%s of %s", t.name, t.member.memberID)
			}
		}
	}
}

func (m *Model) applyTransactionCommand(term uint64, c *coordinatorv1.TransactionCommand, r transaction.CommandResult) {
	v := m.coordinatorView(c.GetId())
	now := m.cluster.Now()
	switch {
	case c.GetInit() != nil:
		v.initProducerCount++
		if r.Producer != v.producer {
			v.timeout = time.Duration(c.GetInit().GetTimeoutMs()) * time.Millisecond
		}
	case c.GetAdd() != nil && v.openedInTerm == 0:
		v.openedInTerm = term
		v.openedAt = now
	case c.GetForceAbort() != nil:
		m.cluster.CountEvent(ForciblyAborted)
		// Fail if the coordinator aborts the transaction well before its timeout. The margin of one
		// third allows for a leader with a fast clock. An early abort is legitimate in three cases:
		//   - The leader has changed. A new leader only estimates the elapsed time.
		//   - An operator may have requested the abort.
		//   - A node's process was paused, which delays its ticks.
		age := now - v.openedAt
		if age < v.timeout*2/3 && term == v.openedInTerm && !v.operatorMayAbort && !m.cluster.AnyNodeWasPaused() {
			m.cluster.Failf("a transaction times out early", "%s: after %v of %v", c.GetId(), age, v.timeout)
		}
	}

	v.producer = r.Producer
	if r.EndedTxnResult == transaction.NotEnded {
		return
	}

	m.cluster.Logf("the coordinator ends transaction %d of %s: %v", len(v.decisions)+1, c.GetId(), r.EndedTxnResult)
	v.decisions = append(v.decisions, resultOf(r.EndedTxnResult))
	v.openedInTerm = 0
	if r.EndedTxnResult == transaction.Committed {
		m.cluster.CountEvent(Committed)
	} else {
		m.cluster.CountEvent(Aborted)
	}
}

// checkEndMatchesCoordinatorDecision checks that a partition or consumer group commits or aborts a
// transaction only after the transaction coordinator has committed the same decision to its own
// log. It does nothing unless command c ends a transaction.
func (m *Model) checkEndMatchesCoordinatorDecision(c *coordinatorv1.ParticipantCommand) {
	if c.GetResult() == transaction.NotEnded {
		return
	}

	decisions := m.coordinatorView(c.GetId()).decisions
	n := int(c.GetNumber().GetSequence())
	if n > len(decisions) || decisions[n-1] != resultOf(c.GetResult()) {
		m.cluster.Failf("a participant ends an undecided transaction", "%v; the coordinator has decided %v",
			c, decisions)
	}
}
