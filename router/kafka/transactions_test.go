package kafka_test

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/transaction"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// Each case runs in both versions of the transaction protocol, with a new producer and a topic of
// two partitions.
func TestTransactionRequests(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := startCluster(t, 1)
		c.awaitCoordinators()
		for name, test := range map[string]func(*txnProducer){ // order does not matter
			"Init":            testTxnInit,
			"AddPartitions":   testTxnAddPartitions,
			"Produce":         testTxnProduce,
			"End":             testTxnEnd,
			"Fencing":         testTxnFencing,
			"Offsets":         testTxnOffsets,
			"OffsetErrors":    testTxnOffsetErrors,
			"DelayedRequests": testTxnDelayedRequests,
			"Timeout":         testTxnCommitAfterTimeout,
			"Recreated":       testTxnRecreatedTopic,
			"Purged":          testTxnPurgedTopic,
			"Reads":           testTxnReads,
			"OnlyAborted":     testTxnFetchOnlyAborted,
			"LongPoll":        testTxnLongPoll,
			"Session":         testTxnFetchSession,
		} {
			for protocol := 1; protocol <= 2; protocol++ {
				name := fmt.Sprint(name, "V", protocol)
				testkit.Step(t, name, func(t *testing.T) {
					test(c.createFetchTestTopic(t, name, 2).startTxnProducer(1, protocol == 2))
				})
			}
		}
	})
}

func testTxnInit(p *txnProducer) {
	first := p.producerID
	retry := p.initProducerIDRequest()

	// A new transactional ID must start at epoch 0, because Flink uses that to recognize an unused
	// ID.
	wantText(p.t, fmt.Sprint(p.epoch), "0")
	for range 2 {
		p.sendAndWantErrors(retry, nil)
		if p.producerID != first || p.epoch != 1 {
			p.t.Errorf("InitProducerId = producer %d in epoch %d, want %d in epoch 1", p.producerID, p.epoch, first)
		}
	}

	for _, x := range []struct {
		change func(*kmsg.InitProducerIDRequest)
		want   error
	}{
		{func(r *kmsg.InitProducerIDRequest) { r.TransactionTimeoutMillis = 0 }, kerr.InvalidTransactionTimeout},
		{func(r *kmsg.InitProducerIDRequest) { r.TransactionTimeoutMillis = transaction.TimeoutMillisMax + 1 },
			kerr.InvalidTransactionTimeout},
		{func(r *kmsg.InitProducerIDRequest) { r.TransactionTimeoutMillis = transaction.TimeoutMillisMax }, nil},
		{func(r *kmsg.InitProducerIDRequest) {
			r.TransactionalID = new(strings.Repeat("x", transaction.IDBytesMax+1))
		}, kerr.InvalidRequest},
		{func(r *kmsg.InitProducerIDRequest) { r.TransactionalID = new("\xff") }, kerr.InvalidRequest},
		{func(r *kmsg.InitProducerIDRequest) { r.ProducerEpoch = -1 }, kerr.InvalidRequest},
		{func(r *kmsg.InitProducerIDRequest) { r.ProducerID++ }, kerr.ProducerFenced},
	} {
		req := p.initProducerIDRequest()
		x.change(req)
		p.sendAndWantErrors(req, x.want)
	}
}

func testTxnAddPartitions(p *txnProducer) {
	p.sendAndWantErrors(p.addPartitionsRequest(0, 2, -1), kerr.OperationNotAttempted, kerr.UnknownTopicOrPartition,
		kerr.UnknownTopicOrPartition)

	// The failed request has not opened a transaction.
	p.sendAndWantErrors(p.endTxnRequest(true), kerr.InvalidTxnState)
	unknown := p.addPartitionsRequest(0)
	unknown.TransactionalID = "unknown"
	p.sendAndWantErrors(unknown, kerr.InvalidProducerIDMapping)
	p.sendAndWantErrors(p.addPartitionsRequest(0, 1, 0), nil, nil, nil)
	p.write(1, "a")
	p.endTransaction(true)

	// InitProducerId returns only after the transaction has ended in both partitions.
	p.sendAndWantErrors(p.initProducerIDRequest(), nil)

	// Partition 0 was added to the transaction but has no records, so it gets no commit marker.
	p.wantBatches(withReadCommitted(p.request(partitionAtOffset(0, 0), partitionAtOffset(1, 0))),
		"0/0 2/2 0:a 1:COMMIT")
}

