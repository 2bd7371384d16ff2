package sealer

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/multiraftd/multiraftd/raftcore/store/journal"
	"github.com/multiraftd/multiraftd/raftcore/store/runindex"
)

const (
	kindProgress = 'N'
	kindFile     = 'F'
)

var errInvalidRecord = fmt.Errorf("%w: cannot decode the index entry of a sealed file", journal.ErrDamaged)

// progress is the zero value until the first round.
type progress struct {
	nextSegment uint32
	// firstNewSegment was active in the first round. The conversion covers the segments before it.
	firstNewSegment uint32
	// conversionKey is where the search for entries in the index continues, or empty after that search.
	conversionKey []byte
}

func (p progress) isConverting() bool { return len(p.conversionKey) > 0 }

// file describes a sealed file.
type file struct {
	totalBytes, liveBytes int64 // of the runs
	runCount              int
	// level is 0 unless the file's runs wait for a merge. It is 1 for a new file, and grows with each
	// merge.
	level    int
	isInline bool

	// These are not stored.
	isBusy    bool // its runs are being published
	isDamaged bool // a directory or the footer is corrupt, but no value is lost
	wasMerged bool // a merge has tried to copy its runs, and must not try again and again
}

func (f file) encode() []byte {
	inline := uint64(0)
	if f.isInline {
		inline = 1
	}
	return runindex.EncodeNumbers(
		uint64(f.totalBytes), uint64(f.liveBytes), uint64(f.runCount), uint64(f.level), inline)
}

func (s *Sealer) fileKey(id uint32) []byte {
	return s.Runs.Layout.InternalKey(kindFile, binary.BigEndian.AppendUint32(nil, id))
}

// Load reads the Sealer's records. It must be called before the journal is replayed, and Start
// after that.
func Load(v runindex.View, o Options) (*Sealer, error) {
	o.Limits = o.Limits.withDefaults()
	s := &Sealer{Options: o, files: map[uint32]file{}, nextFile: journal.FirstSealedFile}

	for _, kind := range []byte{kindProgress, kindFile} {
		lo, hi := s.Runs.Layout.InternalKey(kind, nil), s.Runs.Layout.InternalKey(kind+1, nil)
		var fault error
		err := v.Scan(lo, hi, false, func(key, value []byte) bool {
			fault = s.loadRecord(kind, key[len(lo):], value)
			return fault == nil
		})
		if err := cmp.Or(err, fault); err != nil {
			return nil, err
		}
	}

	if len(s.files) > 0 {
		s.Runs.Enable()
	}
	return s, nil
}

func (s *Sealer) loadRecord(kind byte, key, value []byte) error {
	if kind == kindProgress {
		var n [3]uint64
		rest, ok := runindex.DecodeNumbers(value, n[:])
		if !ok || slices.Max(n[:]) > math.MaxUint32 {
			return errInvalidRecord
		}

		s.progress, s.nextFile = progress{uint32(n[0]), uint32(n[1]), bytes.Clone(rest)}, uint32(n[2])
		return nil
	}

	var n [5]uint64
	if rest, ok := runindex.DecodeNumbers(value, n[:]); !ok || len(rest) > 0 || len(key) != 4 ||
		slices.Max(n[:]) > math.MaxUint32 {
		return errInvalidRecord
	}

	s.files[binary.BigEndian.Uint32(key)] = file{
		totalBytes: int64(n[0]), liveBytes: int64(n[1]), runCount: int(n[2]), level: int(n[3]), isInline: n[4] == 1,
	}
	return nil
}

// Start drops the files that a crash has left without a record. It returns journal.ErrDamaged if all
// files are missing. If only some are, reading their runs reports the corruption.
func (s *Sealer) Start(j *journal.Journal) error {
	s.journal = j
	found := j.SealedFiles()

	needed := 0
	for _, f := range s.files { // a count, so the order does not matter
		if f.liveBytes > 0 {
			needed++
		}
	}
	if needed > 0 && len(found) == 0 {
		return fmt.Errorf("%w: the directory of sealed files is missing or empty, but must have %d files; "+
			"check that it is mounted", journal.ErrDamaged, needed)
	}

	if len(found) > 0 && s.progress.nextSegment == 0 {
		return fmt.Errorf("%w: there are %d sealed files, but the index knows of none", journal.ErrDamaged, len(found))
	}

	for _, id := range found {
		s.nextFile = max(s.nextFile, id+1)
		if _, isKnown := s.files[id]; !isKnown {
			j.Drop(id)
		}
	}
	return nil
}

