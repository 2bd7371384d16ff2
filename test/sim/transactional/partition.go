package transactional

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
)

// Partition is the model of a partition that transactions write to. As in Kafka, a commit or abort
// marker applies to all earlier open records of its producer ID.
type Partition struct {
	// IsDeleted must be set when the permanent deletion of the partition's topic is requested.
	IsDeleted bool

	model       *Model
	group       raftcore.GroupID
	log         []*record // by offset; nil for a marker
	openRecords []openRecord
	// lastStableByHighWatermark[h] is the last stable offset at the time when the high watermark
	// was h. The value ignores deletions, so it can be below the log start offset.
	lastStableByHighWatermark []raftcore.Offset
}

// openRecord is a transactional record that no marker has ended yet.
type openRecord struct {
	*record
	producerID int64
}

// AddPartition adds an empty partition that starts at offset 0.
func (m *Model) AddPartition(g raftcore.GroupID) *Partition {
	p := &Partition{model: m, group: g, lastStableByHighWatermark: []raftcore.Offset{0}}
	m.partitions = append(m.partitions, p)
	return p
}

func (p *Partition) failf(invariant, format string, args ...any) {
	p.model.cluster.Failf(invariant, "group %d: %s", p.group, fmt.Sprintf(format, args...))
}

// Apply adds the next entry of the partition's log to the model.
func (p *Partition) Apply(e *raftcore.Entry, outcomes []raftcore.Outcome) error {
	var err error
	for i := 0; i < len(e.Payloads) && err == nil; i++ {
		c := partition.DecodeCommand(e.Payloads[i], e.Version)
		switch o := outcomes[i]; {
		case o.Verdict != raftcore.Accepted:
		case c.Kind == partition.KindTransaction:
			err = p.applyCommand(c.Body, o.Count > 0)
		case o.Count > 0:
			err = p.appendBatch(c.Body)
		}
	}
	return err
}

func (p *Partition) append(r *record) {
	p.log = append(p.log, r)
	stable := raftcore.Offset(len(p.log))
	if len(p.openRecords) > 0 {
		stable = p.openRecords[0].offset
	}
	p.lastStableByHighWatermark = append(p.lastStableByHighWatermark, stable)
}

func (p *Partition) applyCommand(encoded []byte, isMarker bool) error {
	c := new(coordinatorv1.ParticipantCommand)
	if err := proto.Unmarshal(encoded, c); err != nil {
		return err
	}

	// Ignore a misleading abort in a permanently deleted topic. The coordinator writes no markers
	// to such a topic, so a replica that still runs eventually aborts the open transaction by
	// itself (as "orphaned"). It does so even if the transaction has committed elsewhere.
	showsResult := !p.IsDeleted || !c.GetOrphaned()
	if showsResult {
		p.model.checkEndMatchesCoordinatorDecision(c)
	}
	if !isMarker {
		return nil
	}

	evidence := fmt.Sprintf("the marker at offset %d of group %d", len(p.log), p.group)
	p.openRecords = slices.DeleteFunc(p.openRecords, func(r openRecord) bool {
		isEnded := r.producerID == c.GetProducer().GetId()
		if isEnded && showsResult {
			p.model.recordResult(r.transaction, resultOf(c.GetResult()), evidence)
		}
		return isEnded
	})

	p.append(nil)
	return nil
}

func (p *Partition) appendBatch(batch []byte) error {
	info, records, err := decodeBatch(batch)
	for i := range records {
		r := p.model.decodeRecord(&records[i])
		if r == nil || r.offset >= 0 {
			p.failf("a record is stored twice or was never written", "offset %d: %+v", len(p.log), records[i])
			return nil
		}

		r.offset = raftcore.Offset(len(p.log))
		if r.transaction != nil {
			p.openRecords = append(p.openRecords, openRecord{r, info.ProducerID})
		}
		p.append(r)
	}
	return err
}

func decodeBatch(batch []byte) (recordbatch.Info, []recordbatch.Record, error) {
	info, err := recordbatch.CheckStored(batch)
	if err != nil || info.Control {
		return info, nil, err
	}
	records, err := recordbatch.Decode(batch)
	return info, records, err
}

