package kafka_test

import (
	"encoding/binary"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// txnProducer sends the requests of a transactional producer on one connection. The name of its
// topic is also its transactional ID and the name of its consumer group.
type txnProducer struct {
	*fetchTestTopic
	conn           *rawConn
	usesProtocolV2 bool // uses version 2 of the transaction protocol (KIP-890)
	producerID     int64
	epoch          int16
	nextSequence   [2]int32
}

// startTxnProducer initializes a transactional producer on the given node, which must be the
// producer's transaction coordinator.
func (f *fetchTestTopic) startTxnProducer(node int32, usesV2 bool) *txnProducer {
	f.t.Helper()
	p := (&txnProducer{fetchTestTopic: f, usesProtocolV2: usesV2, producerID: -1, epoch: -1}).withNewConnection(node)
	p.sendAndWantErrors(p.initProducerIDRequest(), nil)
	return p
}

// withNewConnection returns a copy of p that has a new connection.
func (p *txnProducer) withNewConnection(node int32) *txnProducer {
	return p.withLibrary(node, "test")
}

// withLibrary returns a copy of p that has a new connection with the given client software name.
func (p *txnProducer) withLibrary(node int32, name string) *txnProducer {
	other := *p
	other.conn = p.dial(p.Nodes[raftcore.NodeID(node)].KafkaAddrs()[0])
	// Wait for a response, to be sure that the node has accepted the connection.
	other.conn.roundTrip(1, &kmsg.ApiVersionsRequest{Version: 3, ClientSoftwareName: name})
	return &other
}

// requestVersion picks the API version of a request to match p's transaction protocol. firstOfV2 is
// the request's lowest API version in protocol version 2. For protocol version 1, the result is the
// API version just below it.
func (p *txnProducer) requestVersion(firstOfV2 int16) int16 {
	if p.usesProtocolV2 {
		return firstOfV2
	}
	return firstOfV2 - 1
}

func (p *txnProducer) initProducerIDRequest() *kmsg.InitProducerIDRequest {
	return &kmsg.InitProducerIDRequest{
		Version:                  5,
		TransactionalID:          &p.name,
		TransactionTimeoutMillis: 600_000,
		ProducerID:               p.producerID,
		ProducerEpoch:            p.epoch,
	}
}

func (p *txnProducer) addPartitionsRequest(partitions ...int32) *kmsg.AddPartitionsToTxnRequest {
	return &kmsg.AddPartitionsToTxnRequest{
		Version:         3,
		TransactionalID: p.name,
		ProducerID:      p.producerID,
		ProducerEpoch:   p.epoch,
		Topics:          []kmsg.AddPartitionsToTxnRequestTopic{{Topic: p.name, Partitions: partitions}},
	}
}

func (p *txnProducer) addOffsetsRequest() *kmsg.AddOffsetsToTxnRequest {
	return &kmsg.AddOffsetsToTxnRequest{
		Version:         4,
		TransactionalID: p.name,
		ProducerID:      p.producerID,
		ProducerEpoch:   p.epoch,
		Group:           p.name,
	}
}

func (p *txnProducer) produceRequest(partition int32, value string) *kmsg.ProduceRequest {
	batch := encodeProducerBatch(p.t,
		recordbatch.Producer{ID: p.producerID, Epoch: p.epoch, Sequence: p.nextSequence[partition]}, value)
	recordbatch.SetTransactional(batch, true)
	req := produceRequestFor(p.name, batch)
	req.Version = p.requestVersion(12)
	req.TransactionID = &p.name
	req.Topics[0].Partitions[0].Partition = partition
	return req
}

func (p *txnProducer) commitOffsetRequest(offset int64) *kmsg.TxnOffsetCommitRequest {
	return &kmsg.TxnOffsetCommitRequest{
		Version:         p.requestVersion(5),
		TransactionalID: p.name,
		ProducerID:      p.producerID,
		ProducerEpoch:   p.epoch,
		Group:           p.name,
		Generation:      -1,
		Topics: []kmsg.TxnOffsetCommitRequestTopic{{
			Topic:      p.name,
			Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: offset}},
		}},
	}
}

func (p *txnProducer) endTxnRequest(commit bool) *kmsg.EndTxnRequest {
	return &kmsg.EndTxnRequest{
		Version:         p.requestVersion(5),
		TransactionalID: p.name,
		ProducerID:      p.producerID,
		ProducerEpoch:   p.epoch,
		Commit:          commit,
	}
}

// send returns the response to a request. If the response has a new producer epoch, p adopts it.
func (p *txnProducer) send(req kmsg.Request) kmsg.Response {
	p.t.Helper()
	resp := roundTripAtVersion[kmsg.Response](p.conn, req.GetVersion(), req)
	id := int64(-1)
	epoch := int16(-1)

	switch resp := resp.(type) {
	case *kmsg.InitProducerIDResponse:
		id = resp.ProducerID
		epoch = resp.ProducerEpoch
	case *kmsg.EndTxnResponse:
		id = resp.ProducerID
		epoch = resp.ProducerEpoch
	}

	if id >= 0 && (id != p.producerID || epoch != p.epoch) {
		p.producerID = id
		p.epoch = epoch
		p.nextSequence = [2]int32{}
	}
	return resp
}

// sendAndWantErrors sends a request and compares the error codes in the response with want. It
// checks one code per partition, or the top-level code if the response has no partitions. Like a
// client, it repeats the request after CONCURRENT_TRANSACTIONS.
func (p *txnProducer) sendAndWantErrors(req kmsg.Request, want ...error) {
	p.t.Helper()
	var got []error
	testkit.Eventually(p.t, "the previous transaction has ended", func() bool {
		got = responseErrors(reflect.ValueOf(p.send(req)).Elem())
		return len(got) == 0 || got[0] != kerr.ConcurrentTransactions
	})
	if !reflect.DeepEqual(got, want) {
		p.t.Fatalf("%s version %d: got %v, want %v", kmsg.NameForKey(req.Key()), req.GetVersion(), got, want)
	}
}

