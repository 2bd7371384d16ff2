package transactions

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"strings"
	"sync"

	"github.com/multiraftd/multiraftd/actors"
	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/transaction"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

// List returns the transactional IDs that filter selects, from all coordinators that this node
// leads. filter runs on a replica's goroutine, so it must be fast.
//
// List fails if a coordinator has a replica on this node but no leader. No node would list that
// coordinator's IDs, so the combined list from all nodes would be incomplete.
func (s *LocalTransactions) List(
	ctx context.Context, filter func(transaction.Summary) bool,
) (all []transaction.Summary, err error) {
	table := s.deps.Backend.Table()
	for _, p := range table.Meta.Coordinators().GetPartitions() {
		h, ok := table.Replica(raftcore.GroupID(p.GetGroupId()))
		if !ok {
			continue
		}

		switch leader := s.deps.Backend.Leader(h.Group).Node; leader {
		case 0:
			return nil, reason.Errorf(reason.NoLeader,
				"cannot list the transactions: the coordinator in Raft group %d has no leader", h.Group)
		case s.deps.Backend.Node():
			summaries, err := listCoordinatorTransactions(ctx, s.deps, h.Group, filter)
			if err != nil {
				return nil, err
			}
			all = append(all, summaries...)
		}
	}

	return all, nil
}

func listCoordinatorTransactions(
	ctx context.Context, d *request.Deps, g raftcore.GroupID, filter func(transaction.Summary) bool,
) ([]transaction.Summary, error) {
	return request.CallReplica(ctx, d, g, func(reply func([]transaction.Summary, error)) actors.Request {
		return &actors.TransactionRequest{Request: &transaction.ListRequest{Filter: filter, Reply: reply}}
	})
}

// Describe is like TransactionAdmin.DescribeTransaction, but fails unless this node leads the
// coordinator. The error for an unknown ID is transaction.ErrUnknownID.
func (s *LocalTransactions) Describe(ctx context.Context, id string) (*multiraftv1.DescribeTransactionResponse, error) {
	g, err := s.CoordinatorGroup(id)
	if err == nil {
		_, err = s.deps.Routes.FindLeader(s.deps.Backend.Table(), g, request.Origin{NoForward: true})
	}
	if err != nil {
		return nil, err
	}
	return describeTransaction(ctx, s.deps, g, id)
}

// Abort aborts the open transaction of a transactional ID, on whichever node leads its coordinator.
// A nonzero sequence makes the abort conditional: it must equal the sequence number that
// DescribeTransaction reports for the open transaction.
func (s *LocalTransactions) Abort(ctx context.Context, id string, sequence uint64) error {
	_, err := (&TransactionAdmin{s.deps}).AbortTransaction(ctx, &multiraftv1.AbortTransactionRequest{
		TransactionalId: id,
		Sequence:        sequence,
	})
	return err
}

// describeTransaction returns the state of the given transactional ID. Raft group g is that ID's
// coordinator, and this node must lead it. The result omits the topics for which the caller lacks
// the Describe permission.
func describeTransaction(
	ctx context.Context, d *request.Deps, g raftcore.GroupID, id string,
) (*multiraftv1.DescribeTransactionResponse, error) {
	states, err := request.CallReplica(ctx, d, g,
		func(reply func([]*coordinatorv1.TransactionalState, error)) actors.Request {
			return &actors.TransactionRequest{Request: &transaction.DescribeRequest{IDs: []string{id}, Reply: reply}}
		})
	if err != nil || len(states) == 0 {
		return nil, cmp.Or(err, error(transaction.ErrUnknownID))
	}

	unfinished := transaction.UnfinishedTransaction(states[0])
	meta := d.Backend.Table().Meta
	resp := &multiraftv1.DescribeTransactionResponse{
		Transaction: transactionSummaryToAPI(transaction.Summarize(states[0]), d.Backend.Node()),
		Sequence:    unfinished.GetNumber().GetSequence(),
	}
	byName := map[string]*multiraftv1.DescribeTransactionResponse_Topic{}

	for _, participant := range unfinished.GetParticipants() {
		switch t, p, ok := meta.Partition(raftcore.GroupID(participant)); {
		case !ok: // the topic is deleted
		case t.GetTopicId() == meta.Coordinators().GetTopicId():
			resp.HasOffsets = true
		case byName[t.GetName()] != nil:
			byName[t.GetName()].Partitions = append(byName[t.GetName()].Partitions, p)
		case d.Config.Authorizer.Sees(ctx, acl.Resource{Kind: acl.Topic, Name: t.GetName()}):
			byName[t.GetName()] = &multiraftv1.DescribeTransactionResponse_Topic{
				Name:       t.GetName(),
				Partitions: []uint32{p},
			}
			resp.Topics = append(resp.Topics, byName[t.GetName()])
		}
	}

	return resp, nil
}

