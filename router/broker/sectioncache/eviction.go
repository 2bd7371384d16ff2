package sectioncache

import (
	"maps"
	"slices"
	"time"
)

// These are the times for which a section must be unused before it can be evicted.
const (
	// finishedProtection lets a search that needs two sections get the second. It does not apply to a
	// section that was read ahead, because it would limit sequential readers to ten cache sizes per second.
	finishedProtection = 100 * time.Millisecond
	// unfinishedProtection applies if a reader keeps waiting for memory. Otherwise many readers would evict
	// each other's sections before using them.
	unfinishedProtection = 2 * time.Second
	// abandonedAfter exceeds the time that a slow consumer takes for one response.
	abandonedAfter = time.Minute
)

// A consumer that has received other records does not return until it has processed them. Its queued
// sections must not evict those that it will read next. The cache therefore notifies the waiters of an entry
// that was not requested for askAgainAfter, and drops the entry if they do not request it again.
const (
	queueCheckInterval = 100 * time.Millisecond
	askAgainAfter      = 500 * time.Millisecond
	dropQueuedAfter    = time.Second
	// insistentAfter is how long an entry must have been requested to evict unfinished sections.
	insistentAfter = time.Second
)

func (c *Cache) startQueuedLoads() {
	for len(c.queued) > 0 && c.loads < concurrentLoadsMax {
		e, protection := c.queued[0], abandonedAfter
		if e.usedAt.Sub(e.queuedAt) >= insistentAfter {
			protection = unfinishedProtection
		}
		if !c.makeRoom(e.bytes, protection) {
			break
		}

		c.startLoad(e)
		c.queued[0] = nil
		c.queued = c.queued[1:]
	}

	if len(c.queued) > 0 && !c.isQueueCheckDue {
		c.isQueueCheckDue = true
		time.AfterFunc(queueCheckInterval, func() {
			for _, notify := range c.checkQueue() {
				notify()
			}
		})
	}
}

// checkQueue returns the waiters that must request their section again.
func (c *Cache) checkQueue() (waiters []func()) {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.isQueueCheckDue = false
	c.queued = slices.DeleteFunc(c.queued, func(e *entry) bool {
		unwantedFor := time.Since(e.usedAt)
		if unwantedFor >= askAgainAfter {
			waiters = slices.AppendSeq(waiters, maps.Values(e.waiters))
			clear(e.waiters)
		}
		if unwantedFor >= dropQueuedAfter {
			e.waiters = nil
			delete(c.entries, e.key)
		}
		return e.waiters == nil
	})

	c.startQueuedLoads()
	return waiters
}

// makeRoom evicts sections until bytes more fit, and reports whether they do. It evicts an unfinished
// section only if that has been unused for the given time.
func (c *Cache) makeRoom(bytes int64, protection time.Duration) bool {
	c.evictFinished(c.bytesMax - bytes)
	if c.bytes-c.finishedBytes+bytes > c.bytesMax { // otherwise the finished ones will soon be enough
		c.evictUnfinished(protection, c.bytesMax-bytes+c.finishedBytes)
	}
	return c.bytes+bytes <= c.bytesMax || c.bytes == 0
}

// evictUnfinished evicts the unfinished sections that were unused for the given time, until the cache holds
// at most bytesMax.
func (c *Cache) evictUnfinished(unusedFor time.Duration, bytesMax int64) {
	for c.bytes > bytesMax && c.unfinished.Len() > 0 {
		e := c.unfinished.Front().Value.(*entry)
		if time.Since(e.usedAt) < unusedFor {
			return
		}

		c.evict(e)
	}
}

// evictFinished evicts the finished sections that need no protection, until the cache holds at most bytesMax.
func (c *Cache) evictFinished(bytesMax int64) {
	for element := c.finished.Front(); element != nil && c.bytes > bytesMax; {
		e := element.Value.(*entry)
		if element = element.Next(); e.readAheadDepth > 0 || time.Since(e.usedAt) >= finishedProtection {
			c.evict(e)
		}
	}
}

func (c *Cache) evict(e *entry) {
	c.moveTo(nil, e)
	c.bytes -= e.bytes
	delete(c.entries, e.key)
	e.data = nil // a PendingError may still refer to e
}
