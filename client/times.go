package client

import "time"

// storedSince is below any time of a cluster's, and above the epochs of its leaders, which a node answers with that does not know better.
const storedSince = 1_500_000_000

// StoredAt returns the time, to the second, at which the leader stored a batch. leaderEpoch is the
// LeaderEpoch in the recordbatch.Info of a batch that was read with ReadConfig.LogTimes. ok is
// false if the node runs an earlier build that does not report the time.
func StoredAt(leaderEpoch int32) (at time.Time, ok bool) {
	seconds := int64(uint32(leaderEpoch))
	return time.Unix(seconds, 0).UTC(), seconds > storedSince
}
