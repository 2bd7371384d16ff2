package main

import (
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	transactionTimeoutMillis = 60_000
	isolationReadCommitted   = 1
)

// transactionVersions holds the request versions of a transactional producer.
type transactionVersions struct{ init, addPartitions, addOffsets, produce, commitOffsets, end int16 }

// These are the latest request versions for transaction protocol version 1 and version 2 (KIP-890).
// Version 2 does not need AddPartitionsToTxn or AddOffsetsToTxn.
var (
	transactionV1 = transactionVersions{init: 5, addPartitions: 3, addOffsets: 4, produce: 11, commitOffsets: 4, end: 4}
	transactionV2 = transactionVersions{init: 5, addPartitions: 3, addOffsets: 4, produce: 12, commitOffsets: 5, end: 5}
)

// transactionalProducer builds the requests of one transactional ID. It writes to one topic, and
// commits offsets for the script's "simple" consumer group, which has no members.
type transactionalProducer struct {
	s           *script
	versions    transactionVersions
	topic       *topic
	coordinator route

	transactionalID string
	id              int64
	epoch           int16
	nextSequence    map[int32]int32
}

// newTransactionalProducer initializes a producer with a new transactional ID.
func newTransactionalProducer(s *script, versions transactionVersions, t *topic) *transactionalProducer {
	p := &transactionalProducer{
		s:               s,
		versions:        versions,
		topic:           t,
		transactionalID: s.uniqueName("transaction"),
		id:              -1,
		epoch:           -1,
	}

	s.await("the transaction coordinator serves requests", func() error {
		found, err := call[*kmsg.FindCoordinatorResponse](s.client, s.primaryBroker, p.findCoordinatorRequest(3))
		if err != nil || found.ErrorCode != 0 {
			return fmt.Errorf("got %+v: %v", found, err)
		}

		p.coordinator = route{broker: found.NodeID, role: "transaction coordinator"}
		resp, err := call[*kmsg.EndTxnResponse](s.client, found.NodeID, p.endRequest(false))
		if err != nil {
			return err
		}
		return firstError(resp, kerr.InvalidProducerIDMapping)
	})

	p.updateIDAndEpoch(s.send(p.coordinator, p.initRequest()))
	return p
}

func (p *transactionalProducer) usesTransactionV2() bool { return p.versions.end >= transactionV2.end }

// updateIDAndEpoch updates the producer's ID and epoch from an InitProducerId response. With
// version 2 of the transaction protocol, it also does so from an EndTxn response.
func (p *transactionalProducer) updateIDAndEpoch(resp kmsg.Response) {
	switch resp := resp.(type) {
	case *kmsg.InitProducerIDResponse:
		p.s.must(firstError(resp))
		p.id = resp.ProducerID
		p.epoch = resp.ProducerEpoch
		p.nextSequence = map[int32]int32{}
	case *kmsg.EndTxnResponse:
		p.s.must(firstError(resp))
		if p.usesTransactionV2() {
			p.id = resp.ProducerID
			p.epoch = resp.ProducerEpoch
			p.nextSequence = map[int32]int32{}
		}
	}
}

func (p *transactionalProducer) findCoordinatorRequest(version int16) *kmsg.FindCoordinatorRequest {
	return &kmsg.FindCoordinatorRequest{
		Version:         version,
		CoordinatorType: coordinatorTypeTransaction,
		CoordinatorKey:  p.transactionalID,
		CoordinatorKeys: []string{p.transactionalID},
	}
}

func (p *transactionalProducer) initRequest() *kmsg.InitProducerIDRequest {
	return &kmsg.InitProducerIDRequest{
		Version:                  p.versions.init,
		TransactionalID:          new(p.transactionalID),
		TransactionTimeoutMillis: transactionTimeoutMillis,
		ProducerID:               p.id,
		ProducerEpoch:            p.epoch,
	}
}

func (p *transactionalProducer) addPartitionsRequest(numbers ...int32) *kmsg.AddPartitionsToTxnRequest {
	return &kmsg.AddPartitionsToTxnRequest{
		Version:         p.versions.addPartitions,
		TransactionalID: p.transactionalID,
		ProducerID:      p.id,
		ProducerEpoch:   p.epoch,
		Topics:          []kmsg.AddPartitionsToTxnRequestTopic{{Topic: p.topic.name, Partitions: numbers}},
	}
}

func (p *transactionalProducer) addOffsetsRequest() *kmsg.AddOffsetsToTxnRequest {
	return &kmsg.AddOffsetsToTxnRequest{
		Version:         p.versions.addOffsets,
		TransactionalID: p.transactionalID,
		ProducerID:      p.id,
		ProducerEpoch:   p.epoch,
		Group:           p.s.groups.name(memberlessGroupLabel),
	}
}

// produceRequest returns a request with the partition's next batch, which has one record.
func (p *transactionalProducer) produceRequest(number int32) *kmsg.ProduceRequest {
	b := newBatch(1).withProducer(p.id, p.epoch, p.nextSequence[number])
	b.Attributes |= transactionalBit
	req := produceRequest(p.versions.produce, p.topic, number, b.encode())
	req.TransactionID = new(p.transactionalID)
	return req
}

