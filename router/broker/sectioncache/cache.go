package sectioncache

import (
	"container/list"
	"sync"
	"time"

	"github.com/multiraftd/multiraftd/raftcore/partition"
)

const (
	concurrentLoadsMax = 64
	// failureLifetime is how long reads get the error of a failed load, instead of a new load.
	failureLifetime = time.Second
)

type key struct {
	object  string
	section int
}

type entry struct {
	cache  *Cache
	key    key
	object *partition.RemoteObject
	bytes  int64
	// waiters is nil once the load has ended, or the entry has left the queue without one.
	waiters map[any]func()

	data []byte
	err  error

	queuedAt time.Time
	usedAt   time.Time // when it was last requested, loaded or finished
	// A loaded entry is in one of the Cache's lists.
	list    *list.List
	element *list.Element

	// See read_ahead.go.
	readAheadDepth int
	isDepthFinal   bool
}

// Cache implements partition.ReadAheadSource. Its methods are safe for concurrent use.
type Cache struct {
	source   partition.SectionSource
	bytesMax int64

	mu      sync.Mutex
	entries map[key]*entry
	queued  []*entry // wait for memory, in order of arrival
	// These hold the loaded entries, least recently used first.
	finished, unfinished list.List
	bytes                int64 // of the loaded entries and the running loads
	finishedBytes        int64
	loads                int
	isQueueCheckDue      bool
}

var _ partition.ReadAheadSource = (*Cache)(nil)

// New returns a cache that uses at most bytesMax, or the size of one section if that is larger.
func New(source partition.SectionSource, bytesMax int64) *Cache {
	return &Cache{source: source, bytesMax: bytesMax, entries: map[key]*entry{}}
}

// Section returns a cached section, or a *PendingError.
func (c *Cache) Section(o *partition.RemoteObject, i int) ([]byte, error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	e := c.entries[key{o.Name, i}]
	if e == nil {
		e = c.newEntry(o, i)
		c.queued = append(c.queued, e)
	}

	e.recordRequest()
	if e.list != nil {
		c.moveTo(&c.unfinished, e)
	}

	c.startQueuedLoads()
	if e.waiters != nil {
		return nil, &PendingError{e}
	}
	return e.data, e.err
}

// Finish implements partition.ReadAheadSource.
func (c *Cache) Finish(o *partition.RemoteObject, i int) (readAheadDepth int) {
	c.mu.Lock()
	defer c.mu.Unlock()

	e := c.entries[key{o.Name, i}]
	if e == nil || e.list == nil {
		return 1
	}

	c.moveTo(&c.finished, e)
	return max(1, e.readAheadDepth)
}

func (c *Cache) newEntry(o *partition.RemoteObject, i int) *entry {
	e := &entry{
		cache: c, key: key{o.Name, i}, object: o, bytes: o.Sections[i].Bytes,
		waiters: map[any]func(){}, queuedAt: time.Now(),
	}
	c.entries[e.key] = e
	return e
}

// moveTo makes e the most recently used entry of a list. If that is nil, it only removes e from its list.
func (c *Cache) moveTo(to *list.List, e *entry) {
	if e.list == &c.finished {
		c.finishedBytes -= e.bytes
	}
	if e.list != nil {
		e.list.Remove(e.element)
	}

	e.list, e.element, e.usedAt = to, nil, time.Now()
	if to == &c.finished {
		c.finishedBytes += e.bytes
	}
	if to != nil {
		e.element = to.PushBack(e)
	}
}

func (c *Cache) startLoad(e *entry) {
	c.bytes += e.bytes
	c.loads++
	go func() {
		data, err := c.source.Section(e.object, e.key.section)
		for _, notify := range c.finishLoad(e, data, err) {
			notify()
		}
	}()
}

func (c *Cache) finishLoad(e *entry, data []byte, err error) (waiters map[any]func()) {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.loads--
	waiters = e.waiters
	e.data, e.err, e.waiters, e.object = data, err, nil, nil

	if err != nil {
		c.bytes -= e.bytes
		time.AfterFunc(failureLifetime, func() {
			c.mu.Lock()
			defer c.mu.Unlock()
			delete(c.entries, e.key)
		})
	} else {
		c.moveTo(&c.unfinished, e)
	}

	c.startQueuedLoads()
	return waiters
}
