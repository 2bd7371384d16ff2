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
}

// clientRaces may list only bugs that have also stopped the client on Kafka, and whose cause
// docs/client-survival.md gives.
var clientRaces = []clientRace{
	{"librdkafka", []string{"restart", "kill"}, transactionalRoles, "offset does not return"},
	{"KafkaJS", []string{"restart", "kill"}, []string{roleBusy}, "Cannot continue to use transaction once ended"},
	{"kafka-python", []string{"kill"}, []string{roleBusy}, "does not return"},
}

func isClientRace(key cellKey, detail string) bool {
	return slices.ContainsFunc(clientRaces, func(race clientRace) bool {
		return race.client == key.client && slices.Contains(race.events, key.event) &&
			slices.Contains(race.roles, key.role) && strings.HasSuffix(detail, race.suffix)
	})
}
