package remoteformat

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
)

// A cluster and its clone have the same records up to some offset, and different ones after it. Two
// leaders of one cluster can upload overlapping objects too, but those have the same batches. Raft's log
// matching tells the cases apart: two objects agree if they have the same batch at their last common offset.

// objectScan is the result of reading a whole object.
type objectScan struct {
	problem           string // empty if the object is intact
	firstAppendMillis int64
	// origins describes the batches that hold the last offset of some object.
	origins []batchOrigin
}

type batchOrigin struct {
	offset, appendMillis int64
	leaderEpoch          int32
}

// scanUnlisted reads the unlisted objects, and the listed ones that overlap them.
func (l *partitionLoader) scanUnlisted(all []*candidate) error {
	unlisted := slices.DeleteFunc(slices.Clone(all), func(c *candidate) bool { return c.isListed })
	var toScan []*candidate
	var lastOffsets []int64
	for _, c := range all {
		overlaps := func(u *candidate) bool { return u.Start < c.End && c.Start < u.End }
		if !c.isListed || slices.ContainsFunc(unlisted, overlaps) {
			toScan, lastOffsets = append(toScan, c), append(lastOffsets, c.End-1)
		}
	}

	slices.Sort(lastOffsets)
	for _, c := range toScan {
		if err := l.scan(c, lastOffsets); err != nil {
			return err
		}
	}
	return nil
}

// scan sets c.objectScan, and the sections of an intact unlisted object.
func (l *partitionLoader) scan(c *candidate, lastOffsets []int64) error {
	l.scans <- struct{}{}
	defer func() { <-l.scans }()

	data, err := l.files.Get(c.File)
	if errors.Is(err, fs.ErrNotExist) {
		c.problem = "the file is missing"
		return nil
	}
	if err != nil {
		return fmt.Errorf("read %s: %w", c.File, err)
	}

	var sections []Section
	var origins []batchOrigin
	for cursor := (Cursor{c.Start, c.End, c.Start}); len(data) > 0 || cursor.Next < c.End; {
		batches, rest, err := cursor.cutSection(data)
		if err != nil {
			c.problem = fmt.Sprintf("section %d: %v", len(sections), err)
			return nil
		}

		for _, b := range batches {
			if c.firstAppendMillis == 0 {
				c.firstAppendMillis = b.AppendTimeMillis
			}

			i, _ := slices.BinarySearch(lastOffsets, b.Info.BaseOffset)
			for ; i < len(lastOffsets) && lastOffsets[i] < b.Info.EndOffset(); i++ {
				origins = append(origins, batchOrigin{lastOffsets[i], b.AppendTimeMillis, b.Info.LeaderEpoch})
			}
		}

		section := data[:len(data)-len(rest)]
		sections, data = append(sections, Section{int64(len(section)), Checksum(section)}), rest
	}

	if c.origins = origins; !c.isListed {
		c.Sections = sections
	}
	return nil
}

// cutAtSecondHistory drops the candidates from the first pair on that contradict each other. The
// candidates are sorted by their first offset.
func (l *partitionLoader) cutAtSecondHistory(candidates []*candidate) []*candidate {
	for i, a := range candidates {
		for _, b := range candidates[i+1:] {
			if b.Start >= a.End {
				break
			}
			if !a.contradicts(b) {
				continue
			}

			end := max(a.End, candidates[len(candidates)-1].End)
			l.addDamage(a.File, a.Start, end, fmt.Sprintf("the object %s has other records at the same offsets, so "+
				"the bucket holds two histories, of the cluster and of a clone", b.File))
			return slices.DeleteFunc(candidates, func(c *candidate) bool { return c.End > a.Start })
		}
	}
	return candidates
}

// contradicts must be called for overlapping objects. A partition commits only one of those.
func (c *candidate) contradicts(other *candidate) bool {
	return c.isListed && other.isListed || slices.ContainsFunc(c.origins, func(a batchOrigin) bool {
		return slices.ContainsFunc(other.origins, func(b batchOrigin) bool { return a.offset == b.offset && a != b })
	})
}
