package txn

import (
	"cmp"
	"context"
	"regexp"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/internal/async"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/transaction"
	"github.com/multiraftd/multiraftd/router/broker/audit"
	"github.com/multiraftd/multiraftd/router/kafka/internal/handler"
	"github.com/multiraftd/multiraftd/router/reason"
)

// coordinatorTimeout is the timeout for admin requests to the transaction coordinators.
const coordinatorTimeout = 30 * time.Second

// describedProducersMax limits how many producers one DescribeProducers response lists, because a
// single partition can have millions. Producers that have an open transaction do not count toward
// the limit.
const describedProducersMax = 100_000

// DescribeProducers serves DescribeProducers. The limit describedProducersMax is divided equally
// among the requested partitions. As in Kafka, a follower responds from its own replica.
func (h *Handler) DescribeProducers(ctx context.Context, req *kmsg.DescribeProducersRequest) kmsg.Response {
	topics, _ := handler.MergeRepeatedPartitions(req.Topics,
		func(t *kmsg.DescribeProducersRequestTopic) (string, *[]int32) { return t.Topic, &t.Partitions },
		func(p int32) int32 { return p })
	var found handler.PartitionLookupResults

	for _, t := range topics {
		denied := h.authorizer.AuthorizeTopic(ctx, req, t.Topic)
		for _, p := range t.Partitions {
			if denied != nil {
				found.Add(nil, denied)
				continue
			}
			found.Add(h.broker.LeaderPartition(t.Topic, p))
		}
	}

	h.broker.Confirm(ctx, found.Partitions...)
	resp := kmsg.NewPtrDescribeProducersResponse()
	share := describedProducersMax / max(1, len(found.Partitions))
	var messages handler.MessageLimiter

	for _, t := range topics {
		topic := kmsg.DescribeProducersResponseTopic{Topic: t.Topic}
		for _, p := range t.Partitions {
			var producers []partition.ProducerState
			led, err := found.PopResult()
			switch r := reason.FromError(err); {
			case err == nil:
				producers, err = led.Producers(ctx, share)
			case r == reason.NotLeader || r == reason.NoLeader:
				if follower := h.broker.LocalFollower(t.Topic, p); follower != nil {
					producers, err = follower.Producers(ctx, share)
				}
			}

			got := kmsg.DescribeProducersResponseTopicPartition{Partition: p}
			got.ErrorCode, got.ErrorMessage = messages.WithMessage(err)
			for _, s := range producers {
				got.ActiveProducers = append(got.ActiveProducers,
					kmsg.DescribeProducersResponseTopicPartitionActiveProducer{
						ProducerID:            s.ID,
						ProducerEpoch:         int32(s.Epoch),
						LastSequence:          s.LastSequence,
						LastTimestamp:         s.LastAppendMillis,
						CoordinatorEpoch:      coordinatorEpoch(s),
						CurrentTxnStartOffset: int64(s.TransactionStart),
					})
			}

			topic.Partitions = append(topic.Partitions, got)
		}
		resp.Topics = append(resp.Topics, topic)
	}

	return resp
}

// coordinatorEpoch returns the value that an admin client needs to abort the producer's open
// transaction, or -1 if there is none. WriteTxnMarkers ignores it.
func coordinatorEpoch(p partition.ProducerState) int32 {
	if p.TransactionStart < 0 {
		return -1
	}
	return 0
}

// kafkaTransactionStates lists the states that a ListTransactions filter may name. This server
// never reports PrepareEpochFence or Dead.
var kafkaTransactionStates = []transaction.State{
	transaction.StateEmpty, transaction.StateOngoing, transaction.StatePrepareCommit, transaction.StatePrepareAbort,
	transaction.StateCompleteCommit, transaction.StateCompleteAbort, "PrepareEpochFence", "Dead",
}

