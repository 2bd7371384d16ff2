package runindex

import (
	"fmt"
	"math"
	"slices"

	"github.com/multiraftd/multiraftd/raftcore/store/journal"
	"github.com/multiraftd/multiraftd/raftcore/store/sealed"
)

// Run is the part of a sealed run that is still in use.
type Run struct {
	Span
	Directory journal.ValueSpan
	// CopyOffset is the distance from the directory to its second copy.
	CopyOffset uint32
	// Bytes is the size in the file. It is an estimate once the run has been trimmed.
	Bytes int64
}

// File returns the segment number of the run's file.
func (r Run) File() uint32 { return r.Directory.Position.Segment() }

// Directories returns the places of both copies of the directory.
func (r Run) Directories() [2]journal.ValueSpan {
	second := r.Directory
	second.Position += journal.Position(r.CopyOffset)
	return [...]journal.ValueSpan{r.Directory, second}
}

// SpanOf locates a value of a run that is not inline.
func (r Run) SpanOf(item sealed.Item) journal.ValueSpan {
	at := r.Directory.Position + journal.Position(item.Offset)
	return journal.ValueSpan{Position: at, Length: item.Length, Checksum: item.Checksum}
}

// trimmedTo reads nothing, so that a corrupt or slow file cannot hold up a deletion.
func (r Run) trimmedTo(s Span) Run {
	if s != r.Span {
		share := (float64(s.Last-s.First) + 1) / (float64(r.Last-r.First) + 1)
		r.Span, r.Bytes = s, max(1, int64(share*float64(r.Bytes)))
	}
	return r
}

func (r Run) encode() []byte {
	return EncodeNumbers(r.Last-r.First, uint64(r.Directory.Position), uint64(r.Directory.Length),
		uint64(r.Directory.Checksum), uint64(r.Bytes), uint64(r.CopyOffset))
}

// decodeRun takes the last key of the run.
func decodeRun(key, value []byte) (Run, error) {
	var n [6]uint64
	rest, ok := DecodeNumbers(value, n[:])
	if !ok || len(rest) > 0 || len(key) < SuffixBytes || n[0] > SuffixOf(key) ||
		slices.Max(n[2:]) > math.MaxUint32 || !journal.IsSealed(journal.Position(n[1]).Segment()) {
		return Run{}, fmt.Errorf("%w: cannot decode the index entry of a sealed run", journal.ErrDamaged)
	}

	return Run{
		Span:       Span{string(key[:len(key)-SuffixBytes]), SuffixOf(key) - n[0], SuffixOf(key)},
		Directory:  journal.ValueSpan{Position: journal.Position(n[1]), Length: uint32(n[2]), Checksum: uint32(n[3])},
		Bytes:      int64(n[4]),
		CopyOffset: uint32(n[5]),
	}, nil
}
