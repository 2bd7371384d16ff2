package main

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	clientIDEntity  = "client-id"
	requestTimeKey  = "request_percentage"
	mutationRateKey = "controller_mutation_rate"
)

type (
	quotaEntity = []kmsg.AlterClientQuotasRequestEntryEntity
	quotaOp     = kmsg.AlterClientQuotasRequestEntryOp
)

func alterQuota(s *script, validateOnly bool, entity quotaEntity, ops ...quotaOp) {
	s.send(s.routeToAnyBroker(), &kmsg.AlterClientQuotasRequest{
		Version:      latestVersion(s, kmsg.AlterClientQuotas),
		ValidateOnly: validateOnly,
		Entries:      []kmsg.AlterClientQuotasRequestEntry{{Entity: entity, Ops: ops}},
	})
}

// clientQuotasScenario sets every limit on every kind of entity, and describes them with every filter.
// The limits are too high to throttle the test's own clients.
func clientQuotasScenario(s *script) {
	user, clientID := s.name("alice"), s.name("app")
	users := quotaEntity{{Type: userEntity, Name: &user}, {Type: userEntity}}
	clients := quotaEntity{{Type: clientIDEntity, Name: &clientID}, {Type: clientIDEntity}}
	var entities []quotaEntity
	for i := range 2 {
		entities = append(entities, quotaEntity{users[i]}, quotaEntity{clients[i]},
			quotaEntity{users[i], clients[0]}, quotaEntity{clients[1], users[i]})
	}

	keys := []string{producerRateKey, consumerRateKey, requestTimeKey, mutationRateKey}
	for _, key := range keys {
		for _, value := range []float64{0, -1, 0.5} {
			alterQuota(s, true, entities[2], quotaOp{Key: key, Value: value})
		}
	}
	alterQuota(s, true, quotaEntity{{Type: clientIDEntity, Name: new("")}}, quotaOp{Key: keys[0], Value: 1})
	alterQuota(s, true, quotaEntity{clients[0], {Type: "ip"}}, quotaOp{Key: keys[0], Value: 1})

	for i, e := range entities {
		alterQuota(s, false, e, quotaOp{Key: keys[i%4], Value: 1e9}, quotaOp{Key: keys[(i+2)%4], Value: 2e9})
	}
	describeQuotasWithEveryFilter(s, user, clientID)

	for i, e := range entities {
		alterQuota(s, false, e, quotaOp{Key: keys[i%4], Remove: true}, quotaOp{Key: keys[(i+2)%4], Remove: true})
	}
	s.send(s.routeToAnyBroker(), &kmsg.DescribeClientQuotasRequest{Version: latestVersion(s,
		kmsg.DescribeClientQuotas)})
}

func describeQuotasWithEveryFilter(s *script, user, clientID string) {
	type filter = []kmsg.DescribeClientQuotasRequestComponent
	filtersOf := func(entityType, name string) []filter {
		return []filter{
			nil,
			{{EntityType: entityType, MatchType: kmsg.QuotasMatchTypeExact, Match: &name}},
			{{EntityType: entityType, MatchType: kmsg.QuotasMatchTypeDefault}},
			{{EntityType: entityType, MatchType: kmsg.QuotasMatchTypeAny}},
		}
	}

	for _, byUser := range filtersOf(userEntity, user) {
		for _, byClient := range filtersOf(clientIDEntity, clientID) {
			for _, strict := range []bool{false, true} {
				s.send(s.routeToAnyBroker(), &kmsg.DescribeClientQuotasRequest{
					Version: latestVersion(s, kmsg.DescribeClientQuotas), Strict: strict,
					Components: slices.Concat(byUser, byClient),
				})
			}
		}
	}
}

// throttlingScenario exceeds each kind of quota. It uses a new connection for each request, because
// a broker stops reading from one that it has throttled.
func throttlingScenario(s *script) {
	t := s.topics.create("a", 1)
	withQuota := func(key string, value float64, to route, requests ...kmsg.Request) {
		clientID := s.name(key)
		entity := quotaEntity{{Type: clientIDEntity, Name: &clientID}}
		alterQuota(s, false, entity, quotaOp{Key: key, Value: value})
		for _, req := range requests {
			throttled := s.withNewConn(to, s.cluster.addrs)
			throttled.conn.formatter = kmsg.NewRequestFormatter(kmsg.FormatterClientID(clientID))
			_, err := throttled.conn.roundTrip(&kmsg.ApiVersionsRequest{}) // as every client begins
			s.must(err)

			s.annotateNextRequest("with " + key)
			s.send(throttled, req)
		}
		alterQuota(s, false, entity, quotaOp{Key: key, Remove: true})
	}

	withQuota(producerRateKey, 1, s.routeToLeader(),
		produceRequest(9, t, 0, newBatch(10).encode()), produceRequest(9, t, 0, newBatch(10).encode()))
	withQuota(consumerRateKey, 1, s.routeToLeader(), fetchRequest(12, t, 0, 0), fetchRequest(12, t, 0, 0))
	withQuota(requestTimeKey, 1e-7, s.routeToAnyBroker(),
		&kmsg.MetadataRequest{Version: 12, Topics: []kmsg.MetadataRequestTopic{{Topic: &t.name}}})

	validation := createTopicRequest(s, s.name("validated"), 1)
	validation.ValidateOnly = true
	withQuota(mutationRateKey, 0.01, s.routeToAnyBroker(),
		createTopicRequest(s, s.name("first"), 3), createTopicRequest(s, s.name("second"), 1),
		createTopicRequest(s, t.name, 1), validation, createPartitionsRequest(s, t.name, 2), deleteTopicRequest(t.name))
}
