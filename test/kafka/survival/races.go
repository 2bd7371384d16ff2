package main

import (
	"slices"
	"strings"
)

// clientRace is a client bug that stops a producer only if a node goes down at a certain moment or
// in a certain order. A few runs on Kafka can miss it in a cell where it occurs on multiraftd.
type clientRace struct {
	client string
	events []string
	roles  []string
	suffix string // the end of the stopped cell's detail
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

// clientRaces may list only bugs that have also stopped the client on Kafka, and whose cause
// docs/kafka.md#client-failures gives.
var clientRaces = []clientRace{
	{"librdkafka", []string{"restart", "kill"}, transactionalRoles, "offset does not return", nil},
	{"KafkaJS", []string{"restart", "kill"}, []string{roleBusy}, "transaction once ended", kafkaJSFailoverErrors},
	{"kafka-python", []string{"kill"}, []string{roleBusy}, "does not return", nil},
}

func (r clientRace) matchesDetail(detail string) bool {
	firstError, _, _ := strings.Cut(detail, errorSeparator)
	hasCause := slices.ContainsFunc(r.causes, func(cause string) bool { return strings.Contains(firstError, cause) })
	return strings.HasSuffix(detail, r.suffix) && (r.causes == nil || hasCause)
}

func isClientRace(key cellKey, detail string) bool {
	return slices.ContainsFunc(clientRaces, func(race clientRace) bool {
		return race.client == key.client && slices.Contains(race.events, key.event) &&
			slices.Contains(race.roles, key.role) && race.matchesDetail(detail)
	})
}
