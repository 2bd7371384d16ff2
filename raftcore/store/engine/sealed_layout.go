package engine

import (
	"bytes"

	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/layout"
	"github.com/multiraftd/multiraftd/raftcore/store/runindex"
)

// sealedLayout implements runindex.Layout. Each generation has two series: its log entries, and its
// rows.
type sealedLayout struct{}

const (
	entrySeriesBytes = layout.DataKeyBytes
	rowSeriesBytes   = layout.DataKeyBytes + 1
	generationBytes  = layout.DataKeyBytes - 1 // length of the prefix that the keys of a generation share
)

// seriesKinds holds what follows the generation in each series.
var seriesKinds = [...][]byte{{layout.KeyKindEntry}, {layout.KeyKindStateMachine, store.RowKeySpace}}

func (sealedLayout) InternalKey(kind byte, suffix []byte) []byte { return internalKey(kind, suffix) }

func (sealedLayout) SeriesOf(key []byte) []byte {
	for _, kind := range seriesKinds {
		if len(key) > generationBytes && key[0] == layout.KeySpaceData && bytes.HasPrefix(key[generationBytes:], kind) {
			return key[:generationBytes+len(kind)]
		}
	}
	return nil
}

func (sealedLayout) IsInline(series string) bool { return len(series) == rowSeriesBytes }

func (sealedLayout) MayHaveRuns(r runindex.Range) bool {
	if !overlapsPrefix(r, []byte{layout.KeySpaceData}) {
		return false
	}
	if min(len(r.Lo), len(r.Hi)) < generationBytes || !bytes.Equal(r.Lo[:generationBytes], r.Hi[:generationBytes]) {
		return true
	}

	kinds := runindex.Range{Lo: r.Lo[generationBytes:], Hi: r.Hi[generationBytes:]}
	return overlapsPrefix(kinds, seriesKinds[0]) || overlapsPrefix(kinds, seriesKinds[1])
}

func overlapsPrefix(r runindex.Range, prefix []byte) bool {
	return bytes.Compare(r.Hi, prefix) > 0 && (bytes.Compare(r.Lo, prefix) < 0 || bytes.HasPrefix(r.Lo, prefix))
}

// OwnerOf returns the key space and the Raft group.
func (sealedLayout) OwnerOf(r runindex.Range) []byte {
	if len(r.Lo) < layout.GenerationOffsetInKey {
		return nil
	}

	owner := r.Lo[:layout.GenerationOffsetInKey]
	if bytes.HasPrefix(r.Hi, owner) || bytes.Equal(r.Hi, layout.PrefixUpperBound(owner)) {
		return owner
	}
	return nil
}

func rowSeriesOf(entrySeries string) string {
	return entrySeries[:generationBytes] + string(seriesKinds[1])
}
