package position

import "math"

// countedRecordsMax is the largest shift that reads records. A larger one counts offsets, so that
// it does not download much of the partition.
const countedRecordsMax = 1000

// shift returns the offset at which a consumer at the given offset skips that many records, or
// reads them again if the number is negative. Each offset outside the partition's range counts as
// a record. The result can be outside that range too, so the caller must clamp it.
//
// A shift by more than countedRecordsMax counts every offset as a record.
func (p Partition) shift(offset, records int64) (int64, error) {
	// Gaps can only move the result further than this.
	target := saturatingAdd(offset, records)
	isLarge := records > countedRecordsMax || records < -countedRecordsMax
	if isLarge || records == 0 || target <= p.Start || target >= p.End {
		return target, nil
	}

	offset = min(max(offset, p.Start), p.End)
	if records > 0 {
		return p.skip(offset, target-offset)
	}
	return p.rewind(offset, offset-target)
}

// skip returns the offset that follows the given positive number of records. It reads in windows
// of doubling size, so that the node sends few records beyond those.
func (p Partition) skip(offset, records int64) (int64, error) {
	for window := records; offset < p.End; window = saturatingAdd(window, window) {
		to := min(saturatingAdd(offset, window), p.End)
		err := p.Scan(Position{Offset, offset}, to, func(o int64) bool {
			offset = o + 1
			records--
			return records > 0
		})
		if err != nil || records == 0 {
			return offset, err
		}

		offset = to
	}
	return saturatingAdd(p.End, records), nil
}

// rewind counts the records before offset in windows of doubling size, because a partition can
// only be read forward.
func (p Partition) rewind(offset, records int64) (int64, error) {
	for window := records; offset > p.Start; window = saturatingAdd(window, window) {
		from := max(offset-window, p.Start)
		err := p.Scan(Position{Offset, from}, offset, func(int64) bool {
			records--
			return true
		})
		if err != nil {
			return 0, err
		}

		if records <= 0 {
			// The window has -records more records than needed. Find the record after those.
			next, err := p.skip(from, 1-records)
			return next - 1, err
		}
		offset = from
	}
	return p.Start - records, nil
}

// saturatingAdd returns a+b, or the nearest int64 if the sum overflows.
func saturatingAdd(a, b int64) int64 {
	switch {
	case b > 0 && a > math.MaxInt64-b:
		return math.MaxInt64
	case b < 0 && a < math.MinInt64-b:
		return math.MinInt64
	}
	return a + b
}