func testTxnProduce(p *txnProducer) {
	if !p.usesProtocolV2 {
		notAdded := p.produceRequest(0, "not added")
		p.sendAndWantErrors(notAdded, kerr.TransactionAbortable)
		notAdded.Version = 10
		p.sendAndWantErrors(notAdded, kerr.InvalidTxnState)
	}

	retry := p.produceRequest(0, "a")
	p.write(0, "a")
	p.sendAndWantErrors(retry, nil)
	otherID := p.produceRequest(0, "another transactional ID")
	otherID.TransactionID = new("unknown")
	p.sendAndWantErrors(otherID, kerr.InvalidProducerIDMapping)
	otherID.TransactionID = new("")
	p.sendAndWantErrors(otherID, kerr.InvalidRequest)
	p.sendAndWantErrors(produceRequestFor(p.name,
		encodeProducerBatch(p.t, recordbatch.Producer{ID: p.producerID, Sequence: 1}, "not transactional")),
		kerr.InvalidTxnState)

	marker := p.produceRequest(0, "")
	marker.Topics[0].Partitions[0].Records = recordbatch.NewMarker(p.producerID, p.epoch, true, 0)
	p.sendAndWantErrors(marker, kerr.InvalidRecord)
	late := p.produceRequest(0, "after the end")
	p.endTransaction(true)
	p.awaitLastStableOffset(2)

	if p.usesProtocolV2 {
		p.sendAndWantErrors(late, kerr.InvalidProducerEpoch)
	} else {
		p.sendAndWantErrors(late, kerr.TransactionAbortable)
	}
	p.wantBatches(p.request(partitionAtOffset(0, 0)), "2/2 0:a 1:COMMIT")
}

func testTxnEnd(p *txnProducer) {
	p.sendAndWantErrors(p.endTxnRequest(true), kerr.InvalidTxnState)
	for _, commit := range []bool{true, false} {
		p.write(0, "a")
		wantEpoch := p.epoch
		same := p.endTxnRequest(commit)
		opposite := p.endTxnRequest(!commit)
		if p.usesProtocolV2 {
			wantEpoch++
		}

		p.sendAndWantErrors(same, nil)
		p.sendAndWantErrors(same, nil)
		p.sendAndWantErrors(opposite, kerr.InvalidTxnState)

		// The retry must also succeed with EndTxn version 3, which belongs to transaction protocol
		// version 1. Flink commits with that version when it recovers a job.
		same.Version = 3
		p.sendAndWantErrors(same, nil)
		wantText(p.t, fmt.Sprint(p.epoch), fmt.Sprint(wantEpoch))
	}
}

func testTxnCommitAfterTimeout(p *txnProducer) {
	init := p.initProducerIDRequest()
	init.TransactionTimeoutMillis = 1000
	p.sendAndWantErrors(init, nil)
	p.write(0, "late")
	p.awaitLastStableOffset(2)

	p.withLibrary(1, "apache-kafka-java").sendAndWantErrors(p.endTxnRequest(true), kerr.ProducerFenced)
	if p.usesProtocolV2 {
		p.sendAndWantErrors(p.endTxnRequest(true), kerr.TransactionAbortable)
		p.endTransaction(false)
		p.write(0, "next")
	}
}

// The topic is deleted and created again while a transaction is open. The producer neither restarts
// its sequence numbers nor adds the partition again.
func testTxnRecreatedTopic(p *txnProducer) {
	p = p.withLibrary(1, "")
	p.write(0, "old")
	p.sendAndWantErrors(&kmsg.DeleteTopicsRequest{Version: 3, TopicNames: []string{p.name}, TimeoutMillis: 30_000}, nil)
	p.createTopicWithLeaders(p.name, 2)

	p.sendAndWantErrors(p.produceRequest(0, "new"), nil)
	if !p.usesProtocolV2 {
		p.sendAndWantErrors(p.produceRequest(1, "not added"), kerr.TransactionAbortable)
	}

	p.endTransaction(true)

	p.awaitLastStableOffset(2)
	wantText(p.t, fmt.Sprint(p.readTopic(p.name, 2)), "[new]")
}

// The transaction also continues if the old topic is deleted permanently, which removes its name
// from the metadata.
func testTxnPurgedTopic(p *txnProducer) {
	p = p.withLibrary(1, "")
	p.write(0, "old")
	_, err := p.goClient.DeleteTopicNow(p.ctx, p.name)
	must(p.t, err)
	p.createTopicWithLeaders(p.name, 2)

	p.sendAndWantErrors(p.produceRequest(0, "new"), nil)
	p.endTransaction(true)

	p.awaitLastStableOffset(2)
	wantText(p.t, fmt.Sprint(p.readTopic(p.name, 2)), "[new]")
}

