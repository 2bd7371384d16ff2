package backup

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"sync"
	"time"

	"github.com/multiraftd/multiraftd/internal/copyplan"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

// salvageExtraBytesMax is how much of a segment file is searched beyond its size in the manifest.
const salvageExtraBytesMax = 1 << 20

// salvager reads the segment files of a backup for RestoreOptions.SkipDamaged. A restore reads a file
// several times, so it examines each file once, and keeps the result.
type salvager struct {
	location Place
	note     func(string)

	// scanning is held while a damaged file is in memory.
	scanning sync.Mutex
	mu       sync.Mutex
	byFile   map[string]*salvagedFile
	isNoted  map[string]bool
}

type salvagedFile struct {
	damage error // nil if the file is intact
	saved  []intactBatch
	lost   []offsetSpan
}

func newSalvager(location Place, note func(string)) *salvager {
	return &salvager{location: location, note: note, byFile: map[string]*salvagedFile{}, isNoted: map[string]bool{}}
}

// openSegment returns the intact batches of a segment of p, and reports the offsets of p that are lost.
func (s *salvager) openSegment(ctx context.Context, t *Topic, p *Partition, segment *Segment) (batchReader, error) {
	f, err := s.examine(ctx, segment)
	if err != nil {
		return nil, err
	}
	if f.damage == nil {
		return openSegment(ctx, s.location, segment)
	}

	s.noteOnce(f.damage.Error())
	for _, span := range f.lost {
		if first, end := max(span.first, p.Start), min(span.end, p.End); first < end {
			s.noteOnce("skipped: " + describeOffsets(t, p, first, end))
		}
	}

	r := &salvagedReader{name: segment.File, batches: f.saved, Closer: io.NopCloser(nil)}
	if len(f.saved) > 0 {
		file, _, err := s.location.Get(ctx, segment.File)
		if err != nil {
			return nil, fmt.Errorf("backup: %w", err)
		}
		r.input, r.Closer = bufio.NewReaderSize(file, ioBufferBytes), file
	}
	return r, nil
}

func (s *salvager) noteOnce(text string) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if !s.isNoted[text] {
		s.isNoted[text] = true
		s.note(text)
	}
}

func (s *salvager) examine(ctx context.Context, segment *Segment) (*salvagedFile, error) {
	s.mu.Lock()
	f := s.byFile[segment.File]
	s.mu.Unlock()
	if f != nil {
		return f, nil
	}

	f = &salvagedFile{damage: checkSegmentFile(ctx, s.location, segment)}
	if f.damage != nil && !errors.Is(f.damage, ErrDamaged) {
		return nil, f.damage
	}
	if f.damage != nil {
		s.scanning.Lock()
		defer s.scanning.Unlock()

		data, err := readDamagedFile(ctx, s.location, segment)
		if err != nil {
			return nil, fmt.Errorf("backup: read %s: %w", segment.File, err)
		}
		f.saved, f.lost = salvageSegment(data, segment)
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.byFile[segment.File] = f
	return f, nil
}

// checkSegmentFile reads a segment to its end.
func checkSegmentFile(ctx context.Context, p Place, segment *Segment) error {
	r, err := openSegment(ctx, p, segment)
	if err != nil {
		return err
	}

	for err == nil {
		_, _, err = r.nextBatch()
		Moving(ctx)
	}
	return errors.Join(replaceEOF(err, nil), r.Close())
}

// readDamagedFile returns nil for a file that is missing, or is no regular file.
func readDamagedFile(ctx context.Context, p Place, segment *Segment) ([]byte, error) {
	file, size, err := p.Get(ctx, segment.File)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, ErrDamaged) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}

	data := make([]byte, min(size, min(segment.Bytes, segmentBytesMax)+salvageExtraBytesMax))
	_, err = io.ReadFull(file, data)
	return data, errors.Join(err, file.Close())
}

// salvagedReader returns the given batches of a damaged file.
type salvagedReader struct {
	io.Closer
	name     string
	input    *bufio.Reader
	position int64
	batches  []intactBatch
}

