package engine

import (
	"bytes"
	"errors"
	"iter"
	"slices"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/layout"
	"github.com/multiraftd/multiraftd/raftcore/store/journal"
	"github.com/multiraftd/multiraftd/raftcore/store/runindex"
)

const (
	// scannedEntriesMin is the number of entries from which one scan costs less than a lookup for each.
	scannedEntriesMin = 4
	// skippedKeysMax ends a scan after this many unwanted entries in a row. A new seek then costs less.
	skippedKeysMax = 128
	// readAheadRangesMax limits the separate file ranges that one cache miss loads. The kernel starts its
	// own read-ahead only on a miss. When consumers replay many interleaved partitions, that needs far
	// fewer requests than loading each entry, so a higher limit causes more requests.
	readAheadRangesMax = 15
)

// entryLoader reads the entries of one Raft log. It locates many with one scan of the index, and loads
// neighbors together, directly into the caller's memory.
type entryLoader struct {
	view   *journaledView
	prefix []byte
	memory store.Allocator // nil for the heap
	key    [layout.EntryKeyBytes]byte

	located       []locatedEntry // not yet read, in ascending order
	inlineValues  [][]byte       // of the located entries that the index holds itself
	loaded        neighbors
	unloadedCount int // the number of entries at the end of located that are not in loaded
	unloadedBytes int
	unloadedSpans iter.Seq[journal.ValueSpan] // yieldUnloaded, kept because a method value allocates
}

// locatedEntry has the zero span if the index holds its value.
type locatedEntry struct {
	index raftcore.Index
	span  journal.ValueSpan
}

func (e locatedEntry) isInline() bool { return e.span == journal.ValueSpan{} }

// NewEntryLoader implements IndexedView.
func (v *journaledView) NewEntryLoader(prefix []byte, memory store.Allocator) store.EntryLoader {
	l := &entryLoader{view: v, prefix: prefix, memory: memory}
	l.unloadedSpans = l.yieldUnloaded
	return l
}

// Load implements store.EntryLoader. It returns each loaded value only once, because the caller may
// modify it.
func (l *entryLoader) Load(i raftcore.Index, upcoming []raftcore.Index) ([]byte, error) {
	if len(l.located) == 0 || l.located[0].index != i {
		if err := l.locate(i, upcoming); err != nil {
			l.located = nil
			return nil, err
		}
	}

	if !l.HasLoadedNext() {
		l.loadNext()
	}

	e := l.located[0]
	l.located = l.located[1:]
	if e.isInline() {
		value := l.inlineValues[0]
		l.inlineValues = l.inlineValues[1:]
		return value, nil
	}

	value, err := l.view.verifiedNeighbor(&l.loaded, e.span, l.unloadedSpans)
	if err != nil {
		return nil, l.view.kv.reportIfCorrupt(l.keyOf(i), e.span, err)
	}
	return value, nil
}

// HasLoadedNext implements store.EntryLoader.
func (l *entryLoader) HasLoadedNext() bool { return l.unloadedCount < len(l.located) }

// Locate implements store.EntryLoader.
func (l *entryLoader) Locate(first raftcore.Index, countMax, bytesMax int) (int, error) {
	l.forgetLocated()
	isNext := func(i raftcore.Index, size int) bool {
		if bytesMax -= size; i == first && bytesMax >= 0 { // assume that all entries are like this one
			expected := min(countMax, 1+bytesMax/max(1, size))
			l.located = slices.Grow(l.located, expected+expected/16)
		}
		return bytesMax >= 0 && i == first+raftcore.Index(len(l.located))
	}

	addPlain := func(key, value []byte) bool {
		i, size := raftcore.Index(runindex.SuffixOf(key)), len(value)
		if span, isPointer := journal.ParsePointer(value); isPointer {
			size = int(span.Length)
		}

		ok := isNext(i, size)
		if ok {
			l.addLocated(i, value)
		}
		return ok
	}
	addSealed := func(suffix uint64, span journal.ValueSpan) bool {
		ok := isNext(raftcore.Index(suffix), int(span.Length))
		if ok {
			l.addSpan(raftcore.Index(suffix), span)
		}
		return ok
	}

	end := layout.AppendEntryKey(nil, l.prefix, first+raftcore.Index(countMax))
	if err := l.view.index.runs.ScanSpans(l.keyOf(first), end, addPlain, addSealed); err != nil {
		l.forgetLocated()
		return 0, err
	}
	return len(l.located), nil
}

