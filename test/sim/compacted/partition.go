package compacted

import (
	"bytes"
	"errors"
	"fmt"
	"iter"
	"slices"
	"sort"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// modelRecord is a record that the partition has accepted, with the state of its compaction.
type modelRecord struct {
	record
	appendTimeMillis int64        // time of the Raft entry, or the original time of a copied batch
	nextWithSameKey  *modelRecord // the next record with the same key, or nil
	// compactedAtMillis is when compaction first finished processing this record, or 0 if it has
	// not yet. The time is the highest Raft entry timestamp at the end of that compaction pass.
	compactedAtMillis int64
	// removedAtRevision is the number of the compaction command that removed the record, or 0 if
	// the record remains. A partition numbers its compaction commands from 1, and calls the latest
	// number its revision.
	removedAtRevision uint64
}

// Partition is the model of one partition. It keeps every record that was ever accepted.
type Partition struct {
	topic                 *Topic
	records               []*modelRecord // by offset
	latestByKey           map[string]*modelRecord
	state                 partition.Summary
	latestEntryTimeMillis int64
	// copiedTimeMin is the earliest append time that a copied batch may get, and isLastBatchCopied
	// reports whether that is the time of the last batch instead of the log time.
	copiedTimeMin     int64
	isLastBatchCopied bool

	compactionCommands []partition.Command
	decodedBatches     batchCache

	// kv holds the writes of the simulator's reference state machine, and entries holds the Raft
	// log. Together they let the model read the partition with the product's own code.
	kv      *store.MemKV
	entries map[raftcore.Index]raftEntry
}

type raftEntry struct {
	position raftcore.Position
	data     []byte
}

// AddPartition adds an empty partition that starts at the given offset.
func (t *Topic) AddPartition(first raftcore.Offset) error {
	p := &Partition{
		topic:          t,
		latestByKey:    map[string]*modelRecord{},
		state:          partition.Summary{LogStart: first, HighWatermark: first},
		decodedBatches: batchCache{},
		kv:             store.NewMem(),
		entries:        map[raftcore.Index]raftEntry{},
	}

	t.Partitions = append(t.Partitions, p)
	b := new(store.Batch)
	if first > 0 {
		partition.PutInitialState(b, nil, first)
	}
	return p.kv.Commit(b, true)
}

// AppliedEntry is a Raft entry and the result of applying it to the simulator's reference copy of
// the state machine.
type AppliedEntry struct {
	Position raftcore.Position
	Data     []byte
	Entry    raftcore.Entry
	Outcomes []raftcore.Outcome
	Writes   *store.Batch
}

// RecordRemovalLimits holds the limits that decide which records a Raft entry may remove.
type RecordRemovalLimits struct {
	// LeaderTimeMillisMax is an upper bound for the current time on any leader's clock. The model
	// uses it to decide whether a record is old enough to be removed.
	LeaderTimeMillisMax int64
	// RequestedDeleteOffset is the highest offset in any client's request to delete records.
	// Records below it may be removed.
	RequestedDeleteOffset raftcore.Offset
}

// CompactionCounts counts what compaction did in one Raft entry, so that the simulator can report
// which cases it has covered.
type CompactionCounts struct {
	CompletedPasses, StaleCommands       int
	SupersededRecords, ExpiredTombstones int
}

// Apply adds the next entry of the partition's log to the model, and checks the entry's effect.
func (p *Partition) Apply(a *AppliedEntry, b RecordRemovalLimits) (effects CompactionCounts, err error) {
	if len(p.records) > 0 && !p.isLastBatchCopied {
		p.copiedTimeMin = p.latestEntryTimeMillis
	}

	p.latestEntryTimeMillis = max(p.latestEntryTimeMillis, a.Entry.Time)
	p.entries[a.Position.Index] = raftEntry{a.Position, a.Data}
	if err := p.kv.Commit(a.Writes, true); err != nil {
		return effects, err
	}

	v := p.kv.SyncedView()
	defer func() { err = errors.Join(err, v.Close()) }()

	before := p.state
	for i, payload := range a.Entry.Payloads {
		c := partition.DecodeCommand(payload, a.Entry.Version)
		switch verdict := a.Outcomes[i].Verdict; {
		case c.Kind == partition.KindReplacement:
			err = p.addCompactionCommand(c, a, verdict)
			if verdict == raftcore.Refused {
				effects.StaleCommands++
			}
		case verdict == raftcore.Accepted && c.Kind == partition.KindAppend:
			err = p.appendBatch(c, a, a.Outcomes[i].Offset)
		}

		if err != nil {
			return effects, err
		}
	}

	high := p.state.HighWatermark
	p.state, err = partition.LoadSummary(v, nil)
	if err != nil {
		return effects, err
	}
	if p.state.HighWatermark != high {
		return effects, violationf("the high watermark is wrong", "it is %d, but the accepted batches end at offset %d",
			p.state.HighWatermark, high)
	}
	if err := p.checkLogStart(before.LogStart, b); err != nil || p.state.Revision == before.Revision {
		return effects, err
	}
	return effects, p.checkCompactionCommand(ReplicaView{View: v, entries: p.readEntry}, &before, b, &effects)
}

// addCompactionCommand checks how the state machine responded to a compaction command, and records
// the command if it was accepted. The rules are:
//   - A command that was already applied must not be accepted again.
//   - Any command may be refused as stale.
//   - No command may be reported as invalid, except a repeated command that the simulator has put
//     into one Raft entry with other payloads.
func (p *Partition) addCompactionCommand(c partition.Command, a *AppliedEntry, verdict raftcore.Verdict) error {
	isRepeat := slices.ContainsFunc(p.compactionCommands, func(old partition.Command) bool {
		return bytes.Equal(old.Body, c.Body)
	})
	switch {
	case isRepeat && verdict == raftcore.Accepted:
		return violationf("a compaction command is applied twice", "entry %d", a.Position.Index)
	case verdict == raftcore.Accepted:
		p.compactionCommands = append(p.compactionCommands, c)
	case verdict != raftcore.Refused && (!isRepeat || len(a.Entry.Payloads) == 1):
		return violationf("a compaction command is invalid", "%v, in an entry of cluster version %d with %d payloads",
			verdict, a.Entry.Version, len(a.Entry.Payloads))
	}
	return nil
}

// AppliedCompactionCommands returns the compaction commands that were accepted, oldest first.
func (p *Partition) AppliedCompactionCommands() []partition.Command { return p.compactionCommands }

// appendBatch adds the records of a batch that was accepted at offset base.
func (p *Partition) appendBatch(c partition.Command, a *AppliedEntry, base raftcore.Offset) error {
	want := p.state.HighWatermark
	if c.Options.KeepOffsets {
		// The batch must be stored at the requested offset, which may leave a gap.
		want = max(want, c.Options.BaseOffset)
	}

	if base != want || c.Options.KeepOffsets && base != c.Options.BaseOffset {
		return violationf("a batch is stored at the wrong offset", "offset %d, high watermark %d, options %+v",
			base, p.state.HighWatermark, c.Options)
	}

	appendTime := p.latestEntryTimeMillis
	p.isLastBatchCopied = c.Options.AppendTimeMillis != 0
	if p.isLastBatchCopied {
		appendTime = min(max(c.Options.AppendTimeMillis, p.copiedTimeMin), appendTime)
		p.copiedTimeMin = appendTime
	}

	batch := bytes.Clone(c.Body)
	recordbatch.SetBase(batch, int64(base), int32(a.Position.Term))
	records, err := p.decodedBatches.decode(batch)
	for i := range records {
		r := &modelRecord{record: records[i], appendTimeMillis: appendTime}
		if r.Key != nil {
			if previous := p.latestByKey[string(r.Key)]; previous != nil {
				previous.nextWithSameKey = r
			}
			p.latestByKey[string(r.Key)] = r
		}
		p.records, p.state.HighWatermark = append(p.records, r), r.offset()+1
	}

	return err
}

// readEntry returns the position and data of Raft entry i from the model's copy of the log. It
// serves as a partition.EntrySource, so that the production read code can read that copy.
func (p *Partition) readEntry(i raftcore.Index, _ ...raftcore.Index) (raftcore.Position, []byte, error) {
	e, ok := p.entries[i]
	if !ok {
		return e.position, nil, fmt.Errorf("entry %d is not in the log", i)
	}
	return e.position, bytes.Clone(e.data), nil
}

// recordsIn returns the accepted records with offsets in [from, to), including removed ones.
func (p *Partition) recordsIn(from, to raftcore.Offset) []*modelRecord {
	search := func(o raftcore.Offset) int {
		return sort.Search(len(p.records), func(i int) bool { return p.records[i].offset() >= o })
	}
	return p.records[search(from):search(max(from, to))]
}

// retainedRecords returns the records that neither compaction nor deletion has removed, as of the
// last Raft entry that the model has applied.
func (p *Partition) retainedRecords() (records []*modelRecord) {
	for _, r := range p.recordsIn(p.state.LogStart, p.state.HighWatermark) {
		if r.removedAtRevision == 0 {
			records = append(records, r)
		}
	}
	return records
}

// RetainedRecordCount returns the number of records that a client can read.
func (p *Partition) RetainedRecordCount() int { return len(p.retainedRecords()) }

// Summary returns the partition's state as of the last Raft entry that the model has applied.
func (p *Partition) Summary() partition.Summary { return p.state }

// LatestEntryTimeMillis returns the largest timestamp of any entry.
func (p *Partition) LatestEntryTimeMillis() int64 { return p.latestEntryTimeMillis }

// RecordIDs returns the offset and the ID of every record that was ever accepted, in order.
func (p *Partition) RecordIDs() iter.Seq2[raftcore.Offset, uint64] {
	return func(yield func(raftcore.Offset, uint64) bool) {
		for _, r := range p.records {
			if !yield(r.offset(), r.id()) {
				return
			}
		}
	}
}

// IsFullyCompacted reports whether compaction has reached the end of the partition, and has
// removed every tombstone except the last record.
func (p *Partition) IsFullyCompacted() bool {
	if p.state.DirtyStart() < p.state.HighWatermark {
		return false
	}

	for _, r := range p.retainedRecords() {
		if r.isTombstone() && r.offset() < p.state.HighWatermark-1 {
			return false
		}
	}
	return true
}
