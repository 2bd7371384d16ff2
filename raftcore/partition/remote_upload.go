package partition

import (
	"errors"
	"slices"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// LocalRetention decides which records a tiered partition moves to the bucket.
type LocalRetention struct {
	// Millis and Bytes are like those of Retention, for the records on the local disk.
	Millis, Bytes int64
	// All makes every stable record due, because the disk is filling up.
	All bool
	// An object ends at ObjectBytes, or once its append times span PartialAfterMillis, unless that is 0.
	// It is uploaded when all of its records are due. PlanUpload describes the exception.
	ObjectBytes, PartialAfterMillis int64
}

// UploadPlan is the next object to upload.
type UploadPlan struct {
	// BacklogBytes is the size of the local records that are beyond local retention.
	BacklogBytes int64

	offload Offload // without the name and the sections
	to      raftcore.Offset
}

// IsDue reports whether there is an object to upload.
func (p *UploadPlan) IsDue() bool { return p.to > p.offload.Object.From }

// Bytes returns the size of the object's batches.
func (p *UploadPlan) Bytes() int64 {
	return int64(p.offload.Object.endBytes - p.offload.Object.startBytes)
}

// Range returns the offsets of the object.
func (p *UploadPlan) Range() (from, to raftcore.Offset) { return p.offload.Object.From, p.to }

// PlanUpload returns the next object that starts at or after the given offset, which is the end of
// the objects that are uploaded but not yet committed. An object has whole Raft entries below the
// last stable offset, so it is final which of its batches are aborted.
func (r LocalRetention) PlanUpload(
	v store.View, prefix []byte, after raftcore.Offset, nowMillis int64,
) (p UploadPlan, err error) {
	b, err := loadPartitionState(v, prefix)
	if err != nil || b.firstIndexedOffset() == b.highWatermark {
		return p, err
	}
	if b.compaction.Revision > 0 {
		return p, errors.New("the partition was once compacted, so its records stay on the nodes: " +
			"turn tiered storage off for the topic")
	}

	end, endBySize, err := r.dueEnd(v, prefix, &b, nowMillis)
	if err != nil || end <= b.firstIndexedOffset() {
		return p, err
	}

	due, err := b.newTruncationToOffset(v, prefix, end)
	end -= raftcore.Offset(due.Into) // the last stable offset can be inside an entry
	p.BacklogBytes = int64(due.Bytes - b.bytesBeforeLogStart)
	from := max(after, b.firstIndexedOffset())
	if err != nil || end <= from {
		return p, err
	}

	first, err := indexRowAt(v, prefix, from, b.highWatermark)
	if err != nil {
		return p, err
	}

	objectEnd, isClosed, err := r.objectEnd(v, prefix, &b, &first, nowMillis)
	if err != nil {
		return p, err
	}

	last, err := indexRowAt(v, prefix, b.highWatermark-1, b.highWatermark)
	if err != nil {
		return p, err
	}

	// Without further writes, no more records exceed the size limit, so the object would never become due.
	// Its due part is then uploaded, which happens at most once per PartialAfterMillis.
	isIdle := nowMillis-last.logAppendTimeMillis > r.PartialAfterMillis
	if isDue := isClosed && objectEnd <= end; !isDue && !(isIdle && endBySize > from) {
		return p, nil
	}

	if objectEnd < end {
		end = objectEnd
		due, err = b.newTruncationToOffset(v, prefix, end)
	}

	p.to = end
	p.offload = Offload{
		Object:  RemoteObject{From: from, startBytes: first.cumulativeBytesBefore, endBytes: due.Bytes},
		Discard: due.Discard,
	}
	return p, err
}

// objectEnd returns the end of the object that starts with the given row, and whether no later record can
// join it.
func (r LocalRetention) objectEnd(
	v store.View, prefix []byte, b *partitionState, first *offsetIndexRow, nowMillis int64,
) (end raftcore.Offset, isClosed bool, err error) {
	fullBytes := int64(first.cumulativeBytesBefore) + r.ObjectBytes
	isLate := func(millis int64) bool { return millis-first.logAppendTimeMillis > r.PartialAfterMillis }
	end, err = b.searchIndexRows(v, prefix, func(row *offsetIndexRow, _ int64) bool {
		isBeyond := int64(row.cumulativeBytesBefore) >= fullBytes ||
			r.PartialAfterMillis > 0 && isLate(row.logAppendTimeMillis)
		return isBeyond && row.firstOffset > first.firstOffset
	}, 0)
	return end, end < b.highWatermark || int64(b.totalBytesWritten) >= fullBytes || isLate(nowMillis), err
}

// dueEnd returns the offset before which the local records are beyond r, and that for r.Bytes alone.
func (r LocalRetention) dueEnd(
	v store.View, prefix []byte, b *partitionState, nowMillis int64,
) (end, bySize raftcore.Offset, err error) {
	if r.All {
		return b.lastStableOffset(), b.lastStableOffset(), nil
	}

	if r.Millis > 0 {
		end, err = b.searchIndexRows(v, prefix,
			func(r *offsetIndexRow, millis int64) bool { return r.logAppendTimeMillis >= millis }, nowMillis-r.Millis)
	}
	if err == nil && r.Bytes > 0 && b.uncompactedBytes() > r.Bytes {
		bySize, err = b.logStartForSizeRetention(v, prefix, r.Bytes)
		end = max(end, bySize)
	}
	return min(end, b.lastStableOffset()), bySize, err
}

// ObjectBuilder encodes a planned object. Each section can come from another view, so that no view
// stays open for long.
type ObjectBuilder struct {
	plan UploadPlan
	data []byte
}

// NewObjectBuilder returns a builder for a plan that is due.
func NewObjectBuilder(p UploadPlan, name string) *ObjectBuilder {
	p.offload.Object.Name = name
	batchBytes := p.Bytes()
	return &ObjectBuilder{plan: p, data: make([]byte, 0, batchBytes+batchBytes/32)}
}

// AddSection adds about sectionBytes of batches, and reports whether the object is complete. It
// returns ErrStaleOffload if those batches are no longer local.
func (w *ObjectBuilder) AddSection(
	v store.View, prefix []byte, src EntrySource, sectionBytes int,
) (isComplete bool, err error) {
	o := &w.plan.offload.Object
	from := o.sectionStart(len(o.Sections))
	b, err := loadPartitionState(v, prefix)
	if err != nil {
		return false, err
	}
	if from < b.firstIndexedOffset() || w.plan.to > b.lastStableOffset() {
		return false, ErrStaleOffload
	}

	batches, err := ReadStoredBatches(v, prefix, src, from, sectionBytes)
	if err != nil {
		return false, err
	}

	batches = slices.DeleteFunc(batches, func(b StoredBatch) bool { return b.EndOffset() > w.plan.to })
	if len(batches) == 0 {
		return false, corruptErrorf("no batch ends between the offsets %d and %d", from, w.plan.to)
	}

	w.data = o.appendSection(w.data, batches)
	return o.To() == w.plan.to, nil
}

// Result returns the complete object, and the command that commits it.
func (w *ObjectBuilder) Result() ([]byte, Offload) { return w.data, w.plan.offload }
