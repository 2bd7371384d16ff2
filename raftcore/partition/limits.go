package partition

import "cmp"

// Limits bounds a partition's producer state and sets the size of its time index blocks. All
// replicas must use the same values. Nodes always use the defaults; other values let tests and
// simulations reach the limits.
type Limits struct {
	// Sessions is the soft limit on producer sessions (the deduplication state of one producer
	// each). Above it, the least recently used sessions expire. The default is 1,048,576.
	Sessions int
	// SessionsMost is the hard limit on producer sessions. It is reached only if no producer has
	// been idle long enough to expire. New producers are then rejected. The default is 4,194,304.
	SessionsMost int
	// Windows limits how many producer sessions keep several recent batches for deduplication.
	// Above this limit, idle sessions keep only their last batch. The default is 131,072.
	Windows int
	// IdleMillis is how long a producer must be idle before its session may expire. The default is
	// 15 minutes.
	IdleMillis int64
	// BlockRows is the number of offset index rows that one time index block summarizes with their
	// maximum timestamp. The default is 1,024.
	BlockRows int
}

func (l Limits) withDefaults() Limits {
	return Limits{
		Sessions:     cmp.Or(l.Sessions, 1<<20),
		SessionsMost: cmp.Or(l.SessionsMost, 1<<22),
		Windows:      cmp.Or(l.Windows, 1<<17),
		IdleMillis:   cmp.Or(l.IdleMillis, 15*60*1000),
		BlockRows:    cmp.Or(l.BlockRows, rowsPerTimeBlockDefault),
	}
}
