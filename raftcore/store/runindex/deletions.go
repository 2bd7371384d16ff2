package runindex

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"github.com/multiraftd/multiraftd/raftcore/store/journal"
)

// Pending deletions are stored by owner, so that a reader loads only those of one Raft group. These
// bytes precede the owner.
const (
	withoutOwner = 0
	withOwner    = 1
)

func (x *Index) deletionPrefix(owner []byte) []byte {
	if owner == nil {
		return x.Layout.InternalKey(kindDeletion, []byte{withoutOwner})
	}
	return x.Layout.InternalKey(kindDeletion, append([]byte{withOwner}, owner...))
}

// RecordDeletion adds a pending deletion to b, if r may cover a run. id must be unique, and must start
// with a byte below 0xff.
func (x *Index) RecordDeletion(b Batch, r Range, id []byte) {
	if x.mayHaveRuns(r) {
		b.Set(append(x.deletionPrefix(x.Layout.OwnerOf(r)), id...), encodeDeletion(r))
	}
}

func encodeDeletion(r Range) []byte {
	return slices.Concat(EncodeNumbers(uint64(len(r.Lo))), r.Lo, r.Hi)
}

func decodeDeletion(value []byte) (Range, error) {
	var loBytes [1]uint64
	rest, ok := DecodeNumbers(bytes.Clone(value), loBytes[:])
	if !ok || loBytes[0] > uint64(len(rest)) {
		return Range{}, fmt.Errorf("%w: cannot decode a pending deletion of sealed values", journal.ErrDamaged)
	}
	return Range{rest[:loBytes[0]:loBytes[0]], rest[loBytes[0]:]}, nil
}

func (x *Index) ownerOf(series string) []byte { return x.Layout.OwnerOf(WholeSeries(series).Range()) }

// PendingDeletions returns a superset of the pending deletions that cover a series.
func (x *Index) PendingDeletions(v View, series string) (deleted []Range, err error) {
	for _, owner := range [][]byte{nil, x.ownerOf(series)} {
		prefix := x.deletionPrefix(owner)
		var fault error
		err := v.Scan(prefix, append(slices.Clip(prefix), 0xff), false, func(_, value []byte) bool {
			var r Range
			r, fault = decodeDeletion(value)
			deleted = append(deleted, r)
			return fault == nil
		})
		if err := cmp.Or(err, fault); err != nil {
			return nil, err
		}
	}
	return deleted, nil
}

// AllDeletions returns the argument with which a pass of ApplyDeletions starts.
func (x *Index) AllDeletions() Range {
	return Range{x.Layout.InternalKey(kindDeletion, nil), x.Layout.InternalKey(kindDeletion+1, nil)}
}

// ApplyDeletions adds the writes to b that apply the first pending deletions in rest to about runsMax
// runs. It removes the finished deletions from rest.
func (x *Index) ApplyDeletions(v View, b Batch, rest *Range, runsMax int) (Growth, error) {
	var removed []Range
	var fault error
	next := rest.Hi
	err := v.Scan(rest.Lo, rest.Hi, false, func(key, value []byte) bool {
		key = bytes.Clone(key)
		if runsMax <= 0 {
			next = key
			return false
		}

		var deleted Range
		if deleted, fault = decodeDeletion(value); fault != nil {
			return false
		}

		left := deleted
		var runs []Run
		runs, fault = x.TakeRuns(v, &left, runsMax)
		runsMax -= max(1, len(runs))
		removed = append(removed, Range{deleted.Lo, left.Lo})

		if left.IsEmpty() {
			b.Delete(key)
		} else {
			b.Set(key, encodeDeletion(left))
			next = key
		}
		return fault == nil && left.IsEmpty()
	})
	if err := cmp.Or(err, fault); err != nil {
		return nil, err
	}

	rest.Lo = next
	return x.Replace(v, b, removed, nil)
}
