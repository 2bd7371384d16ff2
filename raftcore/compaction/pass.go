package compaction

import (
	"cmp"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
)

// Limits bounds the memory of a compaction pass and the size of the commands that it proposes. A
// zero field selects the default.
type Limits struct {
	// KeyMapBytes limits the memory of the map from keys to their latest offsets. The default is
	// 128 MiB, which holds 6.3 million keys.
	KeyMapBytes int
	// PackBytes limits the uncompressed size of a pack (a Raft entry of compacted records). A pack
	// may exceed the limit if it holds a single batch. The default is 1 MiB.
	PackBytes int
}

// KeyMapBytesDefault is the default memory limit of a compaction pass's key map
// (Limits.KeyMapBytes).
const KeyMapBytesDefault = 128 << 20

const (
	compactedEntryBytesDefault = 1 << 20
	// stepReadLimitMultiplier limits how many bytes one step of a compaction pass reads, as a
	// multiple of Limits.PackBytes. Limiting only a step's output would not be enough, because the
	// output stays small when few records survive.
	stepReadLimitMultiplier = 16
	// keyInsertBatchSize is how many keys a compaction pass hands to keyMap.putAll in one call.
	// putAll prefetches one hash table slot per key, and this many slots fit in the L1 cache.
	keyInsertBatchSize = 128
)

type passPhase uint8

const (
	phaseBuildKeyMap passPhase = iota
	phaseCompactNewBatches
	phaseRecompactOldEntries
	phaseFinishing
	phaseFinished
)

// Pass is one compaction pass over a partition. Call Step until Finished returns true. If Step
// returns commands, propose them in order, wait until their results are readable from storage, and
// then call Advance.
type Pass struct {
	// passProgress is the position of the compaction pass, assuming that the partition accepts all
	// commands from the latest call to Step. If the partition refuses the i-th command, the pass
	// resumes from progressBeforeCommand[i].
	passProgress
	progressBeforeCommand []passProgress
	hasAcceptedCommand    bool

	limits        Limits
	filter        recordFilter
	dirtyRangeEnd raftcore.Offset // end of the range to compact; lowered if the key map fills up
	// oldCompactedEntriesEnd is the offset at which the output of earlier compaction passes ends.
	// That output is stored in packs (Raft entries of compacted records). Packs after this offset
	// come from the current pass and need no more filtering.
	oldCompactedEntriesEnd raftcore.Offset
	proposedEndOffset      raftcore.Offset // end offset of the range that the latest command replaces

	// leftoverBatches holds batches that the pass has read but that did not fit in the pack (a Raft
	// entry of compacted records) that it built last. They start at proposedEndOffset.
	leftoverBatches []partition.StoredBatch
}

type passProgress struct {
	phase passPhase
	// expectedRevision is the number of compaction commands that the partition will have applied
	// after the latest command of this pass.
	expectedRevision uint64
	// resumeOffset is the offset at which the current phase continues. In phaseBuildKeyMap, it is
	// the next record whose key goes into the key map. In phaseRecompactOldEntries, it is the end
	// of the last pack (a Raft entry of compacted records) that was checked.
	resumeOffset raftcore.Offset
}

// StepResult is the result of Pass.Step: the commands to propose, and how many bytes were read to
// compute them.
type StepResult struct {
	Commands  []Command
	BytesRead int64
}

// Command is a compaction command to propose to the partition's Raft group. Its Payload is an
// encoded partition.Replacement.
type Command struct {
	Payload        partition.Command
	HasRecords     bool // the command carries batches
	RecordsRemoved int
}

