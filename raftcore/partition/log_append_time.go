package partition

import (
	"slices"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

// In a topic with message.timestamp.type=LogAppendTime, a record's timestamp is the append time of
// its Raft entry. That time never decreases, even when the leader changes. It is not known yet when
// a batch is proposed, so the batch is stored without a timestamp. Each read fills in the timestamp
// and the base offset from the offset index.
//
// A LogAppendTime batch that is restored from a backup already has its timestamp, and keeps it.

// LogAppendTime is the time at which a batch's Raft entry was appended, in Unix milliseconds. Apply
// returns it as Outcome.Value for an accepted or duplicate batch that uses Kafka's LogAppendTime
// timestamps (see MarkForLogAppendTime).
type LogAppendTime int64

// MarkForLogAppendTime returns a copy of a valid batch, marked so that its records get the append
// time as their timestamp (Kafka's LogAppendTime). Proposing the copy requires
// raftcore.FeatureLogAppendTime.
func MarkForLogAppendTime(batch []byte) []byte {
	marked := slices.Clone(batch)
	recordbatch.SetLogAppendTime(marked, recordbatch.NoTimestamp)
	return marked
}

func isMarkedForLogAppendTime(info *recordbatch.Info) bool {
	return info.LogAppendTime && info.MaxTimestamp == recordbatch.NoTimestamp
}

// fillLogAppendTime writes the append time into a batch that was stored without a timestamp (see
// MarkForLogAppendTime), and recomputes its checksum. It verifies the old checksum first, because
// the new one would hide any corruption.
func fillLogAppendTime(batch []byte, millis int64) error {
	if _, err := recordbatch.CheckStored(batch); err != nil {
		return err
	}
	recordbatch.SetLogAppendTime(batch, millis)
	return nil
}
