package partition

import "cmp"

// ProducerExpiryMillisDefault is the default of Limits.ExpiryMillis.
const ProducerExpiryMillisDefault = sessionIdleMillisMax

// Limits holds a partition's tuning values: how much producer state it keeps, and how fine its time
// index is. All replicas must use the same values. Production nodes can change only ExpiryMillis.
// Tests and simulations use smaller values so that they can reach the limits.
type Limits struct {
	// Sessions is the soft limit on the number of producer sessions. A session is the deduplication
	// state of one producer. Above the limit, the least recently used sessions expire. The default
	// is 1,048,576.
	Sessions int
	// SessionsMost is the hard limit on producer sessions, at which new producers are rejected. A
	// partition reaches it only if no session has been idle long enough to expire. The default is
	// 4,194,304.
	SessionsMost int
	// Windows limits how many producer sessions keep a deduplication window, that is, a list of
	// several recent batches. Above this limit, idle sessions keep only their last batch. The
	// default is 131,072.
	Windows int
	// IdleMillis is how long a producer must be idle before its session may expire. The default is
	// 15 minutes, or ExpiryMillis if that is less.
	IdleMillis int64
	// ExpiryMillis is the idle time after which the leader expires a session even if the partition
	// has few sessions. Applying an entry does not depend on it. The default is 7 days.
	ExpiryMillis int64
	// BlockRows sets the granularity of the time index. The time index stores one maximum timestamp
	// for each block of this many offset index rows. The default is 1,024.
	BlockRows int
}

func (l Limits) withDefaults() Limits {
	expiryMillis := cmp.Or(l.ExpiryMillis, ProducerExpiryMillisDefault)

	return Limits{
		Sessions:     cmp.Or(l.Sessions, 1<<20),
		SessionsMost: cmp.Or(l.SessionsMost, 1<<22),
		Windows:      cmp.Or(l.Windows, 1<<17),
		IdleMillis:   cmp.Or(l.IdleMillis, min(15*60*1000, expiryMillis)),
		ExpiryMillis: expiryMillis,
		BlockRows:    cmp.Or(l.BlockRows, rowsPerTimeBlockDefault),
	}
}
