package backup

import (
	"cmp"
	"context"
	"slices"
	"time"
)

// Point is a restore point: the state of the cluster as copied by one call to Backup. For each
// partition, it holds only an offset range. The segment files that hold the records are shared by
// all restore points and are listed in Manifest.Topics.
type Point struct {
	Began  time.Time `json:"began"`
	Ended  time.Time `json:"ended"`
	Topics []Topic   `json:"topics"` // sorted by topic ID
	Access *Access   `json:"access,omitempty"`
	// Defaults holds the cluster-wide defaults that were set.
	Defaults map[string]string `json:"defaults,omitempty"`

	file *pointFile // nil unless the point is stored in its own file
	// isUnread means that Topics and Access are still in that file. The exported API never returns
	// such a point.
	isUnread bool
}

func (p *Point) summary() PointSummary {
	if p.isUnread {
		return p.file.PointSummary
	}
	return PointSummary{Began: p.Began, Ended: p.Ended, Topics: len(p.Topics), Records: p.Records()}
}

func (m *Manifest) pointSummaries() (all []PointSummary) {
	for i := range m.Points {
		all = append(all, m.Points[i].summary())
	}
	return all
}

// Records returns the number of records in all topics of the restore point.
func (p *Point) Records() (n int64) {
	for i := range p.Topics {
		n += p.Topics[i].Records()
	}
	return n
}

func (p *Point) needsFormatVersion6() bool {
	return p.Access.needsFormatVersion6() ||
		slices.ContainsFunc(p.Topics, func(t Topic) bool { return t.hasCompactionFields() })
}

// Unused is a backup file that no restore point needs any longer, and the time when it became
// unused. The file is kept for at least a day after that time, or an hour if it is an index file,
// and then the next backup deletes it.
type Unused struct {
	File  string    `json:"file"`
	Since time.Time `json:"since"`
}

func (m *Manifest) checkRestorePoints() error {
	for i := range m.Points {
		p := &m.Points[i]
		if i > 0 && p.Ended.Before(m.Points[i-1].Ended) {
			return corruptBackupError(manifestName, "restore points are not sorted by time: %v is listed after %v",
				p.Ended, m.Points[i-1].Ended)
		}
		if err := m.checkRestorePoint(p); err != nil {
			return err
		}
	}

	for _, u := range m.Unused {
		if !segmentPathPattern.MatchString(u.File) && !(m.hasIndex() && stateNamePattern.MatchString(u.File)) {
			return corruptBackupError(manifestName, "%.100q is not a valid segment file name", u.File)
		}
	}
	return nil
}

func (m *Manifest) checkRestorePoint(p *Point) error {
	return cmp.Or(checkTopics(p.Topics, false, m.checkRestorePointPartition), p.Access.validate())
}

// checkRestorePointPartition checks that the backup contains every record that a restore point
// lists for partition p.
func (m *Manifest) checkRestorePointPartition(p *Partition, t *Topic) error {
	of, ok := m.topicByID(t.ID)
	if !ok || int(p.Partition) >= len(of.Partitions) {
		return corruptBackupError(manifestName, "a restore point refers to partition %s/%d, which is not in the backup",
			t.Name, p.Partition)
	}

	all := of.Partitions[p.Partition].partitionCopyByNumber(p.Generation)
	if all == nil || len(p.EarlierGenerations) > 0 {
		return corruptBackupError(manifestName, "partition %s/%d: a restore point must refer to one generation that "+
			"is in the backup, but refers to generation %d", t.Name, p.Partition, p.Generation)
	}

	if p.Start < 0 || p.End < p.Start ||
		p.Start < p.End && (p.End > all.End || all.startOfContiguousRange(p.End) > p.Start) || len(p.Segments) > 0 {
		return corruptBackupError(manifestName,
			"partition %s/%d: a restore point needs offsets %d to %d, but some of those records are "+
				"not in the backup", t.Name, p.Partition, p.Start, p.End)
	}

	return cmp.Or(p.checkCompactionFields(t), p.checkCommittedOffsets(t))
}

// startOfContiguousRange returns the lowest offset x such that the backup's segments cover all of
// [x, end) without a hole. If no segment covers offset end-1, it returns end.
func (p *Partition) startOfContiguousRange(end int64) int64 {
	first := end
	for _, s := range slices.Backward(p.Segments) {
		switch {
		case s.Start >= first:
		case s.End < first:
			return first
		default:
			first = s.Start
		}
	}
	return first
}

// withOffsetRange returns a copy of p that covers only the offsets [start, end). The copy lists
// only the segments that overlap that range.
func (p *Partition) withOffsetRange(start, end int64) Partition {
	part := Partition{
		Partition:     p.Partition,
		Start:         start,
		End:           end,
		Segments:      []Segment{},
		Compressed:    p.Compressed,
		LogAppendTime: p.LogAppendTime,
		Gaps:          p.countMissingOffsets(start, end),
		Horizon:       min(p.Horizon, end),
		Generation:    p.Generation,
	}
	if end == p.End {
		part.TrailingGap = p.TrailingGap
	}

	for _, s := range p.Segments {
		if max(s.Start, start) < min(s.End, end) {
			part.Segments = append(part.Segments, s)
		}
	}
	return part
}

