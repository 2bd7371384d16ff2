package partition

import "github.com/multiraftd/multiraftd/proto/recordbatch"

// In a topic with message.timestamp.type=LogAppendTime, a record's timestamp is the append time of
// its Raft entry. That time never decreases, even when the leader changes. It is not known yet when
// a batch is proposed, so the batch is stored without that time. Each read fills in the timestamp
// and the base offset from the offset index.
//
// A LogAppendTime batch that is restored from a backup already has its timestamp, and keeps it.

// LogAppendTime is the time at which a batch's Raft entry was appended, in Unix milliseconds. Apply
// returns it as Outcome.Value for an accepted or duplicate batch that uses Kafka's LogAppendTime
// timestamps (see AppendOptions.LogAppendTime).
type LogAppendTime int64

// needsLogAppendTime reports whether the records of a batch get the append time as their timestamp.
// That includes a restored LogAppendTime batch that has no timestamp to keep.
func needsLogAppendTime(info *recordbatch.Info, opts *AppendOptions) bool {
	return opts.LogAppendTime || lacksLogAppendTime(info)
}

func lacksLogAppendTime(info *recordbatch.Info) bool {
	return info.LogAppendTime && info.MaxTimestamp == recordbatch.NoTimestamp
}

// fillLogAppendTime writes the append time into a batch that was stored without that time (see
// needsLogAppendTime), and recomputes its checksum. It verifies the old checksum first, because
// the new one would hide any corruption.
func fillLogAppendTime(batch []byte, millis int64) error {
	if _, err := recordbatch.CheckStored(batch); err != nil {
		return err
	}
	recordbatch.SetLogAppendTime(batch, millis)
	return nil
}
