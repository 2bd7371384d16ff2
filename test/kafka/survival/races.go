package main

import (
	"slices"
	"strings"
)

// clientRace is a client bug that depends on timing, such as the moment at which a node goes down. A
// few runs on Kafka can miss it in a cell where it occurs on multiraftd.
type clientRace struct {
	client  string
	events  []string
	roles   []string
	outcome outcome
	suffix  string // the end of the failed cell's detail
	// causes lists texts of which the client's first error must contain one. Nil accepts any error.
	causes []string
}

// kafkaJSFailoverErrors are the errors that Kafka also causes when a node goes down: a connection
// error, or NOT_COORDINATOR when the coordinator moves between the client's lookup and its request.
var kafkaJSFailoverErrors = []string{
	"KafkaJSConnectionError:",
	"KafkaJSConnectionClosedError:",
	"KafkaJSNumberOfRetriesExceeded: Connection error:",
	"KafkaJSNumberOfRetriesExceeded: Closed connection",
	"KafkaJSProtocolError: This is not the correct coordinator",
}

const carriedOverSuffix = "were sent in a later transaction"

// clientRaces may list only bugs that have also occurred on Kafka, and whose cause
// docs/kafka.md#client-failures gives.
var clientRaces = []clientRace{
	{"librdkafka", []string{"restart", "kill"}, transactionalRoles, outcomeStops, "offset does not return", nil},
	{"KafkaJS", []string{"restart", "kill"}, []string{roleBusy}, outcomeStops, "transaction once ended",
		kafkaJSFailoverErrors},
	{"kafka-python", []string{"kill"}, []string{roleBusy}, outcomeStops, "does not return", nil},
	{"kafka-python", []string{"timeout"}, []string{roleBusy}, outcomeExposes, carriedOverSuffix, nil},
}

func (r clientRace) matchesDetail(detail string) bool {
	firstError, _, _ := strings.Cut(detail, errorSeparator)
	hasCause := slices.ContainsFunc(r.causes, func(cause string) bool { return strings.Contains(firstError, cause) })
	return strings.HasSuffix(detail, r.suffix) && (r.causes == nil || hasCause)
}

func isClientRace(key cellKey, run result) bool {
	return slices.ContainsFunc(clientRaces, func(race clientRace) bool {
		return race.client == key.client && slices.Contains(race.events, key.event) &&
			slices.Contains(race.roles, key.role) && race.outcome == run.outcome && race.matchesDetail(run.detail)
	})
}
