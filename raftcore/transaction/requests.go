package transaction

import (
	"slices"

	"google.golang.org/protobuf/proto"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// Request is a client's request to a Coordinator. Its Reply function is called exactly once and
// must not block.
type Request interface {
	// Refuse replies with an error.
	Refuse(error)
	executeOn(*Coordinator)
}

// InitRequest is Kafka's InitProducerId with a transactional ID. It aborts the open transaction and
// fences earlier producers. The coordinator replies once all participants (such as partitions) have
// stored the abort.
type InitRequest struct {
	ID            string
	TimeoutMillis int32
	// Producer is the current ID and epoch of a producer that re-initializes to get a new epoch
	// (KIP-360). It is NoProducer for a new producer.
	Producer Producer
	// SpareProducerID is an unused producer ID that the coordinator may assign. If it is nil and
	// the coordinator needs one, the request fails with ErrNeedsProducerID.
	SpareProducerID *int64
	Connection      Connection
	Reply           func(Producer, error)
}

// AddRequest is Kafka's AddPartitionsToTxn or AddOffsetsToTxn. It adds the Raft groups in
// Participants to the transaction, either all of them or none.
type AddRequest struct {
	ID           string
	Producer     Producer
	Participants []raftcore.GroupID
	Connection   Connection
	Reply        func(error)
}

// EndRequest is Kafka's EndTxn. The reply has the producer ID and epoch for the next transaction.
type EndRequest struct {
	ID       string
	Producer Producer
	Commit   bool
	// RaiseEpoch gives the producer a new epoch when the transaction ends, as in version 2 of
	// Kafka's transaction protocol (KIP-890).
	RaiseEpoch bool
	// AwaitParticipants delays the reply until all participants have stored the result. If that
	// takes too long, the error is ErrPreviousTxnStillEnding, and the request can be repeated.
	AwaitParticipants bool
	SpareProducerID   *int64 // an unused producer ID in case the epochs run out, or nil
	Connection        Connection
	Reply             func(Producer, error)
}

// AbortRequest is an operator's request to abort the open transaction of a transactional ID. It
// fails with ErrInvalidState if no transaction is open.
type AbortRequest struct {
	ID string
	// Producer, unless it is NoProducer, restricts the abort to a transaction of this producer.
	Producer Producer
	// Sequence, if not 0, restricts the abort to one transaction of the transactional ID. It is the
	// Sequence field of that transaction's TransactionNumber.
	Sequence uint64
	Reply    func(error)
}

// DescribeRequest asks for the state of the given transactional IDs, or of all if IDs is nil. The
// reply omits unknown IDs. It holds copies, which the caller may keep and modify.
type DescribeRequest struct {
	IDs []string
	// Filter, if set, selects the states to return. It runs on the replica's goroutine, so it must
	// be fast, and must not keep or modify its argument.
	Filter func(*coordinatorv1.TransactionalState) bool
	Reply  func([]*coordinatorv1.TransactionalState, error)
}

// Refuse implements Request.
func (r *InitRequest) Refuse(err error) { r.Reply(NoProducer, err) }

// Refuse implements Request.
func (r *AddRequest) Refuse(err error) { r.Reply(err) }

// Refuse implements Request.
func (r *EndRequest) Refuse(err error) { r.Reply(NoProducer, err) }

// Refuse implements Request.
func (r *AbortRequest) Refuse(err error) { r.Reply(err) }

// Refuse implements Request.
func (r *DescribeRequest) Refuse(err error) { r.Reply(nil, err) }

func (r *InitRequest) executeOn(c *Coordinator) {
	switch {
	case !IsValidID(r.ID):
		r.Refuse(ErrInvalidID)
	case r.TimeoutMillis <= 0 || int64(r.TimeoutMillis) > c.cfg.Limits.TimeoutMillis:
		r.Refuse(ErrInvalidTimeout)
	case c.state.byID[r.ID] == nil && len(c.state.byID) >= c.idsMax():
		c.cfg.Counters.RejectedByLimit.Add(1)
		r.Refuse(ErrTooManyIDs)
	default:
		c.connections.recordRequest(r.ID, r.Producer, r.Connection)
		op := &coordinatorv1.TransactionCommand_Init_{
			Init: &coordinatorv1.TransactionCommand_Init{TimeoutMs: r.TimeoutMillis, Producer: r.Producer.Proto()},
		}
		c.proposeAndReply(
			&coordinatorv1.TransactionCommand{Id: r.ID, SpareProducerId: r.SpareProducerID, Operation: op}, true,
			r.Reply)
	}
}

func (r *AddRequest) executeOn(c *Coordinator) {
	if !IsValidID(r.ID) {
		r.Refuse(ErrInvalidID)
		return
	}

	c.connections.recordRequest(r.ID, r.Producer, r.Connection)
	groups := make([]uint64, len(r.Participants))
	for i, g := range r.Participants {
		groups[i] = uint64(g)
	}

	slices.Sort(groups)
	groups = slices.Compact(groups)
	c.awaitConfirmations(r.ID, groups, func(err error) {
		if err != nil {
			r.Refuse(err)
			return
		}
		c.addParticipants(r.ID, r.Producer.Proto(), groups, r.Reply)
	})
}

func (r *EndRequest) executeOn(c *Coordinator) {
	if !IsValidID(r.ID) {
		r.Refuse(ErrInvalidID)
		return
	}

	err := c.connections.rejectIfDelayed(r.ID, r.Producer, r.Connection, c.state.byID[r.ID].GetOpen() != nil)
	if err != nil {
		r.Refuse(err)
		return
	}

	op := &coordinatorv1.TransactionCommand_End_{
		End: &coordinatorv1.TransactionCommand_End{
			Producer:   r.Producer.Proto(),
			Commit:     r.Commit,
			RaiseEpoch: r.RaiseEpoch,
		},
	}

	c.proposeAndReply(&coordinatorv1.TransactionCommand{Id: r.ID, SpareProducerId: r.SpareProducerID, Operation: op},
		r.AwaitParticipants, r.Reply)
}

func (r *AbortRequest) executeOn(c *Coordinator) {
	c.afterConfirmingLeadership(func(err error) {
		switch t := c.state.byID[r.ID]; {
		case err != nil:
			r.Refuse(err)
		case t == nil:
			r.Refuse(ErrUnknownID)
		case t.GetOpen() == nil || r.Producer != NoProducer && r.Producer != ProducerOf(t.GetOpen().GetProducer()):
			r.Refuse(ErrInvalidState)
		case r.Sequence != 0 && r.Sequence != t.GetOpen().GetNumber().GetSequence():
			r.Refuse(ErrInvalidState)
		default:
			c.forceAbort(t, &c.cfg.Counters.AbortedByOperator, r.Reply)
		}
	})
}

func (r *DescribeRequest) executeOn(c *Coordinator) {
	c.afterConfirmingLeadership(func(err error) {
		if err != nil {
			r.Refuse(err)
			return
		}

		var states, copies []*coordinatorv1.TransactionalState
		if r.IDs == nil {
			states = c.state.All()
		}

		for _, id := range r.IDs {
			states = append(states, c.state.byID[id])
		}

		for _, t := range states {
			t = c.reportedState(t)
			if t != nil && (r.Filter == nil || r.Filter(t)) {
				copies = append(copies, proto.CloneOf(t))
			}
		}

		r.Reply(copies, nil)
	})
}