func testTxnFencing(p *txnProducer) {
	p.write(0, "fenced")
	p.commitOffset(1)
	p.startTxnProducer(1, p.usesProtocolV2)
	p.wantBatches(withReadCommitted(p.request(partitionAtOffset(0, 0))), "2/2 1:ABORT")
	wantText(p.t, p.fetchOffset(true), "none")
	p = p.withNewConnection(1)
	p.sendAndWantErrors(p.produceRequest(0, "a"), kerr.InvalidProducerEpoch)
	p.sendAndWantErrors(p.commitOffsetRequest(2), kerr.InvalidProducerEpoch)

	// order does not matter
	for req, since := range map[kmsg.Request]int16{
		p.initProducerIDRequest(): 4,
		p.addPartitionsRequest(0): 2,
		p.addOffsetsRequest():     2,
		p.endTxnRequest(true):     2,
	} {
		p.sendAndWantErrors(req, kerr.ProducerFenced)
		req.SetVersion(since)
		p.sendAndWantErrors(req, kerr.ProducerFenced)
		req.SetVersion(since - 1)
		p.sendAndWantErrors(req, kerr.InvalidProducerEpoch)
	}
}

func testTxnOffsets(p *txnProducer) {
	named := kmsg.OffsetFetchRequestTopic{Topic: p.name, Partitions: []int32{0}}
	p.commitOffset(1)
	wantText(p.t, p.fetchOffset(false), "none")
	wantText(p.t, p.fetchOffset(true, named), "UNSTABLE_OFFSET_COMMIT")
	wantText(p.t, p.fetchOffset(true, kmsg.OffsetFetchRequestTopic{Topic: p.name, Partitions: []int32{1}}), "-1")
	p.endTransaction(true)
	p.awaitStableOffset("1")
	p.commitOffset(2)
	wantText(p.t, p.fetchOffset(false, named), "1")
	wantText(p.t, p.fetchOffset(true), "UNSTABLE_OFFSET_COMMIT")
	p.endTransaction(false)
	p.awaitStableOffset("1")
}

func testTxnOffsetErrors(p *txnProducer) {
	if !p.usesProtocolV2 {
		notAdded := p.commitOffsetRequest(1)
		p.sendAndWantErrors(notAdded, kerr.TransactionAbortable)
		notAdded.Version = 3
		p.sendAndWantErrors(notAdded, kerr.InvalidTxnState)
		p.sendAndWantErrors(p.addOffsetsRequest(), nil)
	}

	stranger := p.commitOffsetRequest(2)
	stranger.MemberID = "stranger"
	stranger.Generation = 1
	p.sendAndWantErrors(stranger, kerr.IllegalGeneration)

	mixed := p.commitOffsetRequest(3)
	mixed.Topics[0].Partitions = append([]kmsg.TxnOffsetCommitRequestTopicPartition{
		{Partition: 2},
		{Partition: 1, Metadata: new(strings.Repeat("m", 4097))},
	}, mixed.Topics[0].Partitions...)
	p.sendAndWantErrors(mixed, kerr.UnknownTopicOrPartition, kerr.OffsetMetadataTooLarge, nil)
	p.endTransaction(true)
	p.awaitStableOffset("3")
}

// The network delays requests on a connection that the client has abandoned. They must not affect
// the client's next transaction.
func testTxnDelayedRequests(abandoned *txnProducer) {
	abandoned.write(0, "first")
	abandoned.commitOffset(1)
	delayedEnd := abandoned.endTxnRequest(true)
	delayedOffset := abandoned.commitOffsetRequest(1)
	p := abandoned.withNewConnection(1)

	// This EndTxn is not rejected as a delayed request, because p has the producer's newest
	// connection.
	p.endTransaction(true)
	p.write(0, "second")
	p.commitOffset(2)

	if p.usesProtocolV2 {
		abandoned.sendAndWantErrors(delayedOffset, kerr.InvalidProducerEpoch)
		// The delayed EndTxn has the epoch of the first transaction, so it succeeds as a retry and
		// does not end the second one.
		abandoned.sendAndWantErrors(delayedEnd, nil)
	} else {
		abandoned.sendAndWantErrors(delayedOffset, kerr.CoordinatorLoadInProgress)
		abandoned.sendAndWantErrors(delayedEnd, kerr.CoordinatorLoadInProgress)
	}

	p.endTransaction(false)
	p.awaitLastStableOffset(4)
	p.wantBatches(withReadCommitted(p.request(partitionAtOffset(0, 0))), "4/4 0:first 1:COMMIT 3:ABORT")
	if !p.usesProtocolV2 {
		// In transaction protocol version 1, the coordinator treats a request on a producer's older
		// connection as delayed, and rejects it once. If the client is still using that connection,
		// it retries, and the retry succeeds.
		third := p.withNewConnection(1)
		third.write(0, "third")
		p.sendAndWantErrors(p.endTxnRequest(true), kerr.CoordinatorLoadInProgress)
		p.endTransaction(true)
	}
}

