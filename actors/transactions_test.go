package actors

import (
	"errors"
	"testing"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/transaction"
)

// fakeTransactionCluster records the messages that a partition sends to its transaction
// coordinator.
type fakeTransactionCluster struct {
	transaction.Cluster
	sentMessages []*coordinatorv1.TransactionMessage
}

func (c *fakeTransactionCluster) CoordinatorOf(string) (raftcore.GroupID, bool) { return 2, true }

func (c *fakeTransactionCluster) Send(_ raftcore.GroupID, m *coordinatorv1.TransactionMessage, _ bool) {
	c.sentMessages = append(c.sentMessages, m)
}

// appendWaitRecorder records the result of a transactional append, and whether the append is
// waiting for its transaction coordinator. If waitErr is set, the append fails with waitErr instead
// of waiting.
type appendWaitRecorder struct {
	proposalResult
	waitErr   error
	isWaiting bool
}

func (a *appendWaitRecorder) EndCoordinatorWait() { a.isWaiting = false }

func (a *appendWaitRecorder) BeginCoordinatorWait() error {
	a.isWaiting = a.waitErr == nil
	return a.waitErr
}

func newTransactionFixture(t *testing.T) (*fixture, *fakeTransactionCluster) {
	cluster := new(fakeTransactionCluster)
	r := newPartitionFixture(t, func(c *ReplicaConfig) {
		c.TransactionCluster = cluster
	})
	r.electAsLeader()
	return r, cluster
}

// queueTransactionalAppend queues the first batch of producer 1.
func (r *fixture) queueTransactionalAppend(waitErr error) *appendWaitRecorder {
	b, err := recordbatch.Encode(nil, recordbatch.Producer{ID: 1}, make([]recordbatch.Record, 1))
	if err != nil {
		r.t.Fatal(err)
	}

	recordbatch.SetTransactional(b, true)
	a := &appendWaitRecorder{proposalResult: proposalResult{t: r.t}, waitErr: waitErr}
	r.queueForReplica(&Propose{
		Payload:     b,
		Reply:       a,
		Transaction: &transaction.Writer{ID: "id", Producer: transaction.Producer{ID: 1}},
	})
	return a
}

func TestTransactionalAppendAwaitsCoordinator(t *testing.T) {
	r, cluster := newTransactionFixture(t)
	refused := r.queueTransactionalAppend(ErrOverloaded)
	a := r.queueTransactionalAppend(nil)
	r.runUntilIdle()
	if !errors.Is(refused.Err, ErrOverloaded) || !a.isWaiting || a.completed || len(cluster.sentMessages) != 1 {
		t.Fatalf("transactional appends = %+v and %+v, coordinator requests = %v, want ErrOverloaded, "+
			"a waiting append and 1 request", refused, a, cluster.sentMessages)
	}

	request := cluster.sentMessages[0].GetBeginRequest()
	begin := &coordinatorv1.ParticipantCommand{
		Id:       "id",
		Producer: request.GetProducer(),
		Number:   &coordinatorv1.TransactionNumber{Sequence: 1},
	}

	r.queueForReplica(&TransactionMessage{
		Message: &coordinatorv1.TransactionMessage{Message: &coordinatorv1.TransactionMessage_BeginResponse_{
			BeginResponse: &coordinatorv1.TransactionMessage_BeginResponse{Request: request, Begin: begin}}},
	})
	r.queueForReplica(newAppendAck(requireOneMessage(t, r.runUntilIdle(), raftv1.MessageType_MESSAGE_TYPE_APPEND, 2)))
	r.runUntilIdle()

	s := r.status()
	if a.isWaiting || !a.completed || a.Err != nil || s.HighWatermark != 1 || s.LastStable != 0 ||
		s.OldestTransaction.GetCommand().GetId() != "id" {
		t.Errorf("append after BeginResponse = %+v with status %+v, want 1 record in an open transaction", a, s)
	}
}

func TestTransactionalAppendFailsOnStepDown(t *testing.T) {
	r, _ := newTransactionFixture(t)
	a := r.queueTransactionalAppend(nil)
	r.runUntilIdle()
	r.queueForReplica(newInboundMessages(2, &raftv1.Envelope{
		Type: raftv1.MessageType_MESSAGE_TYPE_HEARTBEAT,
		Term: r.status().Term + 1,
	}))
	r.runUntilIdle()
	if !a.completed || a.Err == nil {
		t.Errorf("transactional append after a step-down = %+v, want an error", a)
	}
}