func transactionSummaryToAPI(s transaction.Summary, coordinator raftcore.NodeID) *multiraftv1.TransactionSummary {
	t := &multiraftv1.TransactionSummary{
		TransactionalId: s.ID,
		State:           string(s.State),
		ProducerId:      s.Producer.ID,
		ProducerEpoch:   int32(s.Producer.Epoch),
		TimeoutMs:       s.TimeoutMillis,
		Coordinator:     uint64(coordinator),
	}

	if s.StartMillis >= 0 {
		t.StartMs = new(s.StartMillis)
	}
	return t
}

// TransactionAdmin lists, describes and aborts transactions, on whichever node coordinates them.
// Its responses omit the transactional IDs and topics for which the caller lacks the Describe
// permission.
type TransactionAdmin struct{ deps *request.Deps }

// NewAdmin returns the TransactionAdmin of a node.
func NewAdmin(d *request.Deps) *TransactionAdmin { return &TransactionAdmin{deps: d} }

// listedTransactionsMax limits the entries in a ListTransactions response. The response then fits
// in gRPC's default message size, even if every transactional ID has the maximum length.
const listedTransactionsMax = 2000

// ListTransactions lists the transactional IDs of all coordinators.
func (s *TransactionAdmin) ListTransactions(
	ctx context.Context, req *multiraftv1.ListTransactionsRequest,
) (*multiraftv1.ListTransactionsResponse, error) {
	ctx, endCall, err := request.BeginCall(ctx, s.deps.CallTracker)
	if err != nil {
		return nil, err
	}
	defer endCall()

	count := len(s.deps.Backend.Table().Meta.Coordinators().GetPartitions())
	switch {
	case count == 0:
		return nil, request.NoCoordinators()
	case len(req.GetPrefix()) > transaction.IDBytesMax:
		return nil, reason.InvalidField("prefix",
			"the prefix is longer than a transactional ID, which has at most %d bytes", transaction.IDBytesMax)
	case req.Coordinator != nil && int64(req.GetCoordinator()) >= int64(count):
		return nil, reason.InvalidField("coordinator",
			"the coordinator index is out of range: the cluster has %d coordinators, numbered from 0", count)
	case req.Coordinator != nil:
		return s.listFromOneCoordinator(ctx, req)
	}

	responses := make([]*multiraftv1.ListTransactionsResponse, count)
	errs := make([]error, count)
	var wg sync.WaitGroup
	for i := range count {
		wg.Go(func() {
			responses[i], errs[i] = s.listFromOneCoordinator(ctx, &multiraftv1.ListTransactionsRequest{
				Prefix:      req.GetPrefix(),
				IncludeIdle: req.GetIncludeIdle(),
				Coordinator: new(uint32(i)),
			})
		})
	}

	wg.Wait()
	if err := cmp.Or(errs...); err != nil {
		return nil, err
	}

	merged := &multiraftv1.ListTransactionsResponse{}
	for _, r := range responses {
		merged.Transactions, merged.Omitted =
			append(merged.Transactions, r.GetTransactions()...), merged.GetOmitted()+r.GetOmitted()
	}

	sortAndLimitTransactions(merged)
	return merged, nil
}