// CheckOffsets checks the offsets that a replica reports. deleteBefore is the highest offset in any
// client's request to delete records.
func (p *Partition) CheckOffsets(logStart, lastStable, highWatermark, deleteBefore raftcore.Offset) {
	if int(highWatermark) > len(p.log) {
		p.failf("a partition has offsets without records or markers", "high watermark %d, expected at most %d",
			highWatermark, len(p.log))
		return
	}

	stable := p.lastStableByHighWatermark[highWatermark]
	if lastStable != max(stable, logStart) {
		p.failf("the last stable offset is wrong", "%d instead of %d, with the offsets %d to %d",
			lastStable, stable, logStart, highWatermark)
	}
	if logStart > max(stable, deleteBefore) {
		p.failf("retention deletes records of an open transaction", "log start %d, last stable offset %d",
			logStart, stable)
	}
}

// CheckRead checks that chunk holds exactly the records that partition.Read should return for the
// given offset and options. The caller must first pass the chunk's offsets to CheckOffsets.
func (p *Partition) CheckRead(from raftcore.Offset, opts partition.ReadOptions, chunk *partition.Chunk) error {
	end := chunk.HighWatermark
	if opts.ReadCommitted {
		end = max(from, chunk.LastStable)
	}

	if chunk.Next > end || chunk.Next <= from && from < end ||
		opts.WithTransactionMarkers && chunk.Next > from && len(chunk.Batches) == 0 {
		p.failf("a read ends at the wrong offset", "%+v: %d batches from %d to %d, and the readable records end at %d",
			opts, len(chunk.Batches), from, chunk.Next, end)
		return nil
	}

	next := from
	for _, batch := range chunk.Batches {
		info, records, err := decodeBatch(batch)
		if err != nil {
			return err
		}
		if info.Control && !opts.WithTransactionMarkers {
			p.failf("a read returns a marker", "offset %d", info.BaseOffset)
		}

		for i := range records {
			offset := raftcore.Offset(records[i].Offset)
			r := p.model.decodeRecord(&records[i])
			switch {
			case offset < from:
				continue
			case offset < next || offset >= chunk.Next || r == nil || r != p.log[offset]:
				p.failf("a read returns the wrong record", "offset %d of a read from %d to %d: %+v",
					offset, from, chunk.Next, records[i])
				return nil
			case opts.ReadCommitted && !r.isCommitted():
				p.failf("an aborted record is read", "offset %d, of %s", offset, r.transaction.name)
			}

			p.checkOmittedRecords(next, offset, opts.ReadCommitted, chunk)
			next = offset + 1
		}
	}

	p.checkOmittedRecords(next, chunk.Next, opts.ReadCommitted, chunk)
	return nil
}

// checkOmittedRecords checks that a read was right to skip the offsets in [from, to). Each offset
// must hold a marker, an uncommitted record that the read may omit, or a record that compaction may
// have removed.
func (p *Partition) checkOmittedRecords(from, to raftcore.Offset, committedOnly bool, chunk *partition.Chunk) {
	for _, r := range p.log[from:to] {
		if r == nil {
			continue
		}

		mayBeCompacted := r.offset < min(chunk.Compaction.PackedEnd, chunk.LastStable)
		supersedes := func(later *record) bool { return later != nil && later.key == r.key && later.isCommitted() }
		switch {
		case !r.isCommitted() && (committedOnly || mayBeCompacted):
			p.model.cluster.CountEvent(AbortedRecordOmitted)
		case mayBeCompacted && slices.ContainsFunc(p.log[r.offset+1:chunk.LastStable], supersedes):
			p.model.cluster.CountEvent(RecordCompacted)
		default:
			p.failf("a read omits a record", "offset %d with the key %c; last stable offset %d, %+v",
				r.offset, r.key, chunk.LastStable, chunk.Compaction)
		}
	}
}

// HasOpenRecords reports whether the partition has a transactional record without a marker.
func (p *Partition) HasOpenRecords() bool { return len(p.openRecords) > 0 }
