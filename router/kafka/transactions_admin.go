package kafka

import (
	"cmp"
	"context"
	"regexp"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/transaction"
)

// describedProducersMax limits the producers without an open transaction in one DescribeProducers
// response. A single partition can have millions.
const describedProducersMax = 100_000

// describeProducers serves DescribeProducers. The partitions get equal shares of
// describedProducersMax.
func (h *transactionHandler) describeProducers(ctx context.Context, req *kmsg.DescribeProducersRequest) kmsg.Response {
	topics, _ := mergeRepeatedPartitions(req.Topics,
		func(t *kmsg.DescribeProducersRequestTopic) (string, *[]int32) { return t.Topic, &t.Partitions },
		func(p int32) int32 { return p })
	var found partitionLookupQueue
	for _, t := range topics {
		denied := h.authorizer.authorizeTopic(ctx, req, t.Topic)
		for _, p := range t.Partitions {
			if denied != nil {
				found.add(nil, denied)
				continue
			}
			found.add(h.broker.Led(t.Topic, p))
		}
	}
	h.broker.Confirm(ctx, found.partitions...)
	resp, share := kmsg.NewPtrDescribeProducersResponse(), describedProducersMax/max(1, len(found.partitions))
	for _, t := range topics {
		topic := kmsg.DescribeProducersResponseTopic{Topic: t.Topic}
		for _, p := range t.Partitions {
			var producers []partition.ProducerState
			led, err := found.popResult()
			if err == nil {
				producers, err = led.Producers(ctx, share)
			}
			got := kmsg.DescribeProducersResponseTopicPartition{Partition: p}
			got.ErrorCode, got.ErrorMessage = codeAndMessage(err)
			for _, s := range producers {
				got.ActiveProducers = append(got.ActiveProducers, kmsg.DescribeProducersResponseTopicPartitionActiveProducer{
					ProducerID: s.ID, ProducerEpoch: int32(s.Epoch), LastSequence: s.LastSequence, LastTimestamp: s.LastAppendMillis,
					CoordinatorEpoch: -1, CurrentTxnStartOffset: int64(s.TransactionStart),
				})
			}
			topic.Partitions = append(topic.Partitions, got)
		}
		resp.Topics = append(resp.Topics, topic)
	}
	return resp
}

// kafkaTransactionStates lists the states that a ListTransactions filter may name. The last two never
// occur here.
var kafkaTransactionStates = []transaction.State{
	transaction.StateEmpty, transaction.StateOngoing, transaction.StatePrepareCommit, transaction.StatePrepareAbort,
	transaction.StateCompleteCommit, transaction.StateCompleteAbort, "PrepareEpochFence", "Dead",
}

// listTransactions lists only the transactional IDs that this node coordinates. Clients query every
// node.
func (h *transactionHandler) listTransactions(ctx context.Context, req *kmsg.ListTransactionsRequest) kmsg.Response {
	ctx, cancel := context.WithTimeout(ctx, coordinatorTimeout)
	defer cancel()
	resp := kmsg.NewPtrListTransactionsResponse()
	var pattern *regexp.Regexp
	if text := stringOrEmpty(req.TransactionalIDPattern); text != "" {
		var err error
		if pattern, err = coordinator.CompilePattern(text); err != nil {
			resp.ErrorCode = kerr.InvalidRegularExpression.Code
			return resp
		}
	}
	filter, unknownStates := listTransactionsFilter(req, time.Now().UnixMilli())
	all, err := h.broker.Transactions().List(ctx, filter)
	gate := h.authorizer.accessGate
	// Patterns and ACLs are too slow to be evaluated on the coordinator's goroutine.
	all = slices.DeleteFunc(all, func(s transaction.Summary) bool {
		return ctx.Err() != nil || !gate.Sees(ctx, acl.Resource{Kind: acl.TransactionalID, Name: s.ID}) || pattern != nil && !pattern.MatchString(s.ID)
	})
	if cmp.Or(err, ctx.Err(), gate.CheckCurrent(ctx, acl.Resource{Kind: acl.TransactionalID, Name: acl.AnyName})) != nil {
		resp.ErrorCode = kerr.CoordinatorLoadInProgress.Code // the only code after which admin clients retry
		return resp
	}
	slices.SortFunc(all, func(a, b transaction.Summary) int { return cmp.Compare(a.ID, b.ID) })
	resp.UnknownStateFilters = unknownStates
	for _, s := range all {
		resp.TransactionStates = append(resp.TransactionStates, kmsg.ListTransactionsResponseTransactionState{TransactionalID: s.ID, ProducerID: s.Producer.ID, TransactionState: string(s.State)})
	}
	return resp
}

// listTransactionsFilter combines the request's filters by state, producer ID and duration. It also
// returns the state names that Kafka does not have. Only an unfinished transaction has a duration.
func listTransactionsFilter(req *kmsg.ListTransactionsRequest, nowMillis int64) (filter func(transaction.Summary) bool, unknownStates []string) {
	states, producers, millis := map[transaction.State]bool{}, map[int64]bool{}, req.DurationFilterMillis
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
