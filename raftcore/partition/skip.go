package partition

import (
	"encoding/binary"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
)

// Skip advances the high watermark from From to To without storing records. A mirror or a restore
// uses it when the source's log ends in transaction markers or aborted records, because consumers
// commit the offset after those.
//
// A read returns a commit marker at offset To-1, which moves Kafka clients past the gap.
type Skip struct {
	From, To raftcore.Offset
	// AppendTimeMillis is like AppendOptions.AppendTimeMillis. Without it, the gap gets the current
	// time, and so does every later batch.
	AppendTimeMillis int64
}

func (s Skip) requiredFeature() raftcore.Feature {
	if s.AppendTimeMillis != 0 {
		return raftcore.FeatureCompleteCopies
	}
	return raftcore.FeatureMirror
}

// Command returns the command that applies s. It requires raftcore.FeatureMirror.
func (s Skip) Command() Command {
	body := binary.AppendUvarint(nil, uint64(s.From))
	body = binary.AppendUvarint(body, uint64(s.To))
	if s.AppendTimeMillis != 0 {
		body = binary.AppendUvarint(body, uint64(s.AppendTimeMillis))
	}
	return Command{Kind: KindSkip, Body: body}
}

// IsValid reports whether s skips at least one offset, and ends at or below BaseOffsetMax.
func (s Skip) IsValid() bool { return s.From >= 0 && s.From < s.To && s.To <= BaseOffsetMax }

func decodeSkip(body []byte) (Skip, bool) {
	f := varintFieldDecoder{unreadBytes: body}
	s := Skip{From: f.offset(), To: f.offset()}
	if len(f.unreadBytes) > 0 {
		s.AppendTimeMillis = f.readAppendTime()
	}
	return s, !f.malformed && len(f.unreadBytes) == 0 && s.IsValid()
}

// applySkip returns the offset of the marker, with a Count of 1.
func (m *StateMachine) applySkip(s Skip) raftcore.Outcome {
	if err := m.checkExpectedOffset(s.From); err != nil {
		return raftcore.Outcome{Verdict: raftcore.Refused, Offset: -1, Value: err}
	}

	m.state.highWatermark = s.To
	m.entryKeepsOriginalOffsets = true
	return raftcore.Outcome{Offset: s.To - 1, Count: 1}
}

// checkExpectedOffset is the condition of a Skip and of a conditional append. A high watermark below
// the expected offset fails too: after a disaster recovery, lost records must not become a gap.
func (m *StateMachine) checkExpectedOffset(expected raftcore.Offset) error {
	if expected == m.state.highWatermark {
		return nil
	}
	return &UnexpectedOffsetError{Expected: expected, HighWatermark: m.state.highWatermark}
}

// convertSkipToMarker returns the marker that stands for a Skip, and the marker's offset. The marker
// is nil if the command's body is malformed.
func convertSkipToMarker(body []byte, appendMillis int64) ([]byte, raftcore.Offset) {
	s, ok := decodeSkip(body)
	if !ok {
		return nil, 0
	}
	return recordbatch.NewMarker(0, 0, true, appendMillis), s.To - 1
}
