package share

import (
	"math"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/share"
)

// gapType is the acknowledge type for an acquired offset at which the client found no record. Every
// acquired offset has one, so no worker has processed that record, and it must be kept as dead.
const gapType = 0

// acknowledgementBatch has the same fields in ShareFetch and ShareAcknowledge.
type acknowledgementBatch = kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch

// parseBatches validates the batches of one partition, and merges adjacent offsets that have the
// same action.
func parseBatches(batches []acknowledgementBatch, allowsRenewal bool) ([]share.Acknowledgement, error) {
	var acks []share.Acknowledgement
	previousLast := int64(-1)

	for _, b := range batches {
		if b.FirstOffset <= previousLast || b.LastOffset < b.FirstOffset || b.LastOffset == math.MaxInt64 {
			return nil, errBatchOffsets
		}
		previousLast = b.LastOffset

		offsets := b.LastOffset - b.FirstOffset + 1
		types := int64(len(b.AcknowledgeTypes))
		if types != 1 && types != offsets {
			return nil, errTypeCount
		}

		span := share.Span{End: raftcore.Offset(b.FirstOffset)}
		for _, kind := range b.AcknowledgeTypes {
			action := share.Action(kind)
			if kind == gapType {
				action = share.Reject
			}
			if action > share.Renew || action == share.Renew && !allowsRenewal {
				return nil, errAcknowledgeType
			}

			span = share.Span{First: span.End, End: span.End + raftcore.Offset(offsets/types)}
			if last := len(acks) - 1; last >= 0 && acks[last].End == span.First && acks[last].Action == action {
				acks[last].End = span.End
			} else {
				acks = append(acks, share.Acknowledgement{Span: span, Action: action})
			}
		}
	}

	return acks, nil
}
