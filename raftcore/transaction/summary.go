package transaction

import (
	"slices"

	"google.golang.org/protobuf/proto"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// State is the state of a transactional ID, named as in Kafka.
type State string

// The states of a transactional ID.
const (
	StateEmpty   State = "Empty" // the producer has not opened a transaction yet
	StateOngoing State = "Ongoing"
	// In StatePrepareCommit and StatePrepareAbort, the result is decided, but some participants
	// (such as partitions) have not confirmed storing it.
	StatePrepareCommit State = "PrepareCommit"
	StatePrepareAbort  State = "PrepareAbort"

	StateCompleteCommit State = "CompleteCommit"
	StateCompleteAbort  State = "CompleteAbort"
)

// Summary describes a transactional ID to an operator.
type Summary struct {
	ID            string
	Producer      Producer
	State         State
	TimeoutMillis int32
	// StartMillis is the start time, in Unix milliseconds, of the transaction that is open or still
	// ending. It is -1 if there is no such transaction.
	StartMillis int64
}

// UnfinishedTransaction returns the open transaction of t. If none is open, it returns the latest
// ended transaction whose result some participants have not confirmed. Otherwise it returns nil.
func UnfinishedTransaction(t *coordinatorv1.TransactionalState) *coordinatorv1.Transaction {
	if ending := t.GetEnding(); t.GetOpen() == nil && len(ending) > 0 {
		return ending[len(ending)-1]
	}
	return t.GetOpen()
}

// Summarize returns the Summary of t.
func Summarize(t *coordinatorv1.TransactionalState) Summary {
	s := Summary{ID: t.GetId(), Producer: ProducerOf(t.GetProducer()), TimeoutMillis: t.GetTimeoutMs(), StartMillis: -1}
	unfinished := UnfinishedTransaction(t)
	if unfinished != nil {
		s.StartMillis = unfinished.GetStartMs()
	}

	switch {
	case t.GetOpen() != nil:
		s.State = StateOngoing
	case unfinished.GetResult() == Committed:
		s.State = StatePrepareCommit
	case unfinished != nil:
		s.State = StatePrepareAbort
	case t.GetLastResult() == Committed:
		s.State = StateCompleteCommit
	case t.GetLastResult() != NotEnded:
		s.State = StateCompleteAbort
	default:
		s.State = StateEmpty
	}

	return s
}

// reportedState returns t as it is listed and described. t is not modified, and may be nil.
//
// An ended transaction counts as complete if only partitions of deleted topics lack its result.
// The coordinator keeps that result for an undelete, but no client waits for it.
func (c *Coordinator) reportedState(t *coordinatorv1.TransactionalState) *coordinatorv1.TransactionalState {
	isRunning := func(g uint64) bool { return c.cfg.Cluster.GroupStatus(raftcore.GroupID(g)) == GroupRunning }
	isComplete := func(e *coordinatorv1.Transaction) bool {
		return !slices.ContainsFunc(e.GetParticipants(), isRunning)
	}

	t = c.withConfirmationsApplied(t)
	if slices.ContainsFunc(t.GetEnding(), isComplete) {
		t = proto.CloneOf(t)
		t.Ending = slices.DeleteFunc(t.Ending, isComplete)
	}
	return t
}

// ListRequest asks for the summaries of all transactional IDs of a coordinator, in no particular
// order. It is cheaper for the replica's goroutine than a DescribeRequest for all transactional
// IDs.
type ListRequest struct {
	// Filter selects the summaries to return. It runs on the replica's goroutine, so it must be fast.
	Filter func(Summary) bool
	Reply  func([]Summary, error)
}

// Refuse implements Request.
func (r *ListRequest) Refuse(err error) { r.Reply(nil, err) }

func (r *ListRequest) executeOn(c *Coordinator) {
	c.afterConfirmingLeadership(func(err error) {
		if err != nil {
			r.Refuse(err)
			return
		}

		var selected []Summary
		for _, t := range c.state.byID { // the reply has no particular order
			if s := Summarize(c.reportedState(t)); r.Filter(s) {
				selected = append(selected, s)
			}
		}
		r.Reply(selected, nil)
	})
}