func (l *entryLoader) forgetLocated() {
	l.located, l.inlineValues, l.unloadedCount, l.unloadedBytes = l.located[:0], nil, 0, 0
}

// keyOf returns a key that is valid until the next call.
func (l *entryLoader) keyOf(i raftcore.Index) []byte {
	return layout.AppendEntryKey(l.key[:0], l.prefix, i)
}

// locate looks up the entry first and a prefix of upcoming. A missing entry ends that prefix, and is
// reported only when it is read.
func (l *entryLoader) locate(first raftcore.Index, upcoming []raftcore.Index) (err error) {
	l.forgetLocated()
	l.located = slices.Grow(l.located, 1+len(upcoming))

	if 1+len(upcoming) >= scannedEntriesMin {
		err = l.locateByScan(first, upcoming)
	} else {
		err = l.locateOne(first)
		for i := 0; i < len(upcoming) && err == nil; i++ {
			err = l.locateOne(upcoming[i])
		}
	}

	switch {
	case err != nil && !errors.Is(err, store.ErrNotFound):
		return err
	case len(l.located) == 0:
		return store.ErrNotFound
	}
	return nil
}

func (l *entryLoader) locateOne(i raftcore.Index) error {
	value, err := l.view.index.Get(l.keyOf(i))
	if err == nil {
		l.addLocated(i, value)
	}
	return err
}

func (l *entryLoader) locateByScan(wanted raftcore.Index, upcoming []raftcore.Index) error {
	end := layout.AppendEntryKey(nil, l.prefix, max(wanted, upcoming[len(upcoming)-1])+1)
	skipped := 0

	return l.view.index.Scan(l.keyOf(wanted), end, false, func(key, value []byte) bool {
		if i := raftcore.Index(runindex.SuffixOf(key)); i != wanted {
			skipped++
			return i < wanted && skipped < skippedKeysMax
		}

		l.addLocated(wanted, value)
		if len(upcoming) == 0 {
			return false
		}

		wanted, upcoming, skipped = upcoming[0], upcoming[1:], 0
		return true
	})
}

func (l *entryLoader) addLocated(i raftcore.Index, indexValue []byte) {
	span, isPointer := journal.ParsePointer(indexValue)
	if !isPointer {
		l.inlineValues = append(l.inlineValues, bytes.Clone(indexValue))
	}
	l.addSpan(i, span)
}

func (l *entryLoader) addSpan(i raftcore.Index, span journal.ValueSpan) {
	l.located = append(l.located, locatedEntry{i, span})
	l.unloadedCount++
	l.unloadedBytes += int(span.Length)
}

// loadNext loads the first located entry, and those that directly follow it in its file.
func (l *entryLoader) loadNext() {
	l.unloadedCount--
	if l.located[0].isInline() {
		return
	}

	first := l.located[0].span
	size := int(first.Length)
	for _, e := range l.located[1:] {
		if e.span.Position != first.Position+journal.Position(size) || size+int(e.span.Length) > neighborBytesMax {
			break
		}
		size += int(e.span.Length)
		l.unloadedCount--
	}

	l.unloadedBytes -= size
	l.loaded = l.view.loadNeighbors(l.allocate(size), first, l.unloadedSpans)
}

func (l *entryLoader) allocate(size int) []byte {
	if l.memory == nil {
		return make([]byte, size)
	}
	return l.memory.Allocate(size, l.unloadedBytes)
}

// yieldUnloaded lists the entries to read ahead after a cache miss.
func (l *entryLoader) yieldUnloaded(yield func(journal.ValueSpan) bool) {
	var end journal.Position
	ranges := 0
	for _, e := range l.located[len(l.located)-l.unloadedCount:] {
		if e.isInline() {
			continue
		}

		if e.span.Position != end {
			ranges++
		}
		if ranges > readAheadRangesMax || !yield(e.span) {
			return
		}
		end = e.span.End()
	}
}
