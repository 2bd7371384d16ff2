package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

// pointFile is the index entry of a restore point that has its own file.
type pointFile struct {
	PointSummary
	fileRef
	// NewStarts lists the partitions that the preceding restore point lacks, or has with a higher
	// start offset. The lowest start offset of a partition in any restore point is therefore either
	// in the oldest point or in one of these lists, and pruning has to read only the oldest point.
	NewStarts []partitionStart `json:"new_starts,omitempty"`
}

// partitionStart is the start offset of one copy of a partition in a restore point.
type partitionStart struct {
	TopicID    uint64 `json:"topic_id"`
	Partition  uint32 `json:"partition"`
	Generation int64  `json:"generation,omitempty"`
	Start      int64  `json:"start_offset"`
}

func (s partitionStart) copyID() partitionCopyID {
	return partitionCopyID{topicPartition{s.TopicID, s.Partition}, s.Generation}
}

// starts returns the start offsets of all partitions of p, or only the new ones if p is unread.
func (p *Point) starts() (all []partitionStart) {
	if p.isUnread {
		return p.file.NewStarts
	}

	for _, t := range p.Topics {
		for _, part := range t.Partitions {
			all = append(all, partitionStart{t.ID, part.Partition, part.Generation, part.Start})
		}
	}
	return all
}

// lowestStarts returns the lowest start offset that the given restore points need, for each copy of
// a partition. The first point must have been read.
func lowestStarts(points []Point) map[partitionCopyID]int64 {
	lowest := map[partitionCopyID]int64{}
	for i := range points {
		for _, s := range points[i].starts() {
			if start, ok := lowest[s.copyID()]; !ok || s.Start < start {
				lowest[s.copyID()] = s.Start
			}
		}
	}
	return lowest
}

// storePoint writes the file of points[i]. If the preceding point is unread, NewStarts lists more
// partitions than necessary.
func (t *backupDestination) storePoint(ctx context.Context, points []Point, i int) error {
	p := &points[i]
	ref, err := t.writeStateFile(ctx, pointPrefix, &state{topics: p.Topics, access: p.Access, defaults: p.Defaults})
	if err != nil {
		return err
	}

	p.file = &pointFile{PointSummary: p.summary(), fileRef: ref}
	if i == 0 {
		return nil
	}

	previous := lowestStarts(points[i-1 : i])
	for _, s := range p.starts() {
		if start, ok := previous[s.copyID()]; !ok || s.Start < start {
			p.file.NewStarts = append(p.file.NewStarts, s)
		}
	}
	return nil
}

// readPoint returns m.Points[i] with its contents. It does not keep them in m.
func (m *Manifest) readPoint(ctx context.Context, place Place, i int) (*Point, error) {
	p := m.Points[i]
	if !p.isUnread {
		return &p, nil
	}

	s, err := readStateFile(ctx, place, p.file.fileRef)
	if err != nil {
		return nil, err
	}

	p.Topics, p.Access, p.Defaults, p.isUnread = s.topics, s.access, s.defaults, false
	if err := m.checkRestorePoint(&p); err != nil {
		return nil, fmt.Errorf("%s: %w", p.file.File, err)
	}
	return &p, nil
}

// loadPoint reads the contents of m.Points[i] into m.
func (m *Manifest) loadPoint(ctx context.Context, place Place, i int) error {
	p, err := m.readPoint(ctx, place, i)
	if err == nil {
		m.Points[i] = *p
	}
	return err
}

// readAt is At for m.Points[i], which may be unread.
func (m *Manifest) readAt(ctx context.Context, place Place, i int) (*Manifest, error) {
	p, err := m.readPoint(ctx, place, i)
	if err != nil {
		return nil, err
	}
	return m.At(p), nil
}

// readLatest is Latest for a manifest whose latest restore point may be unread.
func (m *Manifest) readLatest(ctx context.Context, place Place) (*Manifest, error) {
	if len(m.Points) == 0 {
		return m, nil
	}
	return m.readAt(ctx, place, len(m.Points)-1)
}

// dropUnreadPoints removes the restore points that could not be read, so that a caller outside this
// package does not mistake them for empty ones.
func (m *Manifest) dropUnreadPoints() {
	m.Points = slices.DeleteFunc(m.Points, func(p Point) bool { return p.isUnread })
}

// loadLatestPoint reads the restore point that the run continues: the latest one that is intact. It
// becomes the last point of b.oldManifest.
func (b *backupRun) loadLatestPoint(ctx context.Context) error {
	old := b.oldManifest
	if old == nil || len(old.Points) == 0 {
		return nil
	}

	b.oldPoints = old.Points
	for i := range slices.Backward(old.Points) {
		isLoaded, err := b.loadPointIfIntact(ctx, old, i)
		if isLoaded || err != nil {
			old.Points = old.Points[:i+1]
			return err
		}
	}

	old.Points = []Point{{}}
	return nil
}

// loadPointIfIntact is like m.loadPoint, but adds a damaged file to b.lostFiles instead of failing.
func (b *backupRun) loadPointIfIntact(ctx context.Context, m *Manifest, i int) (isLoaded bool, err error) {
	err = m.loadPoint(ctx, b.destination.Place, i)
	switch {
	case errors.Is(err, ErrDamaged):
		b.lostFiles[m.Points[i].file.File] = err
	case err != nil:
		return false, fmt.Errorf("backup: read the restore point of %s: %w",
			m.Points[i].Ended.Format(time.RFC3339Nano), err)
	}
	return err == nil, nil
}

// loadAllPoints completes the stored manifest m for Result.Manifest. The backup has succeeded by
// now, so an unreadable restore point causes only a warning.
func (b *backupRun) loadAllPoints(ctx context.Context, m *Manifest) {
	for i := range m.Points {
		if err := m.loadPoint(ctx, b.destination.Place, i); err != nil {
			b.addWarning("the returned manifest lacks the restore point of %s: %v",
				m.Points[i].Ended.Format(time.RFC3339Nano), err)
		}
	}
}
