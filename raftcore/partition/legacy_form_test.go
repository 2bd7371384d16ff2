package partition

import (
	"bytes"
	"testing"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
)

// The mark functions set append options as the release with cluster version 8 does. They share no
// code with appendLegacy.

func markAsRetry(batch []byte, earliestOffset raftcore.Offset) []byte {
	if info, err := recordbatch.ParseStoredHeader(batch); err == nil && info.LeaderEpoch == 1 {
		return batch
	}

	marked := bytes.Clone(batch)
	recordbatch.SetBase(marked, ^int64(earliestOffset), 0)
	return marked
}

func markAsOldestUnacked(batch []byte) { recordbatch.SetBase(batch, 1, 0) }

func markToKeepOriginalOffsets(batch []byte, base raftcore.Offset) {
	recordbatch.SetBase(batch, int64(base), 1)
}

func markForLogAppendTime(batch []byte) []byte {
	marked := bytes.Clone(batch)
	recordbatch.SetLogAppendTime(marked, recordbatch.NoTimestamp)
	return marked
}

// Until an upgrade is finalized, every combination of options is written as by the earlier release.
func TestLegacyAppendMatchesVersion8(t *testing.T) {
	for flags := range byte(16) {
		f := varintFieldDecoder{unreadBytes: []byte{flags, 7, 9}}
		var o AppendOptions
		o.readFrom(&f)

		want := producerBatch(1, 0, 2)
		if o.LogAppendTime {
			want = markForLogAppendTime(want)
		}
		if o.KeepOffsets {
			markToKeepOriginalOffsets(want, o.BaseOffset)
		} else if o.OldestUnacked {
			markAsOldestUnacked(want)
		}
		if o.IsRetry {
			want = markAsRetry(want, o.EarliestOffset)
		}

		if got := NewAppend(producerBatch(1, 0, 2), o).appendAt(nil, raftcore.Version8); !bytes.Equal(got, want) {
			t.Errorf("AppendTo(%+v) = %x, want %x", o, got, want)
		}
	}
}

// A batch in an old log stays a batch, even if its client made it start like an envelope.
func TestLegacyBatchWithEnvelopeMarker(t *testing.T) {
	batch := nonIdempotentBatch(2)
	copy(batch, []byte{envelopeMarker, byte(KindTruncation)})

	w := newFixture(t)
	expectOutcomes(t, w.applyRaftEntry(1, batch), "accepted 0")

	w.clusterVersion = raftcore.Version9
	next := NewAppend(nonIdempotentBatch(1), AppendOptions{})
	expectOutcomes(t, w.applyRaftEntry(2, next.appendAt(nil, w.clusterVersion)), "accepted 2")
	w.wantOffsets(0, 0, 1, 2)
}

// appendLegacy appends c to dst as the releases without envelopes stored it.
func (c Command) appendLegacy(dst []byte) []byte {
	if prefix := legacyPrefix(c.Kind); prefix != "" {
		return append(append(dst, prefix...), c.Body...)
	}

	dst = append(dst, c.Body...)
	batch := dst[len(dst)-len(c.Body):]
	o := &c.Options

	info, err := recordbatch.ParseStoredHeader(batch)
	if c.Kind != KindAppend || err != nil || o.IsConditional || o.KeepOffsets && !o.hasValidBaseOffset() {
		// These bytes could be decoded as a different command. Zeros get the verdict Invalid.
		clear(batch)
		return dst
	}

	switch {
	case o.KeepOffsets:
		recordbatch.SetBase(batch, int64(o.BaseOffset), keepOffsetsLeaderEpoch)
	case o.IsRetry:
		recordbatch.SetBase(batch, ^int64(o.EarliestOffset), 0)
	case o.OldestUnacked:
		recordbatch.SetBase(batch, oldestUnackedBaseOffset, 0)
	case info.BaseOffset != 0 || info.LeaderEpoch == keepOffsetsLeaderEpoch:
		recordbatch.SetBase(batch, 0, 0) // the sender's values must not be decoded as options
	}

	if o.LogAppendTime {
		recordbatch.SetLogAppendTime(batch, recordbatch.NoTimestamp)
	}
	return dst
}

// appendAt appends c to dst in the form that cluster version v stored.
func (c Command) appendAt(dst []byte, v raftcore.Version) []byte {
	if !v.Has(raftcore.FeatureCommandEnvelope) {
		return c.appendLegacy(dst)
	}
	return c.AppendTo(dst)
}
