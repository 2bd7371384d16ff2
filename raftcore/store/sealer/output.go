package sealer

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"slices"

	"github.com/multiraftd/multiraftd/raftcore/store/diskbudget"
	"github.com/multiraftd/multiraftd/raftcore/store/journal"
	"github.com/multiraftd/multiraftd/raftcore/store/runindex"
	"github.com/multiraftd/multiraftd/raftcore/store/sealed"
)

// newRun is a run that is written, but not published yet.
type newRun struct {
	runindex.Run // the zero value if count is 0
	// replaces is the span of the source. For rows, it can exceed that of the run.
	replaces runindex.Span
	count    int
	digest   [sha256.Size]byte
}

// digester summarizes the values of a run, to compare a source, its copy and the index.
type digester struct {
	hash   hash.Hash
	buffer []byte
}

func newDigester() *digester { return &digester{hash: sha256.New()} }

func (d *digester) addEntry(suffix uint64, length int, checksum uint32) {
	d.buffer = binary.AppendUvarint(binary.AppendUvarint(d.buffer[:0], suffix), uint64(length))
	d.buffer = binary.AppendUvarint(d.buffer, uint64(checksum))
	d.hash.Write(d.buffer)
}

func (d *digester) addRow(suffix uint64, value []byte) {
	d.addEntry(suffix, len(value), 0)
	d.hash.Write(value)
}

// finish also starts the next digest.
func (d *digester) finish() (sum [sha256.Size]byte) {
	d.hash.Sum(sum[:0])
	d.hash.Reset()
	return sum
}

// output is a sealed file that a round is writing.
type output struct {
	*Sealer
	pace   Pace
	id     uint32
	handle *journal.SealedFile // nil once it is closed
	writer sealed.Writer
	runs   []newRun
}

func abandoned(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w: %w", ErrAbandoned, err)
}

func (s *Sealer) createOutput(pace Pace) (*output, error) {
	s.mu.Lock()
	o := &output{Sealer: s, pace: pace, id: s.nextFile}
	s.nextFile++
	s.mu.Unlock()

	return o, pace(diskbudget.Cost{Ops: 1}, func() (err error) {
		o.handle, err = s.journal.CreateSealedFile(o.id)
		return abandoned(err)
	})
}

func (o *output) addRun(b *sealed.RunBuilder, replaces runindex.Span, digest [sha256.Size]byte) error {
	if b.Len() == 0 {
		o.runs = append(o.runs, newRun{replaces: replaces})
		return nil
	}

	info := o.writer.AddRun(b)
	directory := journal.ValueSpan{
		Position: journal.PositionAt(o.id, info.Offset), Length: info.DirectoryBytes, Checksum: info.DirectoryChecksum,
	}

	span := runindex.Span{Series: info.Series, First: info.First, Last: info.Last}
	run := runindex.Run{Span: span, Directory: directory, CopyOffset: uint32(info.CopyOffset()), Bytes: info.Bytes()}
	o.runs = append(o.runs, newRun{run, replaces, b.Len(), digest})
	return o.writer.Drain(o.Limits.stepBytes(), false, o.write)
}

func (o *output) write(data []byte) error {
	return o.pace(diskbudget.Cost{Ops: 2, Bytes: len(data)}, func() error { return abandoned(o.handle.Append(data)) })
}

// isRepairable reports whether other replicas have all of the file's values.
func (o *output) isRepairable() bool {
	previous := ""
	for _, run := range o.runs {
		if run.replaces.Series != previous && !o.HasOtherReplica(run.replaces.Series) {
			return false
		}
		previous = run.replaces.Series
	}
	return true
}

// finish makes the file durable, and verifies it. A verification in the page cache finds the Sealer's own
// mistakes, but not a bad disk write.
func (o *output) finish(readsDisk bool) error {
	o.writer.Finish()
	if err := o.writer.Drain(o.Limits.stepBytes(), true, o.write); err != nil {
		return err
	}

	err := o.pace(diskbudget.Cost{Ops: 2}, func() error {
		err := o.handle.Finish()
		if err == nil && readsDisk {
			err = o.journal.Evict(o.id)
		}
		return abandoned(err)
	})
	if err != nil {
		return err
	}

	handle := o.handle
	o.handle = nil
	if err := handle.Close(); err != nil {
		return abandoned(err)
	}

	err = o.verify()
	if isCorruption(err) {
		return abandoned(fmt.Errorf("read back %s: %w", journal.SegmentFileName(o.id), err))
	}
	return err
}

func (o *output) verify() error {
	r := o.newFileReader(o.pace, o.id)
	listed, err := r.readFooter()
	if err != nil {
		return err
	}

	mismatch := fmt.Errorf("%w: the file differs from its source", journal.ErrDamaged)
	written := slices.DeleteFunc(slices.Clone(o.runs), func(run newRun) bool { return run.count == 0 })
	if len(listed) != len(written) {
		return mismatch
	}

	d := newDigester()
	for i, run := range written {
		err := r.eachValue(run.Run, func(v value) error {
			if v.isCorrupt {
				return mismatch
			}
			v.addTo(d)
			return nil
		})
		if err != nil {
			return err
		}

		span := runindex.Span{Series: listed[i].Series, First: listed[i].First, Last: listed[i].Last}
		if d.finish() != run.digest || span != run.Span || r.damage != nil {
			return mismatch
		}
	}
	return nil
}

// discard removes a file that has no record.
func (o *output) discard() (err error) {
	if o.handle != nil {
		err = abandoned(o.handle.Close())
	}
	if o.journal.HasSegment(o.id) {
		o.journal.Drop(o.id)
	}
	return errors.Join(err, o.journal.DeleteDropped())
}