func responseErrors(v reflect.Value) (all []error) {
	for _, name := range []string{"Markers", "Topics", "Partitions"} {
		for list, i := v.FieldByName(name), 0; list.IsValid() && i < list.Len(); i++ {
			all = append(all, responseErrors(list.Index(i))...)
		}
	}

	if code := v.FieldByName("ErrorCode"); all == nil && code.IsValid() {
		return []error{kerr.ErrorForCode(int16(code.Int()))}
	}
	return all
}

// write adds a record to the transaction.
func (p *txnProducer) write(partition int32, value string) {
	p.t.Helper()
	if !p.usesProtocolV2 {
		p.sendAndWantErrors(p.addPartitionsRequest(partition), nil)
	}
	p.sendAndWantErrors(p.produceRequest(partition, value), nil)
	p.nextSequence[partition]++
}

// commitOffset adds an offset for partition 0 to the transaction.
func (p *txnProducer) commitOffset(offset int64) {
	p.t.Helper()
	if !p.usesProtocolV2 {
		p.sendAndWantErrors(p.addOffsetsRequest(), nil)
	}
	p.sendAndWantErrors(p.commitOffsetRequest(offset), nil)
}

func (p *txnProducer) endTransaction(commit bool) {
	p.t.Helper()
	p.sendAndWantErrors(p.endTxnRequest(commit), nil)
}

// fetchOffset returns the consumer group's committed offset in partition 0 as text. It returns
// "none" if there is no offset, and the name of the error if the request fails.
func (p *txnProducer) fetchOffset(requireStable bool, topics ...kmsg.OffsetFetchRequestTopic) string {
	p.t.Helper()
	resp := p.send(&kmsg.OffsetFetchRequest{
		Version:       7,
		Group:         p.name,
		RequireStable: requireStable,
		Topics:        topics,
	}).(*kmsg.OffsetFetchResponse)
	switch errs := responseErrors(reflect.ValueOf(*resp)); {
	case errs[0] != nil:
		return errs[0].(*kerr.Error).Message
	case len(resp.Topics) == 0:
		return "none"
	}
	return fmt.Sprint(resp.Topics[0].Partitions[0].Offset)
}

func (p *txnProducer) awaitStableOffset(want string) {
	p.t.Helper()
	var got string
	testkit.Eventually(p.t, "the offset is stable", func() bool {
		got = p.fetchOffset(true)
		return got != kerr.UnstableOffsetCommit.Message
	})
	wantText(p.t, got, want)
}

// listOffsetAt returns the result of ListOffsets for partition 0 on node 1.
func (f *fetchTestTopic) listOffsetAt(isolationLevel int8, timestamp int64) int64 {
	f.t.Helper()
	req := &kmsg.ListOffsetsRequest{
		Version:        7,
		ReplicaID:      -1,
		IsolationLevel: isolationLevel,
		Topics: []kmsg.ListOffsetsRequestTopic{
			{
				Topic:      f.name,
				Partitions: []kmsg.ListOffsetsRequestTopicPartition{{CurrentLeaderEpoch: -1, Timestamp: timestamp}},
			}},
	}

	got := f.startRequest(1, req)().(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0]
	must(f.t, kerr.ErrorForCode(got.ErrorCode))
	return got.Offset
}

func (f *fetchTestTopic) awaitLastStableOffset(offset int64) {
	f.t.Helper()
	testkit.Eventually(f.t, fmt.Sprint("the last stable offset is ", offset), func() bool {
		return f.listOffsetAt(1, -1) == offset
	})
}

func withReadCommitted(req *kmsg.FetchRequest) *kmsg.FetchRequest {
	req.IsolationLevel = 1
	return req
}

// describeBatches summarizes a Fetch response, for example as "2/2 0:a 1:COMMIT". Each partition
// starts with "LAST_STABLE_OFFSET/HIGH_WATERMARK", followed by "OFFSET:VALUE" for each batch. The
// value of a transaction marker is COMMIT or ABORT.
func describeBatches(t testing.TB, resp kmsg.Response) string {
	t.Helper()
	var all []string
	for _, topic := range resp.(*kmsg.FetchResponse).Topics {
		for _, p := range topic.Partitions {
			must(t, kerr.ErrorForCode(p.ErrorCode))
			if len(p.AbortedTransactions) > 0 {
				t.Errorf("Fetch returned aborted transactions %v, want none", p.AbortedTransactions)
			}

			all = append(all, fmt.Sprintf("%d/%d", p.LastStableOffset, p.HighWatermark))
			for rest := p.RecordBatches; len(rest) > 0; rest = rest[12+binary.BigEndian.Uint32(rest[8:]):] {
				var batch kmsg.RecordBatch
				var record kmsg.Record
				must(t, batch.ReadFrom(rest))
				must(t, record.ReadFrom(batch.Records))
				if batch.Attributes&0x20 != 0 {
					record.Value = []byte([]string{"ABORT", "COMMIT"}[record.Key[3]])
				}
				all = append(all, fmt.Sprintf("%d:%s", batch.FirstOffset, record.Value))
			}
		}
	}
	return strings.Join(all, " ")
}

// wantBatches sends a Fetch to node 1 and compares the response in the format of describeBatches.
func (f *fetchTestTopic) wantBatches(req *kmsg.FetchRequest, want string) {
	f.t.Helper()
	wantText(f.t, describeBatches(f.t, f.fetchFrom(1, req)), want)
}

func wantText(t testing.TB, got, want string) {
	t.Helper()
	if got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
