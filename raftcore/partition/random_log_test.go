package partition

import (
	"pgregory.net/rapid"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/transaction"
)

// randomLog is a fixture whose consecutive entries mostly have plain batches. Some have duplicates,
// transactions, append times, gaps, truncations or nothing, and leaders change.
type randomLog struct {
	*fixture
	rapid      *rapid.T
	rarity     int
	nowMillis  int64
	sequence   int32  // of the idempotent producer
	lastBatch  []byte // of the idempotent producer
	producerID int64  // of the latest transaction
	written    int32  // batches in that transaction, or -1 if it has ended
}

func newRandomLog(t *rapid.T) *randomLog {
	version := rapid.SampledFrom([]raftcore.Version{raftcore.Version8, raftcore.LatestSupportedVersion})
	return &randomLog{
		fixture:    newFixtureWithConfig(t, Limits{}, version.Draw(t, "version")),
		rapid:      t,
		rarity:     rapid.SampledFrom([]int{2, 8, 30}).Draw(t, "rarity"),
		producerID: 100,
		written:    -1,
	}
}

func (l *randomLog) isRare(label string) bool {
	// Rapid prefers small numbers and the bounds of a range.
	return rapid.Uint32().Draw(l.rapid, label)*2654435761>>16%uint32(l.rarity) == 1
}

func (l *randomLog) applyRandomEntry() {
	if l.isRare("leader change") {
		l.raftTerm++
	}
	if !l.isRare("entry without data") {
		l.lastRaftIndex-- // applyRaftEntry skips one
	}

	_, next := l.machine.Bounds()
	var payloads [][]byte
	for range rapid.SampledFrom([]int{1, 1, 1, 2, 3}).Draw(l.rapid, "payloads") {
		var payload []byte
		if c := l.drawCommand(); l.clusterVersion.Has(raftcore.FeatureCommandEnvelope) {
			payload = c.AppendTo(nil)
			next = c.Stamp(payload, next, l.raftTerm)
		} else {
			payload = c.appendLegacy(nil)
		}
		payloads = append(payloads, payload)
	}

	l.nowMillis += 700
	l.applyRaftEntry(l.nowMillis, payloads...)
}

func (l *randomLog) drawCommand() Command {
	t := l.rapid
	start, high := l.machine.Bounds()
	if !l.isRare("special") {
		l.lastBatch = producerBatch(7, l.sequence, 2)
		l.sequence += 2
		return NewAppend(l.lastBatch, AppendOptions{})
	}

	switch rapid.SampledFrom([]string{"duplicate", "transaction", "transaction", "time", "gap", "truncation"}).
		Draw(t, "kind") {
	case "duplicate":
		return NewAppend(l.lastBatch, AppendOptions{})
	case "transaction":
		return l.drawTransactionStep()
	case "time":
		return NewAppend(nonIdempotentBatch(1), AppendOptions{LogAppendTime: true})
	case "gap":
		base := high + raftcore.Offset(rapid.IntRange(0, 3).Draw(t, "gap"))
		return NewAppend(nonIdempotentBatch(2), AppendOptions{KeepOffsets: true, BaseOffset: base})
	}

	to := raftcore.Offset(rapid.Int64Range(int64(start), int64(high)).Draw(t, "log start"))
	truncation, _, err := NewTruncationToOffset(l.newStoreView(), testKeyPrefix, to)
	if err != nil {
		t.Fatalf("NewTruncationToOffset(%d): %v", to, err)
	}
	return truncation.Command()
}

func (l *randomLog) drawTransactionStep() Command {
	result := transaction.NotEnded
	switch {
	case l.written < 0:
		l.producerID, l.written = l.producerID+1, 0
	case l.written == 0 || l.written == 1 && rapid.Bool().Draw(l.rapid, "writes"):
		l.written++
		batch := transactionalBatch(recordbatch.Producer{ID: l.producerID, Sequence: l.written - 1})
		return NewAppend(batch, AppendOptions{})
	case rapid.Bool().Draw(l.rapid, "commits"):
		result, l.written = transaction.Committed, -1
	default:
		result, l.written = transaction.Aborted, -1
	}
	return decodeLegacy(transactionCommand(l.producerID, result), l.clusterVersion)
}

func (l *randomLog) drawReadOptions() ReadOptions {
	t := l.rapid
	return ReadOptions{
		MaxBytes:               rapid.SampledFrom([]int{1, 200, 500, 1500, 1 << 20}).Draw(t, "max bytes"),
		EntryBytesMax:          rapid.SampledFrom([]int{0, 1 << 20, 1 << 20, 200}).Draw(t, "entry bytes"),
		WithAppendTimes:        rapid.IntRange(0, 3).Draw(t, "append times") == 3,
		ReadCommitted:          rapid.Bool().Draw(t, "committed"),
		WithTransactionMarkers: rapid.Bool().Draw(t, "markers"),
	}
}
