package compaction

import (
	"cmp"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
)

// Limits bounds the memory of a pass and the size of its commands. A zero field selects the
// default.
type Limits struct {
	KeyMapBytes int // default 128 MiB, which holds 6.7 million keys
	// PackBytes is the size of a pack before compression, unless it has only one batch. The default
	// is 1 MiB.
	PackBytes int
}

// KeyMapBytesMax is the default of Limits.KeyMapBytes.
const KeyMapBytesMax = 128 << 20

const (
	packBytesDefault = 1 << 20
	// packsReadPerStepMax limits how much one step reads, in units of Limits.PackBytes, when few
	// records survive.
	packsReadPerStepMax = 16
)

type phase uint8

const (
	mappingKeys phase = iota
	packingRows
	rewritingPacks
	finishing
	finished
)

// Pass is one compaction pass over a partition. Call Step until Finished returns true. After a step
// that returns a command, propose the command and wait until the store shows its result. Then call
// Advance if the command was accepted. Otherwise the next step repeats the work.
type Pass struct {
	limits   Limits
	filter   recordFilter
	phase    phase
	revision uint64          // the partition's revision after the pass's latest command
	limit    raftcore.Offset // end of the dirty range; lowered if the key map fills up
	cursor   raftcore.Offset // next offset to map, or end of the last pack that was checked
	// oldPacksEnd is where the packs of earlier passes end. Later packs are already filtered.
	oldPacksEnd raftcore.Offset
	proposedEnd raftcore.Offset // Replacement.To of the latest command

	// unpacked holds batches that were read but did not fit in the previous pack, which ended at
	// proposedEnd.
	unpacked []partition.StoredBatch
}

// Step is the result of one step of a pass.
type Step struct {
	Command        []byte // an encoded partition.Replacement, or nil
	HasRecords     bool   // the command carries batches
	BytesRead      int64
	RecordsRemoved int // by the command
}

// NewPass starts the pass of a plan that is due on partition s.
func NewPass(s *Source, plan Plan, l Limits) *Pass {
	l = Limits{KeyMapBytes: cmp.Or(l.KeyMapBytes, KeyMapBytesMax), PackBytes: cmp.Or(l.PackBytes, packBytesDefault)}
	return &Pass{
		limits: l, revision: s.Revision, limit: max(plan.Limit, s.CleanEnd), cursor: s.DirtyStart(), oldPacksEnd: s.PackedEnd,
		filter: recordFilter{keys: newKeyMap(int64(plan.Limit-s.DirtyStart()), l.KeyMapBytes), expiredEnd: plan.ExpiredEnd},
	}
}

// Finished reports whether the last command of the pass was accepted.
func (p *Pass) Finished() bool { return p.phase == finished }

// Advance records that the command of the latest step was accepted.
func (p *Pass) Advance() {
	p.revision++
	switch p.phase {
	case rewritingPacks:
		p.cursor = p.proposedEnd
	case finishing:
		p.phase = finished
	}
}

// Step does a limited amount of work on the current state s of the partition.
func (p *Pass) Step(s *Source) (Step, error) {
	if s.Revision != p.revision {
		return Step{}, ErrInterrupted
	}
	p.filter.logStart, p.cursor = s.LogStart, max(p.cursor, s.LogStart)
	if p.phase == mappingKeys && p.cursor >= p.limit {
		p.phase, p.cursor = packingRows, s.LogStart
	}
	if p.phase == packingRows && s.RowsStart() >= p.limit {
		p.phase, p.unpacked = rewritingPacks, nil
	}
	var c commandBuilder
	var err error
	switch p.phase {
	case mappingKeys:
		err = p.mapKeys(s, &c.step)
	case packingRows:
		err = p.packRows(s, &c)
	case rewritingPacks:
		err = p.rewritePacks(s, &c)
	case finishing:
		c.isNeeded, c.replacement.CleanEnd = true, p.limit
	}
	if err != nil || !c.isNeeded {
		return c.step, err
	}
	c.replacement.Horizon, p.proposedEnd = p.limit, c.replacement.To
	c.step.HasRecords = !c.replacement.Batches.IsEmpty()
	c.step.Command, err = c.replacement.Encode(s.view, s.keyPrefix, s.appliedIndex)
	return c.step, err
}