// NewPass starts a compaction pass over partition s according to plan, which must be due.
func NewPass(s *Source, plan Plan, l Limits) *Pass {
	l = Limits{
		KeyMapBytes: cmp.Or(l.KeyMapBytes, KeyMapBytesDefault),
		PackBytes:   cmp.Or(l.PackBytes, compactedEntryBytesDefault),
	}
	return &Pass{
		passProgress:           passProgress{expectedRevision: s.Revision, resumeOffset: s.DirtyStart()},
		limits:                 l,
		dirtyRangeEnd:          max(plan.Limit, s.CleanEnd),
		oldCompactedEntriesEnd: s.PackedEnd,
		filter: recordFilter{
			keys:                 newKeyMap(int64(plan.Limit-s.DirtyStart()), l.KeyMapBytes),
			expiredTombstonesEnd: plan.ExpiredEnd,
		},
	}
}

// Finished reports whether the last command of the pass was accepted.
func (p *Pass) Finished() bool { return p.phase == phaseFinished }

// Advance records how many commands from the latest call to Step the partition accepted. The next
// Step redoes the work of the refused commands.
//
// A count is enough, because once a command is refused, so are all later ones. Each command is
// valid only for the partition state that the previous command produces.
func (p *Pass) Advance(accepted int) {
	if accepted < len(p.progressBeforeCommand) {
		p.passProgress = p.progressBeforeCommand[accepted]
	}
	p.progressBeforeCommand = p.progressBeforeCommand[:0]
	p.hasAcceptedCommand = p.hasAcceptedCommand || accepted > 0
}

// Step does a limited amount of work on the current state of the partition, and returns at most
// commandsMax commands.
func (p *Pass) Step(current *Source, commandsMax int) (step StepResult, err error) {
	if current.Revision != p.expectedRevision {
		return StepResult{}, ErrConcurrentCompaction
	}

	// Return one command at a time until the partition has accepted a command of this pass.
	//
	// Each command names the partition revision (the count of applied compaction commands) that it
	// expects. Suppose that this pass proposed two commands, for revisions r and r+1, while an
	// earlier leader's command was still in the Raft log. That older command would raise the
	// revision to r+1. The first new command would be refused, and the second wrongly accepted.
	if !p.hasAcceptedCommand {
		commandsMax = 1
	}

	// A working copy; the loop below updates it as if each new command were already accepted.
	s := *current
	for p.phase != phaseFinished && len(step.Commands) < commandsMax && step.BytesRead < p.readBytesMax() {
		var c commandBuilder
		err := p.buildCommand(&s, &c)
		step.BytesRead += c.bytesRead
		if err != nil || !c.mustPropose && len(step.Commands) == 0 {
			return step, err
		}

		if c.mustPropose {
			step.Commands = append(step.Commands, c.command)
			p.assumeCommandAccepted()
			s.Revision = p.expectedRevision
			s.PackedEnd = max(s.PackedEnd, p.proposedEndOffset)
		}
	}

	return step, nil
}

func (p *Pass) assumeCommandAccepted() {
	p.progressBeforeCommand = append(p.progressBeforeCommand, p.passProgress)
	p.expectedRevision++
	switch p.phase {
	case phaseRecompactOldEntries:
		p.resumeOffset = p.proposedEndOffset
	case phaseFinishing:
		p.phase = phaseFinished
	}
}

// buildCommand does the next unit of work in the current phase of the pass. If that work produces a
// command to propose, buildCommand encodes it in c and sets c.mustPropose.
func (p *Pass) buildCommand(s *Source, c *commandBuilder) (err error) {
	p.filter.logStart = s.LogStart
	p.resumeOffset = max(p.resumeOffset, s.LogStart)
	if p.phase == phaseBuildKeyMap && p.resumeOffset >= p.dirtyRangeEnd {
		p.phase = phaseCompactNewBatches
		p.resumeOffset = s.LogStart
	}
	if p.phase == phaseCompactNewBatches && s.RowsStart() >= p.dirtyRangeEnd {
		p.phase = phaseRecompactOldEntries
		p.leftoverBatches = nil
	}

	switch p.phase {
	case phaseBuildKeyMap:
		err = p.addNextBatchesToKeyMap(s, c)
	case phaseCompactNewBatches:
		err = p.compactOldestNewBatches(s, c)
	case phaseRecompactOldEntries:
		err = p.recompactOldEntries(s, c)
	case phaseFinishing:
		c.mustPropose = true
		c.replacement.CleanEnd = p.dirtyRangeEnd
	}

	if err != nil || !c.mustPropose {
		return err
	}

	c.replacement.Horizon = p.dirtyRangeEnd
	p.proposedEndOffset = c.replacement.To
	c.command.HasRecords = !c.replacement.Batches.IsEmpty()
	c.command.Payload, err = c.replacement.Encode(s.view, s.keyPrefix, s.appliedIndex, &s.Summary)
	return err
}

