package main

import (
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// transactionScenarios are fixed request sequences that cover every version of the transactional
// requests. Random sequences would be flaky, because most of Kafka's responses depend on whether it
// has finished the previous transaction in the background.
var transactionScenarios = slices.Concat([]scriptSpec{
	{name: "scenario/transactions/versions", run: transactionVersionsScenario},
	{name: "scenario/transactions/marker-time", run: markerTimeScenario},
	{name: "scenario/transactions/arguments", run: transactionArgumentsScenario, hasIndependentRequests: true},
}, transactionScenariosOf("v1", transactionV1), transactionScenariosOf("v2", transactionV2))

func transactionScenariosOf(protocol string, v transactionVersions) []scriptSpec {
	prefix := "scenario/transactions/" + protocol
	return []scriptSpec{
		{name: prefix + "/reads", run: func(s *script) { transactionReadsScenario(s, "transactions "+protocol, v) }},
		{name: prefix + "/offsets", run: func(s *script) { transactionOffsetsScenario(s, v) }},
		{
			name:                   prefix + "/states",
			run:                    func(s *script) { transactionStatesScenario(s, v) },
			hasIndependentRequests: true,
		},
		{
			name:                   prefix + "/identities",
			run:                    func(s *script) { wrongProducerIdentityScenario(s, v) },
			hasIndependentRequests: true,
		},
	}
}

// transactionVersionsScenario commits a transaction with each request version, and then repeats the
// requests as a fenced producer.
func transactionVersionsScenario(s *script) {
	t := s.topics.create("a", 1)
	for i := range int16(6) {
		v := transactionVersions{
			init:          i,
			addPartitions: min(i, 3),
			addOffsets:    min(i, 4),
			produce:       7 + i,
			commitOffsets: i,
			end:           i,
		}

		p := newTransactionalProducer(s, v, t)
		s.send(s.routeToAnyBroker(), p.findCoordinatorRequest(1+i))
		p.write(0)
		p.commitOffset(int64(i))
		p.endTransaction(true)
		p.fence()
		for _, req := range p.allRequests() {
			s.annotateNextRequest("fenced")
			p.send(req)
		}
	}
}

// markerTimeScenario searches by time in a partition whose newest timestamp is that of a marker.
func markerTimeScenario(s *script) {
	t := s.topics.create("a", 1)
	p := newTransactionalProducer(s, transactionV2, t)
	p.write(0)
	p.endTransaction(true)
	awaitLastStableOffset(s, t, 0, 2)

	for _, timestamp := range []int64{baseTimestamp + 1_000_000, maxTimestampOffset} {
		s.annotateNextRequest("marker time")
		s.send(s.routeToLeader(), listOffsetsRequest(latestVersion(s, kmsg.ListOffsets), t, 0, timestamp))
	}
}

// allRequests returns one request of each type that the producer's version of the transaction
// protocol uses.
func (p *transactionalProducer) allRequests() []kmsg.Request {
	all := []kmsg.Request{p.produceRequest(0), p.commitOffsetRequest(9), p.endRequest(true), p.endRequest(false)}
	if !p.usesTransactionV2() {
		all = append(all, p.addPartitionsRequest(0), p.addOffsetsRequest())
	}
	if p.versions.init >= 3 { // InitProducerID has a producer ID field only from version 3.
		all = append(all, p.initRequest())
	}
	return all
}

// transactionReadsScenario reads a partition in which two producers' transactions overlap.
func transactionReadsScenario(s *script, protocol string, v transactionVersions) {
	// Keep the log in one segment, because Kafka ends a fetch at a segment boundary. With the
	// default segment.ms, the first transaction marker would start a new segment: it has the
	// current time, while the test records have timestamps from years ago.
	t := s.topics.create("a", 3, "segment.ms", maxInt64Text)
	read := func(offsets ...int64) {
		for level := range int8(2) {
			for _, offset := range offsets {
				fetch := fetchRequest(latestVersion(s, kmsg.Fetch), t, offset, 0)
				fetch.IsolationLevel = level
				s.annotateNextRequest(protocol)
				s.send(s.routeToLeader(), fetch)
			}

			for _, timestamp := range []int64{latestOffset, earliestOffset, baseTimestamp, baseTimestamp + 50} {
				list := listOffsetsRequest(latestVersion(s, kmsg.ListOffsets), t, 0, timestamp)
				list.IsolationLevel = level
				s.send(s.routeToLeader(), list)
			}
		}
	}

	first := newTransactionalProducer(s, v, t)
	second := newTransactionalProducer(s, v, t)
	first.write(0, secondaryBrokerPartition)
	second.write(0)
	produce(s, t, 0, newBatch(50))
	read(0, 2, 3)
	first.endTransaction(true) // The commit marker takes offset 3.
	awaitLastStableOffset(s, t, 0, 1)
	read(0, 1)
	second.endTransaction(false)
	first.write(0)
	first.endTransaction(false)
	first.write(0)
	first.endTransaction(true)
	awaitLastStableOffset(s, t, 0, 9)
	read(0, 1, 4, 5, 9)
	awaitLastStableOffset(s, t, secondaryBrokerPartition, 2)
	s.annotateNextRequest(protocol)
	fetchAll(s, t, secondaryBrokerPartition)

	if !first.usesTransactionV2() {
		first.send(first.addPartitionsRequest(1))
		first.endTransaction(true)
		s.annotateNextRequest("transaction without records")
		s.send(s.routeToLeader(), listOffsetsRequest(latestVersion(s, kmsg.ListOffsets), t, 1, latestOffset))
	}
}

// transactionOffsetsScenario fetches a consumer group's offsets during and after transactions.
func transactionOffsetsScenario(s *script, v transactionVersions) {
	t := s.topics.create("a", 2)
	fetch := func(note string) {
		s.groups.awaitCoordinatorWrites()
		named := stableOffsetsRequest(s, 9)
		named.Groups[0].Topics = []kmsg.OffsetFetchRequestGroupTopic{{Topic: t.name, Partitions: []int32{0, 1}}}
		for _, req := range []kmsg.Request{
			named, stableOffsetsRequest(s, 7), stableOffsetsRequest(s, 10),
			fetchOffsetsRequest(9, s.groups.name(memberlessGroupLabel)),
		} {
			s.annotateNextRequest(note)
			s.send(s.routeToCoordinator(), req)
		}
	}

	p := newTransactionalProducer(s, v, t)
	for i, note := range []string{"first offset is pending", "offset is pending", "pending offset is superseded"} {
		p.commitOffset(int64(10 + i))
		if i == 2 {
			s.send(s.routeToCoordinator(), commitRequest(9,
				memberIdentity{group: s.groups.name(memberlessGroupLabel), generation: -1}, t, 20, 0, 1))
		}

		fetch(note)
		p.endTransaction(i != 1)
		awaitStableOffsets(s, t)
		fetch("no offset is pending")
	}
}

// transactionStatesScenario sends requests that do not fit the state of the transaction. It uses a
// new producer for each request.
func transactionStatesScenario(s *script, v transactionVersions) {
	t := s.topics.create("a", 2)
	for _, state := range []string{"new", "committed", "aborted", "open"} {
		for _, build := range []func(*transactionalProducer) kmsg.Request{
			func(p *transactionalProducer) kmsg.Request { return p.endRequest(true) },
			func(p *transactionalProducer) kmsg.Request { return p.endRequest(false) },
			func(p *transactionalProducer) kmsg.Request { return p.commitOffsetRequest(1) },
			func(p *transactionalProducer) kmsg.Request { return p.produceRequest(1) },
			func(p *transactionalProducer) kmsg.Request { return p.initRequest() },
			func(p *transactionalProducer) kmsg.Request {
				return produceRequest(v.produce, t, 0,
					newBatch(1).withProducer(p.id, p.epoch, p.nextSequence[0]).encode())
			},
		} {
			p := newTransactionalProducer(s, v, t)
			if state != "new" {
				p.write(0)
			}

			req := build(p)
			if state == "committed" || state == "aborted" {
				p.endTransaction(state == "committed")
				if _, isEnd := req.(*kmsg.EndTxnRequest); !isEnd {
					// Ending the transaction may have raised the producer epoch, so build the
					// request again. A repeated EndTxn keeps the old epoch, as a retry would.
					p.awaitNoOpenTransaction()
					req = build(p)
				}
			}

			s.annotateNextRequest(state + " transaction")
			p.send(req)
			p.fence()
		}
	}
}

// awaitNoOpenTransaction waits until partition 0 has no open transaction.
func (p *transactionalProducer) awaitNoOpenTransaction() {
	resp, err := call[*kmsg.ListOffsetsResponse](p.s.client, p.s.primaryBroker,
		listOffsetsRequest(4, p.topic, 0, latestOffset))
	p.s.must(err)
	awaitLastStableOffset(p.s, p.topic, 0, resp.Topics[0].Partitions[0].Offset)
}

// wrongProducerIdentityScenario sends every transactional request with a wrong epoch, producer ID
// or transactional ID, and to the wrong coordinator.
func wrongProducerIdentityScenario(s *script, v transactionVersions) {
	t := s.topics.create("a", 1)
	changes := map[string]func(*transactionalProducer){
		"future epoch":     func(p *transactionalProducer) { p.epoch += 5 },
		"unknown producer": func(p *transactionalProducer) { p.id = unknownProducerID },
		"fenced":           (*transactionalProducer).fence,
		"non-coordinator":  func(p *transactionalProducer) { p.coordinator.broker = nextBroker(p.coordinator.broker) },
		"without ID":       func(p *transactionalProducer) { p.transactionalID = "" },
	}
	for _, name := range slices.Sorted(maps.Keys(changes)) {
		p := newTransactionalProducer(s, v, t)
		p.write(0)
		p.commitOffset(1)
		wrong := *p
		changes[name](&wrong)
		for _, req := range wrong.allRequests() {
			s.annotateNextRequest(name)
			wrong.send(req)
		}
		p.fence()
	}
}

// transactionArgumentsScenario sends requests with unusual timeouts, partitions and group members.
func transactionArgumentsScenario(s *script) {
	t := s.topics.create("a", 2)
	p := newTransactionalProducer(s, transactionV1, t)
	for _, numbers := range [][]int32{{0, 2}, {-1}, {0, 0}, {}} {
		p.send(p.addPartitionsRequest(numbers...))
	}

	add := p.addPartitionsRequest(1)
	add.Topics = append(add.Topics, kmsg.AddPartitionsToTxnRequestTopic{
		Topic:      s.name("missing"),
		Partitions: []int32{0},
	})
	p.send(add)
	p.commitOffset(1)

	for _, change := range []func(*kmsg.TxnOffsetCommitRequest){
		func(r *kmsg.TxnOffsetCommitRequest) { r.Topics[0].Topic = s.name("missing") },
		func(r *kmsg.TxnOffsetCommitRequest) { r.Topics[0].Partitions[0].Partition = 2 },
		func(r *kmsg.TxnOffsetCommitRequest) {
			r.Topics[0].Partitions[0].Metadata = new(strings.Repeat("m", offsetMetadataBytesMax+1))
		},
		func(r *kmsg.TxnOffsetCommitRequest) {
			r.MemberID = s.name("stranger")
			r.Generation = 1
		},
		func(r *kmsg.TxnOffsetCommitRequest) { r.Group = s.groups.name(secondaryBrokerGroupLabel) },
	} {
		req := p.commitOffsetRequest(2)
		change(req)
		p.send(req)
	}

	member := s.groups.classic.identityOf(s.groups.classic.ensureMember())
	for _, id := range []memberIdentity{
		member,
		{generation: -1},
		{memberID: member.memberID, generation: member.generation + 100},
		{memberID: s.name("stranger"), generation: member.generation},
	} {
		add := p.addOffsetsRequest()
		req := p.commitOffsetRequest(3)
		add.Group = member.group
		req.Group = member.group
		req.MemberID = id.memberID
		req.Generation = id.generation
		p.send(add)
		p.send(req)
	}

	p.endTransaction(false)
	for _, millis := range []int32{0, -1, 3_600_001, 3_600_000} {
		req := p.initRequest()
		req.TransactionTimeoutMillis = millis
		p.send(req)
	}
	p.fence()
}
