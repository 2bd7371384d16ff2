package client

import "time"

// storedAtUnixSecondsMin distinguishes the two uses of a batch's leader epoch field. A value above
// it is the Unix time, in seconds, at which the batch was stored. A lower value is a real leader
// epoch.
const storedAtUnixSecondsMin = 1_500_000_000

// StoredAt returns the time, to the second, at which the leader stored a batch. Read the batch with
// ReadConfig.LogTimes and pass the LeaderEpoch field of its recordbatch.Info. ok is false if the
// field holds no time, as in a batch that was read without that option.
func StoredAt(leaderEpoch int32) (at time.Time, ok bool) {
	seconds := int64(uint32(leaderEpoch))
	return time.Unix(seconds, 0).UTC(), seconds > storedAtUnixSecondsMin
}