// addNextBatchesToKeyMap reads the next batches and records the latest offset of each key in the
// key map. If the map fills up, addNextBatchesToKeyMap lowers p.dirtyRangeEnd to the offset of the
// first record that did not fit. That offset may be in the middle of a batch.
func (p *Pass) addNextBatchesToKeyMap(s *Source, c *commandBuilder) error {
	batches, err := partition.ReadStoredBatches(s.view, s.keyPrefix, s.entries, p.resumeOffset, p.limits.PackBytes)
	if err == nil && len(batches) == 0 {
		// No batch is left to read, so skip to the end of the range. The remaining offsets held
		// only transaction markers and aborted batches, which an earlier compaction pass has
		// removed.
		p.resumeOffset = p.dirtyRangeEnd
	}

	for i := 0; i < len(batches) && p.resumeOffset < p.dirtyRangeEnd && err == nil; i++ {
		b := &batches[i]
		c.bytesRead += int64(len(b.Data))
		err = wrapBatchError(b, p.addBatchToKeyMap(b))
		p.resumeOffset = b.EndOffset()
	}

	return err
}

func (p *Pass) addBatchToKeyMap(b *partition.StoredBatch) error {
	if !hasUserRecords(b) {
		return nil
	}

	plain, err := decompressBatch(b)
	if err != nil {
		return err
	}

	keys := make([]hashedKey, 0, keyInsertBatchSize)
	put := func() {
		if added := p.filter.keys.putAll(keys); added < len(keys) {
			p.dirtyRangeEnd = keys[added].offset
		}
		keys = keys[:0]
	}

	err = recordbatch.Keys(plain, func(r recordbatch.KeyedRecord) bool {
		offset := raftcore.Offset(r.Offset)
		if offset >= p.resumeOffset && offset < p.dirtyRangeEnd && r.Key != nil {
			keys = append(keys, p.filter.keys.hash(r.Key, offset))
			if len(keys) == keyInsertBatchSize {
				put()
			}
		}
		return offset < p.dirtyRangeEnd
	})

	put()
	return err
}

// compactOldestNewBatches builds one new pack (a Raft entry of compacted records). It fills the
// pack with the surviving records of the oldest batches that are still in their original Raft
// entries.
func (p *Pass) compactOldestNewBatches(s *Source, c *commandBuilder) (err error) {
	r := &c.replacement
	r.From, r.To, c.mustPropose = s.RowsStart(), s.RowsStart(), true
	if r.From != p.proposedEndOffset {
		p.leftoverBatches = nil
	}

	for r.To < p.dirtyRangeEnd && c.bytesRead < p.readBytesMax() {
		if len(p.leftoverBatches) == 0 {
			p.leftoverBatches, err = partition.ReadStoredBatches(s.view, s.keyPrefix, s.entries, r.To,
				p.limits.PackBytes)
			if err != nil {
				return err
			}
		}

		b := &p.leftoverBatches[0]
		kept, err := p.filter.apply(b)
		if err != nil ||
			kept.Data != nil &&
				!r.Batches.HasRoomFor(int64(max(kept.uncompressedBytes, len(kept.Data))), int64(p.limits.PackBytes)) {
			return err
		}

		c.add(b, &kept)
		r.To = b.EndOffset()
		p.leftoverBatches = p.leftoverBatches[1:]
	}

	return nil
}

