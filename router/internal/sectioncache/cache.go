package sectioncache

import (
	"container/list"
	"sync"
	"time"

	"github.com/multiraftd/multiraftd/raftcore/partition"
)

const (
	// readAheadSections hides the latency of a request from a sequential reader.
	readAheadSections  = 8
	concurrentLoadsMax = 64
	// unreadProtection is how long a section that has not been read cannot be evicted. Otherwise many
	// readers would evict each other's sections before using them.
	unreadProtection = 2 * time.Second
	// readProtection keeps a section for the next of a reader's small fetches. A consumer with more
	// partitions than fit would otherwise download each section again for every fetch.
	readProtection = 100 * time.Millisecond
	// failureLifetime is how long reads get the error of a failed load, instead of a new load.
	failureLifetime = time.Second
)

// PendingError means that a section is being loaded.
type PendingError struct{ entry *entry }

func (*PendingError) Error() string { return "the object store has not returned the records yet" }

// Done returns a channel that is closed when the load has succeeded or failed.
func (e *PendingError) Done() <-chan struct{} { return e.entry.done }

// Notify calls f once the load has succeeded or failed. f must not block. Of several calls with the
// same key, only one is kept, so a consumer that polls uses no more memory.
func (e *PendingError) Notify(key any, f func()) {
	c := e.entry.cache
	c.mu.Lock()
	isLoading := e.entry.waiters != nil
	if isLoading {
		e.entry.waiters[key] = f
	}
	c.mu.Unlock()

	if !isLoading {
		f()
	}
}

type key struct {
	object  string
	section int
}

type entry struct {
	cache   *Cache
	key     key
	object  *partition.RemoteObject
	bytes   int64
	done    chan struct{}
	waiters map[any]func() // nil once done is closed

	data           []byte
	err            error
	protectedUntil time.Time
	inLRU          *list.Element
}

// Cache implements partition.SectionSource. Its methods are safe for concurrent use.
type Cache struct {
	source   partition.SectionSource
	bytesMax int64

	mu               sync.Mutex
	entries          map[key]*entry
	queued           []*entry  // wait for memory, in order of arrival
	lru              list.List // the loaded entries, least recently used first
	bytes            int64     // of the loaded entries and the running loads
	loads            int
	isRetryScheduled bool // for the queued entries
}

// New returns a cache that uses at most bytesMax, or the size of one section if that is larger.
func New(source partition.SectionSource, bytesMax int64) *Cache {
	return &Cache{source: source, bytesMax: bytesMax, entries: map[key]*entry{}}
}

// Section returns a cached section, or a *PendingError. It also starts to load the next sections.
func (c *Cache) Section(o *partition.RemoteObject, i int) ([]byte, error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	e := c.entries[key{o.Name, i}]
	if e == nil {
		e = c.newEntry(o, i)
		c.queued = append(c.queued, e)
	} else if e.inLRU != nil {
		e.protectedUntil = time.Now().Add(readProtection)
		c.lru.MoveToBack(e.inLRU)
	}
	if previous := c.entries[key{o.Name, i - 1}]; previous != nil && previous.inLRU != nil {
		previous.protectedUntil = time.Time{}
	}

	data, err := e.data, e.err
	if e.waiters != nil {
		err = &PendingError{e}
	}

	c.startQueuedLoads()
	if e.err == nil {
		c.readAhead(o, i)
	}
	return data, err
}

func (c *Cache) newEntry(o *partition.RemoteObject, i int) *entry {
	e := &entry{
		cache: c, key: key{o.Name, i}, object: o, bytes: o.Sections[i].Bytes,
		done: make(chan struct{}), waiters: map[any]func(){},
	}
	c.entries[e.key] = e
	return e
}

// readAhead uses only spare capacity: it leaves half of the memory to the sections that reads wait
// for or are using.
func (c *Cache) readAhead(o *partition.RemoteObject, current int) {
	for i := current + 1; i <= current+readAheadSections && i < len(o.Sections); i++ {
		if c.entries[key{o.Name, i}] != nil {
			continue
		}

		bytes := o.Sections[i].Bytes
		if len(c.queued) > 0 || c.loads >= concurrentLoadsMax/2 || c.busyBytes()+bytes > c.bytesMax/2 ||
			!c.makeRoom(bytes) {
			return
		}
		c.startLoad(c.newEntry(o, i))
	}
}

// busyBytes returns the memory that cannot be freed now.
func (c *Cache) busyBytes() int64 {
	now, busy := time.Now(), c.bytes
	for at := c.lru.Front(); at != nil && busy > c.bytesMax/4; at = at.Next() {
		if e := at.Value.(*entry); !now.Before(e.protectedUntil) {
			busy -= e.bytes
		}
	}
	return busy
}

func (c *Cache) startQueuedLoads() {
	for len(c.queued) > 0 && c.loads < concurrentLoadsMax && c.makeRoom(c.queued[0].bytes) {
		c.startLoad(c.queued[0])
		c.queued[0] = nil
		c.queued = c.queued[1:]
	}

	if len(c.queued) > 0 && !c.isRetryScheduled {
		c.isRetryScheduled = true
		c.runLater(readProtection, func() {
			c.isRetryScheduled = false
			c.startQueuedLoads()
		})
	}
}

// makeRoom evicts sections until bytes more fit, and reports whether they do.
func (c *Cache) makeRoom(bytes int64) bool {
	now := time.Now()
	for at := c.lru.Front(); at != nil && c.bytes+bytes > c.bytesMax; {
		e := at.Value.(*entry)
		at = at.Next()
		if !now.Before(e.protectedUntil) {
			c.lru.Remove(e.inLRU)
			c.bytes -= e.bytes
			delete(c.entries, e.key)
			e.data, e.inLRU = nil, nil // a PendingError may still refer to e
		}
	}
	return c.bytes+bytes <= c.bytesMax || c.bytes == 0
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
	close(e.done)

	if err != nil {
		c.bytes -= e.bytes
		c.runLater(failureLifetime, func() { delete(c.entries, e.key) })
	} else {
		e.protectedUntil = time.Now().Add(unreadProtection)
		e.inLRU = c.lru.PushBack(e)
	}

	c.startQueuedLoads()
	return waiters
}

func (c *Cache) runLater(delay time.Duration, f func()) {
	time.AfterFunc(delay, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		f()
	})
}