// ListTransactions lists only the transactional IDs that this node coordinates. Clients query every
// node.
func (h *Handler) ListTransactions(ctx context.Context, req *kmsg.ListTransactionsRequest) kmsg.Response {
	ctx, cancel := context.WithTimeout(ctx, coordinatorTimeout)
	defer cancel()

	resp := kmsg.NewPtrListTransactionsResponse()
	var pattern *regexp.Regexp
	if text := handler.StringOrEmpty(req.TransactionalIDPattern); text != "" {
		var err error
		pattern, err = coordinator.CompilePattern(text)
		if err != nil {
			resp.ErrorCode = kerr.InvalidRegularExpression.Code
			return resp
		}
	}

	filter, unknownStates := listTransactionsFilter(req, time.Now().UnixMilli())
	all, err := h.broker.Transactions().List(ctx, filter)
	gate := h.authorizer.Access

	// Filter by ID pattern and ACL here. Both checks are too slow to run in filter, which is called
	// on the coordinator's goroutine.
	all = slices.DeleteFunc(all, func(s transaction.Summary) bool {
		return ctx.Err() != nil || !gate.Sees(ctx, acl.Resource{Kind: acl.TransactionalID, Name: s.ID}) ||
			pattern != nil && !pattern.MatchString(s.ID)
	})

	if cmp.Or(err, ctx.Err(), gate.CheckCurrent(ctx, acl.Resource{
		Kind: acl.TransactionalID,
		Name: acl.AnyName,
	})) != nil {
		resp.ErrorCode = kerr.CoordinatorLoadInProgress.Code // the only code after which admin clients retry
		return resp
	}

	slices.SortFunc(all, func(a, b transaction.Summary) int { return cmp.Compare(a.ID, b.ID) })
	resp.UnknownStateFilters = unknownStates
	for _, s := range all {
		resp.TransactionStates = append(resp.TransactionStates, kmsg.ListTransactionsResponseTransactionState{
			TransactionalID:  s.ID,
			ProducerID:       s.Producer.ID,
			TransactionState: string(s.State),
		})
	}

	return resp
}

// listTransactionsFilter combines the request's state, producer ID and duration filters into one
// function. A duration filter matches only unfinished transactions. The second result lists the
// requested state names that Kafka does not define.
func listTransactionsFilter(
	req *kmsg.ListTransactionsRequest, nowMillis int64,
) (filter func(transaction.Summary) bool, unknownStates []string) {
	states := map[transaction.State]bool{}
	producers := map[int64]bool{}
	millis := req.DurationFilterMillis
	for _, name := range req.StateFilters {
		if !states[transaction.State(name)] && !slices.Contains(kafkaTransactionStates, transaction.State(name)) {
			unknownStates = append(unknownStates, name)
		}
		states[transaction.State(name)] = true
	}

	for _, id := range req.ProducerIDFilters {
		producers[id] = true
	}

	return func(s transaction.Summary) bool {
		return (len(states) == 0 || states[s.State]) && (len(producers) == 0 || producers[s.Producer.ID]) &&
			(millis < 0 || s.StartMillis >= 0 && nowMillis-s.StartMillis > millis)
	}, unknownStates
}

// concurrentDescriptionsMax is how many transactional IDs of one request are described at a time. Those of
// one coordinator share a ReadIndex request.
const concurrentDescriptionsMax = 256

// DescribeTransactions describes transactional IDs that this node coordinates.
func (h *Handler) DescribeTransactions(
	ctx context.Context, req *kmsg.DescribeTransactionsRequest,
) kmsg.Response {
	ctx, cancel := context.WithTimeout(ctx, coordinatorTimeout)
	defer cancel()

	resp := kmsg.NewPtrDescribeTransactionsResponse()
	mentions := handler.RepeatCounter[string]{}
	errs := make([]error, len(req.TransactionalIDs))
	for i, id := range req.TransactionalIDs {
		errs[i] = cmp.Or(h.authorizer.AuthorizeTransactionalID(ctx, req, id), mentions.Add(id))
	}

	resp.TransactionStates = make([]kmsg.DescribeTransactionsResponseTransactionState, len(errs))
	async.ForEach(concurrentDescriptionsMax, len(errs), func(i int) {
		var d *multiraftv1.DescribeTransactionResponse
		id, err := req.TransactionalIDs[i], cmp.Or(errs[i], ctx.Err())
		if err == nil && id == "" {
			err = transaction.ErrInvalidID
		}
		if err == nil {
			d, err = h.broker.Transactions().Describe(ctx, id)
		}

		got := kmsg.DescribeTransactionsResponseTransactionState{
			TransactionalID: id,
			ErrorCode:       transactionErrorCode(req, err),
		}

		if t := d.GetTransaction(); t != nil {
			got.State = t.GetState()
			got.TimeoutMillis = t.GetTimeoutMs()
			got.StartTimestamp = cmp.Or(t.GetStartMs(), -1)
			got.ProducerID = t.GetProducerId()
			got.ProducerEpoch = int16(t.GetProducerEpoch())
		}

		for _, t := range d.GetTopics() {
			topic := kmsg.DescribeTransactionsResponseTransactionStateTopic{Topic: t.GetName()}
			for _, p := range t.GetPartitions() {
				topic.Partitions = append(topic.Partitions, int32(p))
			}
			got.Topics = append(got.Topics, topic)
		}

		resp.TransactionStates[i] = got
	})

	return resp
}

var (
	errCommitMarker = handler.NewError(kerr.InvalidRequest.Code,
		"cannot write a commit marker: only a transaction's producer can commit it")
	errMarkerEpochMismatch = handler.NewError(kerr.InvalidProducerEpoch.Code,
		"cannot abort the transaction: it has another producer epoch")
)