func (s *Sealer) loadProgress() progress {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.progress
}

func (s *Sealer) saveProgress(p progress) error {
	_, err := s.edit(nil, func(_ runindex.View, c *change) error {
		c.progress = &p
		return nil
	})
	return err
}

// change collects the effects of an edit.
type change struct {
	runindex.Batch
	vacated  []runindex.Range
	growth   runindex.Growth
	files    map[uint32]file // new records
	removed  []uint32        // files
	progress *progress
}

// edit changes the index and the Sealer's records together. See Edit for watched and the result.
func (s *Sealer) edit(
	watched []runindex.Range, prepare func(runindex.View, *change) error,
) (changed []int, err error) {
	s.EditLock.Lock()
	defer s.EditLock.Unlock()

	s.mu.Lock()
	s.editCount++
	id := binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(nil, s.nextFile), s.editCount)
	s.mu.Unlock()

	c := &change{files: map[uint32]file{}}
	changed, err = s.Store.Apply(Edit{
		Watched: watched,
		ID:      id,
		Prepare: func(v runindex.View, b runindex.Batch) ([]runindex.Range, error) {
			c.Batch = b
			err := prepare(v, c)
			s.addRecords(c)
			return c.vacated, err
		},
	})
	if err == nil && len(changed) == 0 {
		s.adopt(c)
	}
	return changed, err
}

// addRecords adds the writes of the Sealer's own records to c.
func (s *Sealer) addRecords(c *change) {
	s.mu.Lock()
	defer s.mu.Unlock()

	for id, growth := range c.growth { // the files are independent, so the order does not matter
		f, isChanged := c.files[id]
		if !isChanged {
			f = s.files[id]
		}
		f.liveBytes = max(0, f.liveBytes+growth)
		c.files[id] = f
	}

	for _, id := range slices.Sorted(maps.Keys(c.files)) {
		c.Set(s.fileKey(id), c.files[id].encode())
	}
	for _, id := range c.removed {
		c.Delete(s.fileKey(id))
	}

	// The record of a new file also stores the next number, so that none is used twice.
	if p := cmp.Or(c.progress, &s.progress); c.progress != nil || len(c.files) > 0 {
		value := runindex.EncodeNumbers(uint64(p.nextSegment), uint64(p.firstNewSegment), uint64(s.nextFile))
		c.Set(s.Runs.Layout.InternalKey(kindProgress, nil), append(value, p.conversionKey...))
	}
}

func (s *Sealer) adopt(c *change) {
	s.mu.Lock()
	defer s.mu.Unlock()

	maps.Copy(s.files, c.files)
	for _, id := range c.removed {
		delete(s.files, id)
	}
	if len(c.removed) > 0 {
		s.unreadFiles = slices.DeleteFunc(s.unreadFiles, func(id uint32) bool { return slices.Contains(c.removed, id) })
	}
	if c.progress != nil {
		s.progress = *c.progress
	}
}

func (s *Sealer) file(id uint32) (file, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()

	f, ok := s.files[id]
	return f, ok
}

// markDamaged asks for a rewrite of a file.
func (s *Sealer) markDamaged(id uint32, cause error) error {
	if f, ok := s.file(id); cause == nil || !ok || f.isDamaged || !s.journal.HasSegment(id) {
		return nil
	}

	s.OnDamage(id, cause)
	return s.updateFile(id, func(f *file) { f.isDamaged = true })
}

// updateFile changes the record of a file, unless the file has been removed.
func (s *Sealer) updateFile(id uint32, update func(*file)) error {
	_, err := s.edit(nil, func(_ runindex.View, c *change) error {
		if f, ok := s.file(id); ok {
			update(&f)
			c.files[id] = f
		}
		return nil
	})
	return err
}