// At returns a manifest that describes only the restore point p, which must be one of m.Points. A
// partition's first and last segments may contain records outside the point's offset range.
func (m *Manifest) At(p *Point) *Manifest {
	view := &Manifest{
		Format:   m.Format,
		Version:  m.Version,
		ID:       m.ID,
		Cluster:  m.Cluster,
		Began:    p.Began,
		Ended:    p.Ended,
		Topics:   slices.Clone(p.Topics),
		Access:   p.Access,
		Defaults: p.Defaults,
	}
	for i := range view.Topics {
		t := &view.Topics[i]
		t.Partitions = slices.Clone(t.Partitions)
		of, _ := m.topicByID(t.ID) // validation has ensured that the topic exists
		for j := range t.Partitions {
			was := &t.Partitions[j]
			part := of.Partitions[j].partitionCopyByNumber(was.Generation).withOffsetRange(was.Start, was.End)
			part.Positions = was.Positions
			part.Gaps = was.Gaps
			part.Horizon = was.Horizon
			*was = part
		}
	}
	return view
}

// Latest returns a manifest that describes the most recent restore point, or m itself if the backup
// has no restore points.
func (m *Manifest) Latest() *Manifest {
	if len(m.Points) == 0 {
		return m
	}
	return m.At(&m.Points[len(m.Points)-1])
}

// addRestorePoint adds the run's restore point to m, and drops the points beyond Options.Keep
// together with the segments that only they need.
func (b *backupRun) addRestorePoint(ctx context.Context, m *Manifest) error {
	m.Points = append(slices.Clone(m.Points),
		Point{Began: m.Began, Ended: m.Ended, Topics: b.restorePointTopics, Access: m.Access, Defaults: m.Defaults})
	m.Access, m.Defaults = nil, nil

	if keep := b.options.Keep; keep > 0 && len(m.Points) > keep {
		m.dropOldestPoints(len(m.Points) - keep)

		// If the oldest point is damaged, the segments stay until a later run drops it.
		if _, err := b.loadPointIfIntact(ctx, m, 0); err != nil {
			return err
		}
	}

	if !m.Points[0].isUnread {
		m.pruneSegments()
	}
	return nil
}

func (m *Manifest) dropOldestPoints(n int) {
	for _, p := range m.Points[:n] {
		if p.file != nil {
			m.Unused = append(m.Unused, Unused{File: p.file.File, Since: m.Ended})
		}
	}
	m.Points = m.Points[n:]
}

// convertToFirstRestorePoint makes the existing backup the first restore point of m. old is the
// manifest of that backup, which has no restore points.
func (m *Manifest) convertToFirstRestorePoint(old *Manifest) {
	topics := slices.Clone(old.Topics)
	for i := range topics {
		m.Topics[i].Queues = nil
		topics[i].Partitions = slices.Clone(topics[i].Partitions)
		for j := range topics[i].Partitions {
			topics[i].Partitions[j].Segments = nil
			m.Topics[i].Partitions[j].Positions = nil
		}
	}
	m.Points = []Point{{Began: old.Began, Ended: old.Ended, Topics: topics, Access: old.Access, Defaults: old.Defaults}}
}

// partitionCopyID identifies one full copy of a partition in a backup. Backup sometimes copies a
// compacted partition again from its start, and generation numbers those copies.
type partitionCopyID struct {
	topicPartition
	generation int64
}

// pruneSegments removes from the manifest the segments that no restore point needs, and lists their
// files in m.Unused for later deletion. The oldest restore point must have been read.
func (m *Manifest) pruneSegments() {
	neededFrom := lowestStarts(m.Points)
	neededTopics := map[uint64]bool{}
	for id := range neededFrom {
		neededTopics[id.topicID] = true
	}

	for i := range m.Topics {
		t := &m.Topics[i]
		for j := range t.Partitions {
			p := &t.Partitions[j]
			// Clone the slice before modifying it, because the previous manifest shares it.
			p.EarlierGenerations = slices.Clone(p.EarlierGenerations)
			var kept []Partition

			for _, g := range p.allCopies() {
				first, ok := neededFrom[partitionCopyID{topicPartition{t.ID, p.Partition}, g.Generation}]
				if !ok && (g != p || !neededTopics[t.ID]) {
					m.markSegmentsUnused(g.Segments)
					continue
				}

				m.pruneSegmentsBefore(g, first)
				if g != p {
					kept = append(kept, *g)
				}
			}

			p.EarlierGenerations = kept
		}
	}

	m.Topics = slices.DeleteFunc(m.Topics, func(t Topic) bool { return !neededTopics[t.ID] })
}

// pruneSegmentsBefore removes from p the segments that end at or before the given offset, and lists
// their files in m.Unused for later deletion.
func (m *Manifest) pruneSegmentsBefore(p *Partition, offset int64) {
	keep := slices.IndexFunc(p.Segments, func(s Segment) bool { return s.End > offset })
	if keep < 0 {
		keep = len(p.Segments)
	}

	m.markSegmentsUnused(p.Segments[:keep])
	p.Segments = p.Segments[keep:]
	if len(p.Segments) > 0 {
		p.Start = p.Segments[0].Start
	} else {
		p.Start = p.End
	}
	p.Gaps = p.countMissingOffsets(p.Start, p.End)
}

func (m *Manifest) markSegmentsUnused(segments []Segment) {
	for _, s := range segments {
		m.Unused = append(m.Unused, Unused{File: s.File, Since: m.Ended})
	}
}