func (s *TransactionAdmin) listFromOneCoordinator(
	ctx context.Context, req *multiraftv1.ListTransactionsRequest,
) (*multiraftv1.ListTransactionsResponse, error) {
	g := raftcore.GroupID(s.deps.Backend.Table().Meta.Coordinators().GetPartitions()[req.GetCoordinator()].GetGroupId())
	gate := s.deps.Config.Authorizer
	return request.RunAtLeader(ctx, s.deps.Routes, g, request.ConnLostSafeToRetry, req,
		func(ctx context.Context, _ *dispatch.ReplicaHandle) (*multiraftv1.ListTransactionsResponse, error) {
			all, err := listCoordinatorTransactions(ctx, s.deps, g, func(t transaction.Summary) bool {
				return (req.GetIncludeIdle() || t.StartMillis >= 0) && strings.HasPrefix(t.ID, req.GetPrefix())
			})
			resp := &multiraftv1.ListTransactionsResponse{}

			for _, t := range all {
				if gate.Sees(ctx, acl.Resource{Kind: acl.TransactionalID, Name: t.ID}) {
					resp.Transactions = append(resp.Transactions, transactionSummaryToAPI(t, s.deps.Backend.Node()))
				}
			}

			sortAndLimitTransactions(resp)
			return resp, cmp.Or(err, gate.CheckCurrent(ctx, acl.Resource{Kind: acl.TransactionalID, Name: acl.AnyName}))
		})
}

// sortAndLimitTransactions sorts the list with the oldest transactions first, and the transactional
// IDs without a transaction last. It drops the entries beyond listedTransactionsMax and counts them
// as omitted.
func sortAndLimitTransactions(resp *multiraftv1.ListTransactionsResponse) {
	start := func(t *multiraftv1.TransactionSummary) int64 { return cmp.Or(t.GetStartMs(), math.MaxInt64) }
	slices.SortFunc(resp.Transactions, func(a, b *multiraftv1.TransactionSummary) int {
		return cmp.Or(cmp.Compare(start(a), start(b)), cmp.Compare(a.GetTransactionalId(), b.GetTransactionalId()))
	})
	if excess := len(resp.Transactions) - listedTransactionsMax; excess > 0 {
		resp.Transactions, resp.Omitted =
			slices.Clone(resp.Transactions[:listedTransactionsMax]), resp.GetOmitted()+uint32(excess)
	}
}

func (s *TransactionAdmin) coordinatorRaftGroup(id string) (raftcore.GroupID, error) {
	if !transaction.IsValidID(id) {
		return 0, reason.InvalidField("transactional_id", "%v", transaction.ErrInvalidID)
	}
	return (&LocalTransactions{deps: s.deps}).CoordinatorGroup(id)
}

// DescribeTransaction returns the state of a transactional ID.
func (s *TransactionAdmin) DescribeTransaction(
	ctx context.Context, req *multiraftv1.DescribeTransactionRequest,
) (*multiraftv1.DescribeTransactionResponse, error) {
	ctx, endCall, err := request.BeginCall(ctx, s.deps.CallTracker)
	if err != nil {
		return nil, err
	}
	defer endCall()

	g, err := s.coordinatorRaftGroup(req.GetTransactionalId())
	if err != nil {
		return nil, err
	}

	return request.RunAtLeader(ctx, s.deps.Routes, g, request.ConnLostSafeToRetry, req,
		func(ctx context.Context, _ *dispatch.ReplicaHandle) (*multiraftv1.DescribeTransactionResponse, error) {
			return describeTransaction(ctx, s.deps, g, req.GetTransactionalId())
		})
}

// AbortTransaction aborts the open transaction of a transactional ID.
func (s *TransactionAdmin) AbortTransaction(
	ctx context.Context, req *multiraftv1.AbortTransactionRequest,
) (*multiraftv1.AbortTransactionResponse, error) {
	ctx, endCall, err := request.BeginCall(ctx, s.deps.CallTracker)
	if err != nil {
		return nil, err
	}
	defer endCall()

	g, err := s.coordinatorRaftGroup(req.GetTransactionalId())
	if err != nil {
		return nil, err
	}

	return request.RunAtLeader(ctx, s.deps.Routes, g, request.ConnLostOutcomeUnknown, req,
		func(ctx context.Context, _ *dispatch.ReplicaHandle) (*multiraftv1.AbortTransactionResponse, error) {
			_, err := request.CallReplica(ctx, s.deps, g, func(reply func(struct{}, error)) actors.Request {
				return &actors.TransactionRequest{
					Request: &transaction.AbortRequest{
						ID:       req.GetTransactionalId(),
						Producer: transaction.NoProducer,
						Sequence: req.GetSequence(),
						Reply:    func(err error) { reply(struct{}{}, err) },
					},
				}
			})
			if errors.Is(err, transaction.ErrInvalidState) {
				err = reason.Errorf(reason.InvalidTransactionState,
					"no transaction is open, or the selected one has ended")
			}
			return &multiraftv1.AbortTransactionResponse{}, err
		})
}
