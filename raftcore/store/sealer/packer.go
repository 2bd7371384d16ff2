package sealer

import (
	"errors"

	"github.com/multiraftd/multiraftd/raftcore/store/journal"
	"github.com/multiraftd/multiraftd/raftcore/store/runindex"
	"github.com/multiraftd/multiraftd/raftcore/store/sealed"
)

// shortRunDivisor relates the size of a short run to Limits.RunBytes, and that of a small file to
// Limits.FileBytes.
const shortRunDivisor = 8

// value is a value on its way into a run.
type value struct {
	suffix uint64
	data   []byte
	// isRow means that the value belongs in an inline run, and has none of the fields below.
	isRow     bool
	checksum  uint32
	isCorrupt bool
	span      journal.ValueSpan // where it is stored, unless that is the index
}

func (v value) addTo(d *digester) {
	if v.isRow {
		d.addRow(v.suffix, v.data)
	} else {
		d.addEntry(v.suffix, len(v.data), v.checksum)
	}
}

// packer divides values in key order into runs, and the runs into files. It publishes each full file.
// Short runs get files of their own, so that a merge need not copy the others.
type packer struct {
	*Sealer
	pace   Pace
	source source
	// level is that of the files that need a merge. If it is above 1, a full file needs no more.
	level     int
	fileBytes int64
	isInline  bool

	run      sealed.RunBuilder
	span     runindex.Span
	digester *digester
	// continuesLongRun keeps the remainder of a long sequence of entries with the rest.
	continuesLongRun bool
	long, short      *output

	hasSkippedRuns bool
}

// pack passes a packer to fill, and then publishes what remains. After an error, it removes the
// files that are not published.
func (s *Sealer) pack(p *packer, fill func() error) error {
	p.Sealer, p.digester = s, newDigester()
	err := fill()
	if err == nil {
		err = p.endRun(false)
	}

	for _, o := range []**output{&p.long, &p.short} {
		if *o != nil && err == nil {
			err = p.publishOutput(o)
		}
		if *o != nil {
			err = errors.Join(err, (*o).discard())
		}
	}
	return err
}

func (p *packer) addEntry(series string, v value) error {
	isNext := p.run.Len() > 0 && series == p.span.Series && v.suffix == p.span.Last+1
	isFull := p.run.Len() >= p.Limits.RunEntries || p.run.Bytes()+len(v.data) > p.Limits.RunBytes
	if !isNext || isFull {
		if err := p.endRun(isNext); err != nil {
			return err
		}

		p.continuesLongRun = isNext
		p.run.Reset(series, false)
		p.span = runindex.Span{Series: series, First: v.suffix}
	}

	p.span.Last = v.suffix
	p.run.Add(v.suffix, v.data, v.checksum)
	v.addTo(p.digester)
	return nil
}

// addRows writes one inline run. If it has no rows, publishing it only removes its source.
func (p *packer) addRows(span runindex.Span, rows []value) error {
	p.run.Reset(span.Series, true)
	p.span = span
	for _, v := range rows {
		p.run.Add(v.suffix, v.data, 0)
		v.addTo(p.digester)
	}
	return p.writeRun(&p.short)
}

func (p *packer) endRun(isContinued bool) error {
	switch {
	case p.run.Len() == 0:
		return nil
	case isContinued || p.continuesLongRun || p.run.Bytes() >= p.Limits.RunBytes/shortRunDivisor:
		return p.writeRun(&p.long)
	}
	return p.writeRun(&p.short)
}

func (p *packer) writeRun(to **output) (err error) {
	if *to == nil {
		if *to, err = p.createOutput(p.pace); err != nil {
			return err
		}
	}

	err = (*to).addRun(&p.run, p.span, p.digester.finish())
	p.run.Reset("", false)
	if err != nil || (*to).writer.Bytes() < p.fileBytes {
		return err
	}
	return p.publishOutput(to)
}

// publishOutput sets *slot to nil once the file has a record.
func (p *packer) publishOutput(slot **output) error {
	o := *slot
	isRepairable := o.isRepairable()
	if err := o.finish(!isRepairable); err != nil {
		return err
	}

	f := file{runCount: len(o.runs), level: p.level, isInline: p.isInline, isBusy: true}
	for _, run := range o.runs {
		f.totalBytes += run.Bytes
	}

	isFull := o.writer.Bytes() >= int64(p.Limits.FileBytes)
	isSmall := o.writer.Bytes() < p.Limits.smallFileBytes()
	if o == p.long || p.level > 1 && isFull || p.isInline && !isSmall {
		f.level = 0
	}

	*slot = nil
	skipped, err := p.publish(o, f, p.source)
	p.hasSkippedRuns = p.hasSkippedRuns || skipped > 0
	if isRepairable {
		p.addUnreadFile(o.id)
	}
	return err
}
