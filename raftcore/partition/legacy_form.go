package partition

import (
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
)

// This file has the form of commands from before raftcore.FeatureCommandEnvelope. Stored entries
// keep that form forever, but no new entry has it.

// A control command is one of these prefixes, followed by its body. A record batch is never mistaken
// for one. The first three commands are shorter than a batch header, and the other prefixes lack a
// batch's magic byte.
const (
	truncationMagic        = "mrtrunc"
	producerExpiryMagic    = "mrforget\x01"
	timeIndexBackfillMagic = "mrsum\x01"
	replacementMagic       = "mrreplace-records"
	transactionMagic       = "mrtransaction-cmd\x01"
)

var legacyPrefixes = [...]string{
	KindTruncation:        truncationMagic,
	KindProducerExpiry:    producerExpiryMagic,
	KindTimeIndexBackfill: timeIndexBackfillMagic,
	KindReplacement:       replacementMagic,
	KindTransaction:       transactionMagic,
}

// An append is a bare record batch, with its options in header fields that are otherwise unused
// until the batch is read. Besides these values, a negative base offset is ^EarliestOffset of a
// retry, and LogAppendTime is that timestamp type without a timestamp.
const (
	keepOffsetsLeaderEpoch  = 1 // the base offset field then holds BaseOffset
	oldestUnackedBaseOffset = 1
)

func legacyPrefix(k Kind) string {
	if int(k) >= len(legacyPrefixes) {
		return ""
	}
	return legacyPrefixes[k]
}

// decodeLegacy treats every payload that is not a control command as an append.
func decodeLegacy(payload []byte, v raftcore.Version) Command {
	if hasBatchMagic(payload) {
		return NewAppend(payload, legacyAppendOptions(payload, v))
	}

	for kind, prefix := range legacyPrefixes {
		if prefix != "" && len(payload) >= len(prefix) && string(payload[:len(prefix)]) == prefix {
			return Command{Kind: Kind(kind), Body: payload[len(prefix):]}
		}
	}
	return NewAppend(payload, AppendOptions{})
}

func legacyAppendOptions(batch []byte, v raftcore.Version) AppendOptions {
	info, err := recordbatch.ParseStoredHeader(batch)
	if err != nil {
		return AppendOptions{} // Apply and Read parse the header too, and reject the batch.
	}

	o := AppendOptions{LogAppendTime: lacksLogAppendTime(&info)}
	switch {
	case info.LeaderEpoch == keepOffsetsLeaderEpoch && v.Has(raftcore.FeatureCompaction):
		o.KeepOffsets = true
		o.BaseOffset = raftcore.Offset(info.BaseOffset)
	case info.BaseOffset < 0:
		o.IsRetry = true
		o.EarliestOffset = raftcore.Offset(^info.BaseOffset)
	case info.BaseOffset == oldestUnackedBaseOffset:
		o.OldestUnacked = true
	}
	return o
}

// hasBatchMagic reports whether payload has the minimum size and the magic byte of a record batch.
func hasBatchMagic(payload []byte) bool {
	const magicPosition, magic = 16, 2
	return len(payload) >= recordbatch.HeaderBytes && payload[magicPosition] == magic
}
