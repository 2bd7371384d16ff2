package main

import (
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"
)

var transactionAdminScenarios = []scriptSpec{{name: "scenario/transaction-admin", run: transactionAdminScenario}}

// transactionAdminScenario lists and describes a transactional ID before and during a transaction.
// It uses version 1 of the transaction protocol, in which the client adds the partition.
func transactionAdminScenario(s *script) {
	const addVersion, produceVersion, transactionalFlag = 3, 11, 0x10
	t := s.topics.create("a", 1)
	id := s.name("txn1")
	coordinator := findTransactionCoordinator(s, id)
	describe := &kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{id}}
	var p *kmsg.InitProducerIDResponse

	// Initialize the producer twice, so that its epoch is 1 and the stale epoch 0 exists.
	for range 2 {
		s.await("the producer is registered", func() (err error) {
			p, err = call[*kmsg.InitProducerIDResponse](s.client, coordinator.broker, &kmsg.InitProducerIDRequest{
				TransactionalID:          &id,
				TransactionTimeoutMillis: 60_000,
				ProducerID:               -1,
				ProducerEpoch:            -1,
			})
			if err != nil {
				return err
			}
			return firstError(p)
		})
	}

	s.send(coordinator, describe)
	s.send(coordinator, &kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{""}})
	s.send(route{broker: nextBroker(coordinator.broker), role: "not the coordinator"}, describe)

	s.send(coordinator, &kmsg.AddPartitionsToTxnRequest{
		Version:         addVersion,
		TransactionalID: id,
		ProducerID:      p.ProducerID,
		ProducerEpoch:   p.ProducerEpoch,
		Topics:          []kmsg.AddPartitionsToTxnRequestTopic{{Topic: t.name, Partitions: []int32{0}}},
	})

	b := newBatch(1, 2).withProducer(p.ProducerID, p.ProducerEpoch, 0)
	b.Attributes |= transactionalFlag
	write := produceRequest(produceVersion, t, 0, b.encode())
	write.TransactionID = &id
	s.send(routeToLeaderOf(t, 0), write)
	s.send(coordinator, describe)
	producers := &kmsg.DescribeProducersRequest{
		Topics: []kmsg.DescribeProducersRequestTopic{
			{Topic: t.name, Partitions: []int32{0, 9}},
			{Topic: s.name("missing"), Partitions: []int32{0}},
		},
	}
	s.send(routeToLeaderOf(t, 0), producers)

	follower := route{broker: nextBroker(t.partitions[0].Leader), role: "follower"}
	s.await("the follower has the batch", func() error {
		resp, err := call[*kmsg.DescribeProducersResponse](s.client, follower.broker, producers)
		if err == nil && len(resp.Topics[0].Partitions[0].ActiveProducers) == 0 {
			err = errors.New("no producer is listed")
		}
		return err
	})
	s.send(follower, producers)

	own := new(s.name(".*"))
	for _, req := range []kmsg.ListTransactionsRequest{
		{Version: 0, ProducerIDFilters: []int64{p.ProducerID}},
		{
			Version:           0,
			ProducerIDFilters: []int64{p.ProducerID},
			StateFilters:      []string{"Ongoing", "ongoing", "Dead", "PrepareEpochFence"},
		},
		{Version: 1, ProducerIDFilters: []int64{p.ProducerID}, DurationFilterMillis: 3600_000},
		{Version: 2, DurationFilterMillis: -1, TransactionalIDPattern: own},
		{Version: 2, DurationFilterMillis: -1, TransactionalIDPattern: own, StateFilters: []string{"Empty"}},
		{Version: 2, DurationFilterMillis: -1, TransactionalIDPattern: new(s.name("txn"))},
		{Version: 2, DurationFilterMillis: -1, TransactionalIDPattern: new("(")},
	} {
		s.send(coordinator, &req)
	}

	abort := func(version int16, producerID int64, epoch int16) {
		s.send(routeToLeaderOf(t, 0), &kmsg.WriteTxnMarkersRequest{
			Version: version,
			Markers: []kmsg.WriteTxnMarkersRequestMarker{{ProducerID: producerID, ProducerEpoch: epoch,
				Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: t.name, Partitions: []int32{0, 9}}}}},
		})
	}

	abort(1, p.ProducerID, p.ProducerEpoch-1)
	abort(1, newProducer(s).id, 0)
	abort(2, p.ProducerID, p.ProducerEpoch)
}

// findTransactionCoordinator returns the route to the coordinator of a transactional ID.
func findTransactionCoordinator(s *script, id string) (to route) {
	s.await("the transactional ID has a coordinator", func() error {
		resp, err := call[*kmsg.FindCoordinatorResponse](s.client, s.primaryBroker, &kmsg.FindCoordinatorRequest{
			Version:         3,
			CoordinatorType: coordinatorTypeTransaction,
			CoordinatorKey:  id,
		})
		if err != nil {
			return err
		}

		to = route{broker: resp.NodeID, role: "transaction coordinator"}
		return firstError(resp)
	})
	return to
}
