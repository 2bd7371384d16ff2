package client

import "time"

// storedTimeMin is a Unix time in seconds. A batch's leader epoch field holds either the time at
// which the batch was stored or, from earlier builds, a real leader epoch. Values above
// storedTimeMin are times.
const storedTimeMin = 1_500_000_000

// StoredAt returns the time, to the second, at which the leader stored a batch. Read the batch with
// ReadConfig.LogTimes and pass the LeaderEpoch field of its recordbatch.Info. ok is false if the
// node runs an earlier build that does not report the time.
func StoredAt(leaderEpoch int32) (at time.Time, ok bool) {
	seconds := int64(uint32(leaderEpoch))
	return time.Unix(seconds, 0).UTC(), seconds > storedTimeMin
}