// txnAbortRequest serves one WriteTxnMarkers request. Even if the request has duplicates, it reads
// the transaction state of each partition only once, and aborts each transaction only once.
type txnAbortRequest struct {
	partitionsProcessed int // number of partitions processed so far, including duplicates
	handler             *Handler
	authorizationErr    error
	txnStateByPartition map[markerPartition]*transaction.ParticipantState
	abortResults        map[transactionToAbort]error
}

type markerPartition struct {
	topic  string
	number int32
}

type transactionToAbort struct {
	id       string
	sequence uint64
}

// WriteTxnMarkers serves WriteTxnMarkers, with which admin clients abort a transaction in one
// partition. Aborting in only one partition would break atomicity, so the coordinator aborts the
// whole transaction instead.
func (h *Handler) WriteTxnMarkers(ctx context.Context, req *kmsg.WriteTxnMarkersRequest) kmsg.Response {
	ctx, cancel := context.WithTimeout(ctx, coordinatorTimeout)
	defer cancel()

	w := txnAbortRequest{
		handler:             h,
		authorizationErr:    h.authorizer.AuthorizeCluster(ctx, req),
		txnStateByPartition: map[markerPartition]*transaction.ParticipantState{},
		abortResults:        map[transactionToAbort]error{},
	}

	resp := kmsg.NewPtrWriteTxnMarkersResponse()
	for _, m := range req.Markers {
		marker := kmsg.WriteTxnMarkersResponseMarker{ProducerID: m.ProducerID}
		for _, t := range m.Topics {
			topic := kmsg.WriteTxnMarkersResponseMarkerTopic{Topic: t.Topic}
			for _, p := range t.Partitions {
				code, _ := handler.CodeWithMessage(w.abort(ctx, m, markerPartition{t.Topic, p}))
				topic.Partitions = append(topic.Partitions, kmsg.WriteTxnMarkersResponseMarkerTopicPartition{
					Partition: p,
					ErrorCode: code,
				})
			}
			marker.Topics = append(marker.Topics, topic)
		}
		resp.Markers = append(resp.Markers, marker)
	}

	return resp
}

var errTooManyMarkers = handler.NewError(kerr.InvalidRequest.Code,
	"the request names more partitions than a transaction can have")

// abort aborts the transaction that the producer in marker m has open in partition p. As in Kafka,
// it succeeds if the producer has no open transaction there.
func (w *txnAbortRequest) abort(ctx context.Context, m kmsg.WriteTxnMarkersRequestMarker, p markerPartition) error {
	w.partitionsProcessed++
	if w.partitionsProcessed > transaction.ParticipantsMax {
		return errTooManyMarkers
	}

	t, err := w.findTransaction(ctx, m, p)
	if t.id == "" {
		auditTransactionAbort(ctx,
			audit.NewAction(audit.AbortTransaction, audit.PartitionTarget(audit.TopicTarget(p.topic), p.number)).
				WithDetail("producer_id", m.ProducerID), err)
		return err
	}

	if _, isRepeated := w.abortResults[t]; !isRepeated {
		err := w.handler.broker.Transactions().Abort(ctx, t.id, t.sequence)
		if r := reason.FromError(err); err != nil && (r == reason.Unspecified || r == reason.OutcomeUnknown) {
			err = handler.NewError(kerr.RequestTimedOut.Code, err.Error())
		}
		w.abortResults[t] = err
		auditTransactionAbort(ctx, audit.NewAction(audit.AbortTransaction, audit.TransactionalIDTarget(t.id)), err)
	}

	return w.abortResults[t]
}

// findTransaction returns the transaction that the producer in marker m has open in partition p, or
// the zero value if there is none. One producer epoch can have many transactions, so the result
// also carries the transaction's sequence number. That number keeps an abort from affecting a later
// transaction.
func (w *txnAbortRequest) findTransaction(
	ctx context.Context, m kmsg.WriteTxnMarkersRequestMarker, p markerPartition,
) (none transactionToAbort, err error) {
	switch {
	case w.authorizationErr != nil:
		return none, w.authorizationErr
	case m.Committed:
		return none, errCommitMarker
	case w.txnStateByPartition[p] == nil:
		led, err := w.handler.broker.LeaderPartition(p.topic, p.number)
		if err != nil {
			return none, err
		}
		open, err := led.OpenTransactions(ctx)
		if err != nil {
			return none, err
		}
		w.txnStateByPartition[p] = open
	}

	begin := w.txnStateByPartition[p].Open(m.ProducerID).GetCommand()
	if begin != nil && begin.GetProducer().GetEpoch() != int32(m.ProducerEpoch) {
		return none, errMarkerEpochMismatch
	}
	return transactionToAbort{begin.GetId(), begin.GetNumber().GetSequence()}, nil
}