func testTxnReads(p *txnProducer) {
	p.write(0, "a")
	p.endTransaction(true)
	p.write(0, "b")
	plain, err := recordbatch.Encode(nil, recordbatch.None, []recordbatch.Record{{
		Value:           []byte("plain"),
		TimestampMillis: farFutureMillis,
	}})
	must(p.t, err)
	p.sendAndWantErrors(produceRequestFor(p.name, plain), nil)
	p.wantBatches(p.request(partitionAtOffset(0, 0)), "2/4 0:a 1:COMMIT 2:b 3:plain")
	p.wantBatches(withReadCommitted(p.request(partitionAtOffset(0, 0))), "2/4 0:a 1:COMMIT")
	p.wantBatches(withReadCommitted(p.request(partitionAtOffset(0, 3))), "2/4")
	wantText(p.t, fmt.Sprint(p.listOffsetAt(0, -1), p.listOffsetAt(1, -1)), "4 2")
	wantText(p.t, fmt.Sprint(p.listOffsetAt(0, farFutureMillis), p.listOffsetAt(1, farFutureMillis)), "3 -1")
	p.endTransaction(false)
	p.awaitLastStableOffset(5)
	p.wantBatches(p.request(partitionAtOffset(0, 2)), "5/5 2:b 3:plain 4:ABORT")
	p.wantBatches(withReadCommitted(p.request(partitionAtOffset(0, 0))), "5/5 0:a 1:COMMIT 3:plain 4:ABORT")
	wantText(p.t, fmt.Sprint(p.listOffsetAt(1, farFutureMillis)), "3")
}

// farFutureMillis is later than the timestamp of any transaction marker.
const farFutureMillis = 1 << 50

// A Fetch that finds only aborted records must return a transaction marker. With an empty response,
// the consumer would never advance past those records.
func testTxnFetchOnlyAborted(p *txnProducer) {
	p.write(0, "a")
	p.write(0, "b")
	p.endTransaction(false)
	p.awaitLastStableOffset(3)

	for offset, want := range []string{"3/3 0:COMMIT", "3/3 1:COMMIT", "3/3 2:ABORT"} {
		position := partitionAtOffset(0, int64(offset))
		position.PartitionMaxBytes = 1
		p.wantBatches(withLongWait(withReadCommitted(p.request(position))), want)
	}
}

// A read_committed Fetch at the last stable offset must wait, even though the partition has later
// records from an open transaction.
func testTxnLongPoll(p *txnProducer) {
	p.write(0, "a")
	response := p.startRequest(1, withLongWait(withReadCommitted(p.request(partitionAtOffset(0, 0)))))
	p.awaitWaitingReaders(1, 0, 1)
	p.write(0, "b")
	p.endTransaction(true)
	wantText(p.t, describeBatches(p.t, response()), "3/3 0:a 1:b 2:COMMIT")
}

func testTxnFetchSession(p *txnProducer) {
	s := p.openSession("0:[0,0) 1:[0,0)", partitionAtOffset(0, 0), partitionAtOffset(1, 0))
	p.write(0, "a")
	p.wantBatches(withReadCommitted(s.nextRequest()), "0/1")
	p.wantBatches(withReadCommitted(s.nextRequest()), "")
	response := p.startRequest(1, withLongWait(withReadCommitted(s.nextRequest())))
	p.endTransaction(true)
	wantText(p.t, describeBatches(p.t, response()), "2/2 0:a 1:COMMIT")
	p.wantBatches(withReadCommitted(s.nextRequest(partitionAtOffset(0, 2))), "")
}