// mapKeys adds the keys of the next batches to the key map. If the map fills up, the dirty range
// ends at the first record that is not in it. That record may be in the middle of a batch.
func (p *Pass) mapKeys(s *Source, step *Step) error {
	batches, err := partition.ReadStored(s.view, s.keyPrefix, s.entries, p.cursor, p.limits.PackBytes)
	for i := 0; i < len(batches) && p.cursor < p.limit && err == nil; i++ {
		b := &batches[i]
		var plain []byte
		if plain, err = decompressed(b); err == nil {
			err = recordbatch.Keys(plain, func(r recordbatch.KeyedRecord) bool {
				offset := raftcore.Offset(r.Offset)
				if offset >= p.cursor && offset < p.limit && r.Key != nil && !p.filter.keys.put(r.Key, offset) {
					p.limit = offset
				}
				return offset < p.limit
			})
		}
		step.BytesRead += int64(len(b.Data))
		p.cursor, err = b.EndOffset(), batchError(b, err)
	}
	return err
}

// packRows fills one pack with the survivors of the oldest batches that are not in a pack yet.
func (p *Pass) packRows(s *Source, c *commandBuilder) (err error) {
	r := &c.replacement
	if r.From, r.To, c.isNeeded = s.RowsStart(), s.RowsStart(), true; r.From != p.proposedEnd {
		p.unpacked = nil
	}
	for r.To < p.limit && c.step.BytesRead < p.readBytesMax() {
		if len(p.unpacked) == 0 {
			if p.unpacked, err = partition.ReadStored(s.view, s.keyPrefix, s.entries, r.To, p.limits.PackBytes); err != nil {
				return err
			}
		}
		b := &p.unpacked[0]
		kept, err := p.filter.apply(b)
		if err != nil || kept.Data != nil && !r.Batches.HasRoomFor(int64(max(kept.plainBytes, len(kept.Data))), int64(p.limits.PackBytes)) {
			return err
		}
		c.add(b, &kept)
		r.To, p.unpacked = b.EndOffset(), p.unpacked[1:]
	}
	return nil
}

// rewritePacks checks the next old pack. If that pack loses a record or is small, the step replaces
// it, together with the following packs that fit.
func (p *Pass) rewritePacks(s *Source, c *commandBuilder) error {
	r, packBytes := &c.replacement, int64(p.limits.PackBytes)
	pack, found, err := p.nextOldPack(s, p.cursor, p.mayLoseRecords)
	if err != nil || !found {
		p.phase = finishing
		return err
	}
	r.From = pack.BaseOffset
	for {
		if err := c.addPack(s, &pack, &p.filter); err != nil {
			return err
		}
		r.To = pack.EndOffset
		if c.isNeeded = c.isNeeded || c.step.RecordsRemoved > 0; !c.isNeeded && pack.PlainBytes >= packBytes/2 {
			break
		}
		if pack, found, err = p.nextOldPack(s, r.To, nil); err != nil {
			return err
		}
		if !found || !r.Batches.HasRoomFor(pack.PlainBytes, packBytes) || c.step.BytesRead >= p.readBytesMax() {
			break
		}
		c.isNeeded = true
	}
	if !c.isNeeded {
		p.cursor = r.To
	}
	return nil
}

// mayLoseRecords reports whether the pass must read a pack. A pass that only removes tombstones
// skips most packs.
func (p *Pass) mayLoseRecords(pack *partition.Pack) bool {
	return p.filter.keys.keyCount > 0 || pack.FirstTombstone < p.filter.expiredEnd
}

// nextOldPack returns the first matching pack after offset from that an earlier pass has written.
func (p *Pass) nextOldPack(s *Source, from raftcore.Offset, matches func(*partition.Pack) bool) (partition.Pack, bool, error) {
	pack, found, err := partition.FindPack(s.view, s.keyPrefix, from, matches)
	return pack, found && pack.EndOffset <= p.oldPacksEnd && pack.BaseOffset < p.limit, err
}

func (p *Pass) readBytesMax() int64 { return packsReadPerStepMax * int64(p.limits.PackBytes) }

// commandBuilder collects the command and the statistics of one step.
type commandBuilder struct {
	replacement partition.Replacement
	step        Step
	isNeeded    bool // the command must be proposed
}

// add adds the survivors of the batch original to the command.
func (c *commandBuilder) add(original *partition.StoredBatch, kept *filteredBatch) {
	c.step.BytesRead += int64(len(original.Data))
	c.step.RecordsRemoved += kept.removedRecords
	c.replacement.PurgedEnd = max(c.replacement.PurgedEnd, kept.purgedEnd)
	if kept.Data != nil {
		c.replacement.Batches.Add(&kept.StoredBatch, kept.plainBytes, kept.firstTombstone)
	}
}

func (c *commandBuilder) addPack(s *Source, pack *partition.Pack, filter *recordFilter) error {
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
