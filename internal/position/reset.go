package position

// Partition is the readable part of a partition: the offsets in [Start, End).
type Partition struct {
	Start, End int64
	// Scan calls visit with the offset of each record from an Offset or a Time up to the offset to, in
	// order, until visit returns false.
	Scan func(from Position, to int64, visit func(offset int64) bool) error
}

// Resolve returns the offset for a reset to target. The caller should Clamp it, and can report if that
// changes it.
//
// A Signed target moves from the committed offset, and selects Start if that is nil. A Time selects the
// first record stored at or after it, or else End.
func (p Partition) Resolve(target Position, committed *int64) (offset int64, err error) {
	switch {
	case target.Kind == Offset:
		return target.Value, nil
	case target.Kind == Signed && committed != nil:
		return p.shift(*committed, target.Value)
	case target.Kind == Signed, target.Kind == Start:
		return p.Start, nil
	}

	offset = p.End
	if target.Kind == Time && p.Start < p.End {
		err = p.Scan(target, p.End, func(first int64) bool {
			offset = first
			return false
		})
	}
	return offset, err
}

// Clamp returns the nearest offset from Start to End.
func (p Partition) Clamp(offset int64) int64 { return min(max(offset, p.Start), p.End) }