// A transaction must stay open when its coordinator's node stops. The test uses version 1 of the
// transaction protocol. There the new coordinator rejects the first EndTxn as possibly delayed,
// because it has not seen the producer's connection before. The retry must succeed. A client
// without a software name may not retry, so its first request must succeed.
func TestTransactionSurvivesCoordinatorFailover(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := startCluster(t, 3, withStableLeaders)
		f := c.createFetchTestTopic(t, "t", 1)
		c.awaitCoordinators()
		awaitVoterCount(c, 2+16, 3)

		awaitCoordinator := func(stopped int32) (node int32) {
			testkit.Eventually(t, "a coordinator serves requests", func() bool {
				found := f.startRequest(stopped%3+1, &kmsg.FindCoordinatorRequest{
					Version:         3,
					CoordinatorType: 1,
					CoordinatorKey:  f.name,
				})().(*kmsg.FindCoordinatorResponse)

				node = found.NodeID
				if found.ErrorCode != 0 || node == stopped {
					return false
				}
				return (&txnProducer{fetchTestTopic: f}).withNewConnection(node).fetchOffset(false) == "none"
			})
			return node
		}

		first := awaitCoordinator(0)
		p := f.startTxnProducer(first, false)
		p.commitOffset(7)
		p.withNewConnection(first%3+1).sendAndWantErrors(p.endTxnRequest(true), kerr.NotCoordinator)

		invalid := p.endTxnRequest(true)
		invalid.TransactionalID = ""
		for node := range int32(3) {
			p.withNewConnection(node+1).sendAndWantErrors(invalid, kerr.InvalidRequest)
		}

		c.Stop(raftcore.NodeID(first))

		second := awaitCoordinator(first)
		p.withLibrary(second, "").sendAndWantErrors(p.commitOffsetRequest(7), nil)
		p = p.withNewConnection(second)
		wantText(t, p.fetchOffset(true), "UNSTABLE_OFFSET_COMMIT")
		p.sendAndWantErrors(p.endTxnRequest(true), kerr.CoordinatorLoadInProgress)
		p.endTransaction(true)
		p.awaitStableOffset("7")
	})
}

// A restarted coordinator, like a moved coordinator, has not seen the producer's connections.
// It rejects the first TxnOffsetCommit and EndTxn only if the client has sent a software name.
func TestTxnRepeatNeedsSoftwareName(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	for _, softwareName := range []string{"", "test"} {
		t.Run("name="+softwareName, func(t *testing.T) {
			testkit.WithFakeClock(t, func(t *testing.T) {
				c := startCluster(t, 1)
				c.awaitCoordinators()
				p := c.createFetchTestTopic(t, "t", 1).startTxnProducer(1, false)
				p.commitOffset(7)

				c.Stop(1)
				c.Start(1)
				p = p.withLibrary(1, softwareName)
				testkit.Eventually(t, "the coordinator serves requests", func() bool {
					return p.fetchOffset(true) == kerr.UnstableOffsetCommit.Message
				})

				for _, req := range []kmsg.Request{p.commitOffsetRequest(8), p.endTxnRequest(true)} {
					if softwareName != "" {
						p.sendAndWantErrors(req, kerr.CoordinatorLoadInProgress)
					}
					p.sendAndWantErrors(req, nil)
				}
				p.awaitStableOffset("8")
			})
		})
	}
}

// Every transactional request must be denied if the user has ACLs for the topic and the consumer
// group, but not for the transactional ID.
func TestTransactionsNeedTransactionalIDACL(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		g := startAuthCluster(t)
		g.createUser("ada")
		g.createTopicAsAdmin("t")
		g.changeACLs([]*multiraftv1.AccessRule{
			allowRule("ada", acl.All, acl.Topic, "t"),
			allowRule("ada", acl.All, acl.Group, "t"),
		}, nil)

		ada := g.kafkaClient(saslLoginAs("ada"))
		p := &txnProducer{fetchTestTopic: &fetchTestTopic{cluster: g.cluster, name: "t"}}
		for _, req := range []kmsg.Request{
			p.initProducerIDRequest(), p.addPartitionsRequest(0), p.addOffsetsRequest(), p.produceRequest(0, "a"),
			p.commitOffsetRequest(1), p.endTxnRequest(true),
		} {
			resp := sendRequestToNode[kmsg.Response](g.cluster, ada, 1, req)
			got := responseErrors(reflect.ValueOf(resp).Elem())
			if len(got) != 1 || got[0] != kerr.TransactionalIDAuthorizationFailed {
				t.Errorf("%s without a transactional ID ACL = %v, want TRANSACTIONAL_ID_AUTHORIZATION_FAILED",
					kmsg.NameForKey(req.Key()), got)
			}
		}

		found := sendRequestToNode[*kmsg.FindCoordinatorResponse](g.cluster, ada, 1, &kmsg.FindCoordinatorRequest{
			CoordinatorType: 1,
			CoordinatorKeys: []string{"t"},
		})
		if got := kerr.ErrorForCode(found.Coordinators[0].ErrorCode); got != kerr.TransactionalIDAuthorizationFailed {
			t.Errorf("FindCoordinator without a transactional ID ACL = %v, want TRANSACTIONAL_ID_AUTHORIZATION_FAILED",
				got)
		}
	})
}
