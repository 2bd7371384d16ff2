package transaction

import (
	"cmp"
	"math"
	"unicode/utf8"
)

// IDBytesMax is the maximum length of a transactional ID.
const IDBytesMax = 1024

// These are the default values of the fields of Limits.
const (
	// TimeoutMillisMax is the default limit on transaction timeouts. It is one hour, so that
	// Flink's default timeout is accepted. Kafka's limit of 15 minutes rejects that timeout.
	TimeoutMillisMax    = 3600 * 1000
	TransactionalIDsMax = 100_000
	OpenTransactionsMax = 20_000
	ParticipantsMax     = 20_000
	IDIdleMillisMax     = 7 * 24 * 3600 * 1000
)

// epochLimitDefault is the default upper bound on producer epochs. Producers only receive lower
// epochs, so the coordinator can always fence a producer by raising its epoch by one.
const epochLimitDefault = math.MaxInt16

// endedTxnRetentionMillis is how long a participant remembers an ended transaction, so that a
// delayed begin command cannot reopen it. Real delays are far shorter. The time is measured with
// the timestamps in the Raft log, and all replicas must use the same value.
const endedTxnRetentionMillis = 3600 * 1000

// Limits holds the limits and timeouts that Raft leaders apply to transactions. A zero field
// selects its default. The replicas of a Raft group need not use the same values.
type Limits struct {
	TimeoutMillis int64 // longest transaction timeout that a producer may request
	// IDs limits the transactional IDs per coordinator. Open limits the open transactions per
	// coordinator. Participants limits the Raft groups (such as partitions) per transaction.
	IDs, Open, Participants int
	// IDIdleMillis is how long an unused transactional ID is kept. A coordinator that fills up
	// expires the oldest ones earlier; see idleMillisWith.
	IDIdleMillis int64
	// GraceMillis is the minimum time that a new leader waits before it times out an open
	// transaction, so that the producer can still commit after an outage. The default is 10 s.
	GraceMillis int64
	// EndWaitMillis is how long a request waits for participants to confirm that they stored the
	// result of an ended transaction. The default is 1 s.
	EndWaitMillis int64
	// BeginWaitMillis is how long a transactional write waits for the coordinator to confirm that
	// the write's transaction is open. The default is 5 s.
	BeginWaitMillis int64
	// Epoch is the producer epoch limit. When a transactional ID reaches it, the ID gets a new
	// producer ID. The default is 32767.
	Epoch int32
}

func (l Limits) withDefaults() Limits {
	return Limits{
		TimeoutMillis:   cmp.Or(l.TimeoutMillis, TimeoutMillisMax),
		IDs:             cmp.Or(l.IDs, TransactionalIDsMax),
		Open:            cmp.Or(l.Open, OpenTransactionsMax),
		Participants:    cmp.Or(l.Participants, ParticipantsMax),
		IDIdleMillis:    cmp.Or(l.IDIdleMillis, IDIdleMillisMax),
		GraceMillis:     cmp.Or(l.GraceMillis, 10_000),
		EndWaitMillis:   cmp.Or(l.EndWaitMillis, 1000),
		BeginWaitMillis: cmp.Or(l.BeginWaitMillis, 5000),
		// Epoch gets no default here. The state machine treats 0 as the default limit, so Raft
		// commands can omit the field.
		Epoch: l.Epoch,
	}
}

// IsValidID reports whether id can be a transactional ID.
func IsValidID(id string) bool { return id != "" && len(id) <= IDBytesMax && utf8.ValidString(id) }
