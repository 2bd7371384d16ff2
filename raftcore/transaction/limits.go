package transaction

import (
	"cmp"
	"math"
	"unicode/utf8"
)

// IDBytesMax is the maximum length of a transactional ID.
const IDBytesMax = 1024

// Defaults of Limits.
const (
	// TimeoutMillisMax is Flink's default timeout, which Kafka's maximum of 15 minutes rejects.
	TimeoutMillisMax = 3600 * 1000
	IDsMax           = 100_000
	OpenMax          = 20_000
	ParticipantsMax  = 20_000
	IDIdleMillisMax  = 7 * 24 * 3600 * 1000
)

// epochLimitDefault is the epoch that no producer is given, so that every producer can be fenced.
const epochLimitDefault = math.MaxInt16

// endedStateMillisMax is how long a participant remembers an ended transaction, in log time. It is
// far longer than a begin command can be delayed. It is part of the replicated state machines.
const endedStateMillisMax = 3600 * 1000

// Limits configures the leaders of coordinators and participants. A zero field selects its default.
// Replicas need not use the same values.
type Limits struct {
	TimeoutMillis int64 // longest transaction timeout that a producer may request
	// IDs and Open are the maximum numbers of transactional IDs and of open transactions per
	// coordinator. Participants is the maximum per transaction.
	IDs, Open, Participants int
	// IDIdleMillis is how long an unused transactional ID is kept. A coordinator that has more than
	// half the maximum number of IDs keeps the oldest for only a seventh of that time.
	IDIdleMillis int64
	// GraceMillis is the least time that a new leader gives an open transaction, so that its
	// producer can still commit after an outage. The default is 10 s.
	GraceMillis int64
	// EndWaitMillis is how long a request waits for participants to confirm an earlier transaction.
	// The default is 1 s.
	EndWaitMillis int64
	// BeginWaitMillis is how long a write waits for the coordinator. The default is 5 s.
	BeginWaitMillis int64
	// Epoch is the epoch at which a transactional ID gets a new producer ID. The default is 32767.
	Epoch int32
}

func (l Limits) withDefaults() Limits {
	return Limits{
		TimeoutMillis: cmp.Or(l.TimeoutMillis, TimeoutMillisMax), IDs: cmp.Or(l.IDs, IDsMax), Open: cmp.Or(l.Open, OpenMax),
		Participants: cmp.Or(l.Participants, ParticipantsMax), IDIdleMillis: cmp.Or(l.IDIdleMillis, IDIdleMillisMax),
		GraceMillis: cmp.Or(l.GraceMillis, 10_000), EndWaitMillis: cmp.Or(l.EndWaitMillis, 1000), BeginWaitMillis: cmp.Or(l.BeginWaitMillis, 5000),
		Epoch: l.Epoch, // the state machine knows the default, which keeps it out of every command
	}
}

// IsValidID reports whether id can be a transactional ID.
func IsValidID(id string) bool { return id != "" && len(id) <= IDBytesMax && utf8.ValidString(id) }
