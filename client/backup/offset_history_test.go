package backup

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"testing"
	"time"
)

// Offsets must advance even if every transaction outlasts more runs than the history can hold.
func TestHistoryAdvancesWhileBlocked(t *testing.T) {
	const runsPerTransaction = 5 * checkpointsMax

	var h offsetHistory
	for run := int64(1); run < 10*runsPerTransaction; run++ {
		end := max(0, run-runsPerTransaction)
		blocked := []BlockedPartition{{TopicID: 1, End: end, HighWatermark: run}}
		usable := h.advance(offsetCheckpoint{Began: time.Unix(run, 0), Blocked: blocked})

		if got := max(0, usable.Began.Unix()); got > end || got < end-runsPerTransaction {
			t.Fatalf("advance(run %d) = run %d, want %d to %d", run, got, end-runsPerTransaction, end)
		}
		if len(h.Checkpoints) > checkpointsMax {
			t.Fatalf("advance(run %d) kept %d checkpoints, want at most %d", run, len(h.Checkpoints), checkpointsMax)
		}
	}
}

// Runs of all topics alternate with runs that omit the blocked topic. Both kinds must advance.
func TestHistoryAdvancesWithTopicFilter(t *testing.T) {
	const runsPerTransaction = 10

	var h offsetHistory
	for run := int64(1); run < 10*runsPerTransaction; run++ {
		began := time.Unix(run, 0)
		end := max(0, run-runsPerTransaction)
		blocked := []BlockedPartition{{TopicID: 1, End: end, HighWatermark: run}}
		full := h.advance(offsetCheckpoint{Began: began, Blocked: blocked})
		partial := h.advance(offsetCheckpoint{Began: began, UnselectedTopics: []uint64{1}})

		got := max(0, full.Began.Unix())
		if got > end || got < end-runsPerTransaction || !partial.Began.Equal(began) {
			t.Fatalf("advance(run %d) = runs %d and %d, want %d to %d, and %[1]d",
				run, got, partial.Began.Unix(), end-runsPerTransaction, end)
		}
	}
}

// The cluster has deleted the input that a held-back consumer group must read again. The restore
// point must keep as much of it as the backup has, and warn about the rest.
func TestHoldbackKeepsDeletedInput(t *testing.T) {
	part := Partition{End: 50, Segments: []Segment{{End: 5}, {Start: 10, End: 50}}}
	part.Positions = []Position{{Group: "kept", Offset: 40}, {Group: "lost", Offset: 40}}
	b := &backupRun{hasRestorePoints: true, result: Result{Holdback: &Holdback{}}}
	c := &partitionCopyJob{backupRun: b, topic: &Topic{}, oldManifestEntry: &part, newManifestEntry: part}
	c.logStartOffset = 40
	b.committedOffsets.offsetsByPartition = map[topicPartition][]Position{c.key(): part.Positions}

	c.rewindOffsets(b.result.Holdback, []Position{{Group: "kept", Offset: 20}, {Group: "lost", Offset: 3}}, 0)
	b.addToRestorePoint(c)

	got := b.restorePointTopics[0].Partitions[0]
	warnings := b.committedOffsets.offsetBeforeStartWarnings
	if got.Start != 10 || got.Positions[0].Offset != 20 || len(warnings) != 1 {
		t.Errorf("restore point = %+v with warnings %q, want start 10, offset 20 and one warning", got, warnings)
	}
}

func FuzzHistory(f *testing.F) {
	f.Add([]byte(`{"held_back":{"partitions":[{"topic":"<t>"}]},"checkpoints":[{"offsets":[{"topic_id":1}]}]}`))
	f.Fuzz(func(t *testing.T, history []byte) {
		h, err := decodeHistory(fmt.Appendf(nil, `{"sha256":"%x","history":%s}`, sha256.Sum256(history), history))
		if err != nil {
			return
		}

		h.Holdback.Warnings()

		first, err := h.encode()
		if err != nil {
			return // package time parses some time zones that it cannot format
		}

		decoded, decodeErr := decodeHistory(first)
		second, err := decoded.encode()
		if decodeErr != nil || err != nil || !bytes.Equal(first, second) {
			t.Errorf("encode(decodeHistory(%s)) = %s, %v, %v, want the same bytes", first, second, decodeErr, err)
		}
	})
}

// encode returns the uncompressed form of h, as format versions below 9 store it.
func (h *offsetHistory) encode() ([]byte, error) {
	content, err := json.Marshal(h)
	if err != nil {
		return nil, err
	}

	return json.Marshal(historyFile{SHA256: fmt.Sprintf("%x", sha256.Sum256(content)), History: content})
}