func (r *salvagedReader) nextBatch() ([]byte, recordbatch.Info, error) {
	if len(r.batches) == 0 {
		return nil, recordbatch.Info{}, io.EOF
	}

	at := r.batches[0]
	batch := make([]byte, at.bytes)
	_, err := r.input.Discard(int(at.position - r.position))
	if err == nil {
		_, err = io.ReadFull(r.input, batch)
	}
	if err != nil { // the error must not match io.EOF, which would end the segment
		return nil, recordbatch.Info{}, fmt.Errorf("backup: read %s: %v", r.name, err)
	}
	r.batches, r.position = r.batches[1:], at.position+at.bytes

	info, err := recordbatch.CheckStored(batch)
	if err != nil {
		return nil, info, fmt.Errorf("backup: %s has changed during the restore: %w", r.name, err)
	}

	info.BaseOffset = at.base
	recordbatch.SetBase(batch, at.base, info.LeaderEpoch)
	return batch, info, nil
}

// skipDamagedPoints removes the unreadable restore points next to the time that is restored, so that
// the nearest intact ones take their place.
func (r *restoreRun) skipDamagedPoints(ctx context.Context) error {
	m := r.manifest
	next := len(m.Points)
	if !r.options.Until.IsZero() {
		next = m.firstPointAfter(r.options.Until)
	}

	for _, step := range []int{1, -1} {
		for i := next + min(step, 0); i >= 0 && i < len(m.Points); i += min(step, 0) {
			_, err := m.readPoint(ctx, r.backupLocation, i)
			if err == nil {
				break
			}
			if !errors.Is(err, ErrDamaged) {
				return err
			}
			if len(m.Points) == 1 {
				return fmt.Errorf("the backup has no readable restore point: %w", err)
			}

			r.options.Note(fmt.Sprintf("skipped: the restore point of %s: %v",
				m.Points[i].Ended.Format(time.RFC3339Nano), err))
			m.Points = slices.Delete(m.Points, i, i+1)
		}
	}
	return nil
}

// selectIntactState is selectStateToRestore for a backup that may be damaged.
//
// A restore to a time combines the restore points around it. If that time is the end of a restore point,
// damage in a neighbor must not prevent the restore, so the restore then uses that point alone.
func (r *restoreRun) selectIntactState(ctx context.Context) error {
	if r.options.SkipDamaged {
		r.salvager = newSalvager(r.backupLocation, r.options.Note)
		if err := r.skipDamagedPoints(ctx); err != nil {
			return err
		}
		return r.selectStateToRestore(ctx)
	}

	whole := r.manifest
	err := r.selectStateToRestore(ctx)
	i := whole.firstPointAfter(r.options.Until) - 1
	if i < 0 || !whole.Points[i].Ended.Equal(r.options.Until) ||
		err != nil && !errors.Is(err, ErrDamaged) {
		return err
	}

	point, pointErr := whole.readAt(ctx, r.backupLocation, i)
	if pointErr != nil {
		return pointErr
	}
	if err == nil {
		err = r.checkFilesBeyond(ctx, point)
	}
	if !errors.Is(err, ErrDamaged) {
		return err
	}

	r.options.Note(fmt.Sprintf("restoring the restore point of %s as it is, because another one is damaged: %v",
		point.Ended.Format(time.RFC3339Nano), err))
	r.manifest = point
	return nil
}

// checkFilesBeyond returns ErrDamaged if a file is missing that r.manifest needs, but point does not.
func (r *restoreRun) checkFilesBeyond(ctx context.Context, point *Manifest) error {
	needed := r.manifest.neededFiles()
	for name := range point.neededFiles() { // the order does not matter
		delete(needed, name)
	}

	problems, err := findMissingFiles(ctx, r.backupLocation, needed, nil)
	if err != nil {
		return err
	}
	return errors.Join(problems.affecting(r.manifest)...)
}

// adviseOnDamage names the ways around a damaged file.
func (r *restoreRun) adviseOnDamage(err error) error {
	if !errors.Is(err, ErrDamaged) || r.options.SkipDamaged {
		return err
	}
	return &copyplan.Obstacle{
		Kind: copyplan.Records, Problem: err.Error(), Cause: err,
		Remedy: "put the files back, select other topics with --topic or another restore point with --until",
	}
}