func (p *transactionalProducer) commitOffsetRequest(offset int64) *kmsg.TxnOffsetCommitRequest {
	return &kmsg.TxnOffsetCommitRequest{
		Version:         p.versions.commitOffsets,
		TransactionalID: p.transactionalID,
		ProducerID:      p.id,
		ProducerEpoch:   p.epoch,
		Group:           p.s.groups.name(memberlessGroupLabel),
		Generation:      -1,
		Topics: []kmsg.TxnOffsetCommitRequestTopic{{
			Topic: p.topic.name,
			Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{
				Offset:      offset,
				LeaderEpoch: -1,
				Metadata:    new("metadata"),
			}},
		}},
	}
}

func (p *transactionalProducer) endRequest(commit bool) *kmsg.EndTxnRequest {
	return &kmsg.EndTxnRequest{
		Version:         p.versions.end,
		TransactionalID: p.transactionalID,
		ProducerID:      p.id,
		ProducerEpoch:   p.epoch,
		Commit:          commit,
	}
}

// send sends one of the producer's requests to the broker that serves it.
func (p *transactionalProducer) send(req kmsg.Request) kmsg.Response {
	switch req := req.(type) {
	case *kmsg.ProduceRequest:
		return p.s.send(routeToLeaderOf(p.topic, req.Topics[0].Partitions[0].Partition), req)
	case *kmsg.TxnOffsetCommitRequest:
		return p.s.send(p.s.routeToCoordinator(), req)
	}
	return p.s.send(p.coordinator, req)
}

// write produces one record to each of the given partitions, within the transaction.
func (p *transactionalProducer) write(numbers ...int32) {
	if !p.usesTransactionV2() {
		p.send(p.addPartitionsRequest(numbers...))
	}
	for _, number := range numbers {
		p.send(p.produceRequest(number))
		p.nextSequence[number]++
	}
}

// commitOffset adds a consumer group's offset commit for partition 0 to the transaction.
func (p *transactionalProducer) commitOffset(offset int64) {
	if !p.usesTransactionV2() {
		p.send(p.addOffsetsRequest())
	}
	p.send(p.commitOffsetRequest(offset))
}

// endTransaction commits or aborts the transaction, and waits until the coordinator has written the
// transaction markers. Before that, Kafka rejects a repeated EndTxn with CONCURRENT_TRANSACTIONS.
func (p *transactionalProducer) endTransaction(commit bool) {
	req := p.endRequest(commit)
	p.updateIDAndEpoch(p.send(req))
	p.s.await("the transaction has ended", func() error {
		return callExpectingSuccess(p.s.client, p.coordinator.broker, req)
	})
}

// fence starts another producer with the same transactional ID, which aborts the open transaction.
// It returns once the partitions and consumer groups in that transaction have stored the abort. The
// requests are not recorded for the comparison.
func (p *transactionalProducer) fence() {
	req := p.initRequest()
	req.ProducerID = -1
	req.ProducerEpoch = -1
	p.s.await("another producer has started", func() error {
		return callExpectingSuccess(p.s.client, p.coordinator.broker, req)
	})
}

// awaitLastStableOffset waits until a partition's last stable offset has reached the given offset.
func awaitLastStableOffset(s *script, t *topic, number int32, want int64) {
	req := listOffsetsRequest(latestVersion(s, kmsg.ListOffsets), t, number, latestOffset)
	req.IsolationLevel = isolationReadCommitted
	s.await(fmt.Sprint("the last stable offset is ", want), func() error {
		resp, err := call[*kmsg.ListOffsetsResponse](s.client, t.partitions[number].Leader, req)
		if err == nil && resp.Topics[0].Partitions[0].Offset < want {
			return fmt.Errorf("got %+v", resp.Topics)
		}
		return err
	})
}

func stableOffsetsRequest(s *script, version int16) *kmsg.OffsetFetchRequest {
	req := fetchOffsetsRequest(version, s.groups.name(memberlessGroupLabel))
	req.RequireStable = true
	return req
}

// awaitStableOffsets waits until the script's consumer group has no offset commit that is pending
// in a transaction.
func awaitStableOffsets(s *script, t *topic) {
	req := stableOffsetsRequest(s, 7)
	req.Topics = []kmsg.OffsetFetchRequestTopic{{Topic: t.name, Partitions: []int32{0}}}
	s.await("the committed offsets are stable", func() error {
		return callExpectingSuccess(s.client, s.primaryBroker, req)
	})
}

// removeAbortedBatches does to a Fetch response what a read_committed consumer does: it drops the
// batches that the list of aborted transactions covers. multiraftd does that on the server.
func removeAbortedBatches(resp *kmsg.FetchResponse) {
	for _, t := range resp.Topics {
		for i := range t.Partitions {
			if p := &t.Partitions[i]; len(p.AbortedTransactions) > 0 {
				p.RecordBatches = withoutAbortedBatches(p.RecordBatches, slices.Clone(p.AbortedTransactions))
			}
		}
	}
}

func withoutAbortedBatches(data []byte, aborted []kmsg.FetchResponseTopicPartitionAbortedTransaction) (kept []byte) {
	for {
		var b kmsg.RecordBatch
		if b.ReadFrom(data) != nil {
			return append(kept, data...)
		}

		size := batchLengthEnd + int(b.Length)
		i := slices.IndexFunc(aborted, func(a kmsg.FetchResponseTopicPartitionAbortedTransaction) bool {
			return a.ProducerID == b.ProducerID && a.FirstOffset <= b.FirstOffset
		})
		isMarker := b.Attributes&controlBit != 0
		if i < 0 || isMarker {
			kept = append(kept, data[:size]...)
		}

		data = data[size:]
		if i >= 0 && isMarker {
			aborted = slices.Delete(aborted, i, i+1)
		}
	}
}