// recompactOldEntries compacts the next pack (a Raft entry of compacted records) that an earlier
// compaction pass wrote. It rewrites the pack only if the pack loses a record or is small. The new
// pack also absorbs as many of the following packs as fit.
func (p *Pass) recompactOldEntries(s *Source, c *commandBuilder) error {
	r := &c.replacement
	packBytes := int64(p.limits.PackBytes)
	pack, found, err := p.nextOldCompactedEntry(s, p.resumeOffset, p.mayRemoveRecordsFrom)
	if err != nil || !found {
		p.phase = phaseFinishing
		return err
	}

	r.From = pack.BaseOffset
	for {
		if err := c.addCompactedEntry(s, &pack, &p.filter); err != nil {
			return err
		}

		r.To = pack.EndOffset
		c.mustPropose = c.mustPropose || c.command.RecordsRemoved > 0
		if !c.mustPropose && pack.UncompressedBytes >= packBytes/2 {
			break
		}

		pack, found, err = p.nextOldCompactedEntry(s, r.To, nil)
		if err != nil {
			return err
		}
		if !found || !r.Batches.HasRoomFor(pack.UncompressedBytes, packBytes) || c.bytesRead >= p.readBytesMax() {
			break
		}
		c.mustPropose = true
	}

	if !c.mustPropose {
		p.resumeOffset = r.To
	}
	return nil
}

// mayRemoveRecordsFrom reports whether this compaction pass might remove records from a pack (a
// Raft entry of compacted records), and must therefore read the pack. Any key in the key map might
// supersede one of its records. If the key map is empty, only an expired tombstone can be removed.
func (p *Pass) mayRemoveRecordsFrom(pack *partition.Pack) bool {
	return p.filter.keys.keyCount > 0 || pack.FirstTombstoneOffset < p.filter.expiredTombstonesEnd
}

// nextOldCompactedEntry finds the next pack (a Raft entry of compacted records) that this
// compaction pass must check. It looks for the first pack that ends after the given offset and for
// which matches returns true. It returns false if:
//
//   - There is no such pack.
//   - This pass wrote the pack itself.
//   - The pack starts at or after p.dirtyRangeEnd.
func (p *Pass) nextOldCompactedEntry(
	s *Source, from raftcore.Offset, matches func(*partition.Pack) bool,
) (partition.Pack, bool, error) {
	pack, found, err := partition.FindPack(s.view, s.keyPrefix, from, matches)
	return pack, found && pack.EndOffset <= p.oldCompactedEntriesEnd && pack.BaseOffset < p.dirtyRangeEnd, err
}

func (p *Pass) readBytesMax() int64 { return stepReadLimitMultiplier * int64(p.limits.PackBytes) }

// commandBuilder accumulates the contents and statistics of one compaction command.
type commandBuilder struct {
	replacement partition.Replacement
	command     Command
	bytesRead   int64
	mustPropose bool // the command changes the partition, so it must be proposed
}

// add appends the surviving records of one batch to the command, and updates the statistics. The
// arguments are the batch before filtering (original) and after filtering (kept).
func (c *commandBuilder) add(original *partition.StoredBatch, kept *filteredBatch) {
	c.bytesRead += int64(len(original.Data))
	c.command.RecordsRemoved += kept.removedRecordCount
	c.replacement.PurgedEnd = max(c.replacement.PurgedEnd, kept.removedTombstonesEnd)
	if kept.Data != nil {
		c.replacement.Batches.Add(&kept.StoredBatch, kept.uncompressedBytes, kept.firstTombstoneOffset)
	}
}

func (c *commandBuilder) addCompactedEntry(s *Source, pack *partition.Pack, filter *recordFilter) error {
	batches, err := partition.ReadPack(s.entries, pack)
	for i := range batches {
		kept, err := filter.apply(&batches[i])
		if err != nil {
			return err
		}
		c.add(&batches[i], &kept)
	}
	return err
}
