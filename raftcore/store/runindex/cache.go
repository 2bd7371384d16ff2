package runindex

import (
	"cmp"
	"container/list"
	"fmt"
	"sync"

	"github.com/multiraftd/multiraftd/raftcore/store/journal"
	"github.com/multiraftd/multiraftd/raftcore/store/sealed"
)

// directoryCache keeps the most recently used directories.
type directoryCache struct {
	mu        sync.Mutex
	bytesLeft int
	bySpan    map[journal.ValueSpan]*list.Element
	recent    list.List // of cachedDirectory, most recently used first
}

type cachedDirectory struct {
	span journal.ValueSpan
	*sealed.Directory
}

func newDirectoryCache(bytesMax int) directoryCache {
	return directoryCache{bytesLeft: bytesMax, bySpan: map[journal.ValueSpan]*list.Element{}}
}

func (c *directoryCache) get(span journal.ValueSpan) *sealed.Directory {
	c.mu.Lock()
	defer c.mu.Unlock()

	e := c.bySpan[span]
	if e == nil {
		return nil
	}

	c.recent.MoveToFront(e)
	return e.Value.(cachedDirectory).Directory
}

func (c *directoryCache) add(span journal.ValueSpan, d *sealed.Directory) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.bySpan[span] != nil {
		return
	}

	c.bySpan[span] = c.recent.PushFront(cachedDirectory{span, d})
	for c.bytesLeft -= d.MemoryBytes(); c.bytesLeft < 0; {
		oldest := c.recent.Remove(c.recent.Back()).(cachedDirectory)
		delete(c.bySpan, oldest.span)
		c.bytesLeft += oldest.MemoryBytes()
	}
}

func (x *Index) directoryOf(r Run) (*sealed.Directory, error) {
	if d := x.cache.get(r.Directory); d != nil {
		return d, nil
	}

	var firstErr error
	for _, place := range r.Directories() {
		encoded, err := x.Read(place)
		var d *sealed.Directory
		if err == nil {
			d, err = x.ParseDirectory(r, encoded)
		}
		if err == nil {
			x.cache.add(r.Directory, d)
			return d, nil
		}
		firstErr = cmp.Or(firstErr, err)
	}
	return nil, x.Report([]byte(r.Series), r.Directory, firstErr)
}

// ParseDirectory decodes the directory of r. It returns journal.ErrDamaged if that is corrupt, or lacks
// a value that r must have.
func (x *Index) ParseDirectory(r Run, encoded []byte) (*sealed.Directory, error) {
	d, err := sealed.ParseDirectory(encoded, r.Directory.Checksum)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", journal.ErrDamaged, err)
	}

	isInline := x.Layout.IsInline(r.Series)
	if d.IsInline != isInline || !isInline && uint64(len(d.Between(r.First, r.Last))) != r.Last-r.First+1 {
		return nil, fmt.Errorf("%w: the run at %v does not match the index", journal.ErrDamaged, r.Directory.Position)
	}
	return d, nil
}
