package leadership

// Reason is the cause of a leadership transfer. Nodes exchange the numbers, so those never change.
type Reason uint8

// The reasons.
const (
	ReasonUnknown Reason = iota // the controller of an earlier release gives none
	ReasonTopicBalance
	ReasonTotalBalance
	ReasonPinned
	ReasonPreference
	ReasonDemoted
	ReasonUnconfirmedACLs
	ReasonNoKafkaListener
	ReasonNoRemoteStorage
	ReasonDiskFull
	ReasonDiskStalled
	ReasonCorruption
	ReasonDrain
	ReasonReplicaMove
	ReasonShutdown
	ReasonOperator
	ReasonTrafficBalance
	// ReasonCount is the number of reasons.
	ReasonCount
)

var reasonTexts = [ReasonCount]struct{ name, description string }{
	ReasonUnknown:         {"unknown", "no reason was given"},
	ReasonTopicBalance:    {"topic_balance", "the leaders of a topic, or of the coordinators, were uneven"},
	ReasonTotalBalance:    {"total_balance", "the nodes' leader counts were uneven"},
	ReasonPinned:          {"pinned", "a pinned partition returned to its first replica"},
	ReasonPreference:      {"preference", "leaders.preference names the new leader's rack"},
	ReasonDemoted:         {"demoted", "the old leader was demoted"},
	ReasonUnconfirmedACLs: {"unconfirmed_acls", "the old leader could not confirm its ACLs"},
	ReasonNoKafkaListener: {"no_kafka_listener", "the old leader lacked a Kafka listener"},
	ReasonNoRemoteStorage: {"no_remote_storage", "the old leader could not reach the bucket"},
	ReasonDiskFull:        {"disk_full", "the old leader's disk was nearly full"},
	ReasonDiskStalled:     {"disk_stalled", "the old leader's disk had stalled"},
	ReasonCorruption:      {"corruption", "the old leader had corrupt data"},
	ReasonDrain:           {"drain", "the old leader was being drained"},
	ReasonReplicaMove:     {"replica_move", "the old leader's replica was moving to another node"},
	ReasonShutdown:        {"shutdown", "the old leader was shutting down"},
	ReasonOperator:        {"operator", "an operator requested the transfer"},
	ReasonTrafficBalance:  {"traffic_balance", "the traffic of the nodes' leaders was uneven"},
}

// ReasonFromWire returns ReasonUnknown for a number that only a later release knows.
func ReasonFromWire(n uint32) Reason {
	if n >= uint32(ReasonCount) {
		return ReasonUnknown
	}
	return Reason(n)
}

// String returns the name that logs and metrics use.
func (r Reason) String() string { return reasonTexts[r].name }

// Description returns a clause for people.
func (r Reason) Description() string { return reasonTexts[r].description }
