package client

import "time"

// storedTimeMin is a Unix time that is earlier than any real log time and larger than any leader
// epoch. It separates log times from the leader epochs that earlier builds send in the same field.
const storedTimeMin = 1_500_000_000

// StoredAt returns the time, to the second, at which the leader stored a batch. leaderEpoch is the
// LeaderEpoch in the recordbatch.Info of a batch that was read with ReadConfig.LogTimes. ok is
// false if the node runs an earlier build that does not report the time.
func StoredAt(leaderEpoch int32) (at time.Time, ok bool) {
	seconds := int64(uint32(leaderEpoch))
	return time.Unix(seconds, 0).UTC(), seconds > storedTimeMin
}
