package partition

import (
	"slices"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

// The records of a topic with message.timestamp.type=LogAppendTime have the append time of their
// Raft entry as their timestamp. That time never decreases, even when the leader changes. It is not
// known when a batch is proposed, so the batch is stored without a timestamp, and a read takes the
// time from the offset index, like the base offset.
//
// A restored batch of the type LogAppendTime is stored with its timestamp, and keeps it.

// LogAppendTime is the Outcome.Value of a batch from MarkForLogAppendTime that was accepted or is a
// duplicate. It holds the append time of the batch's Raft entry in Unix milliseconds.
type LogAppendTime int64

// MarkForLogAppendTime returns a copy of a valid batch whose records get the append time as their
// timestamp. Proposing the copy requires raftcore.FeatureLogAppendTime.
func MarkForLogAppendTime(batch []byte) []byte {
	marked := slices.Clone(batch)
	recordbatch.SetLogAppendTime(marked, recordbatch.NoTimestamp)
	return marked
}

func isMarkedForLogAppendTime(info *recordbatch.Info) bool {
	return info.LogAppendTime && info.MaxTimestamp == recordbatch.NoTimestamp
}

// fillLogAppendTime sets the timestamp of a stored batch from MarkForLogAppendTime. It verifies the
// checksum first, because the new checksum would hide any corruption.
func fillLogAppendTime(batch []byte, millis int64) error {
	if _, err := recordbatch.CheckStored(batch); err != nil {
		return err
	}
	recordbatch.SetLogAppendTime(batch, millis)
	return nil
}
