package main

import (
	"bytes"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"
)

const (
	stderrQueueBytesMax = 1 << 20 // limit on the bytes queued for stderr
	// stderrEntryOverheadBytes is the bookkeeping cost of one queued write. It counts toward
	// stderrQueueBytesMax in addition to the text.
	stderrEntryOverheadBytes = 64
	stderrCloseTimeout       = 2 * time.Second
)

// stderrQueue buffers log output, so that a stderr pipe that is not being read cannot block the
// node. Write never blocks and never fails. When the queue is full, it drops lines and later writes
// a notice with their count.
type stderrQueue struct {
	dest         io.Writer
	writerDone   chan struct{}
	droppedLines atomic.Uint64

	mu                       sync.Mutex
	nonEmpty                 *sync.Cond
	queue                    []stderrEntry
	queuedBytes              int
	closed                   bool
	formatDroppedLinesNotice func(lost uint64) []byte
}

// stderrEntry is either the text of one Write or a count of dropped lines.
type stderrEntry struct {
	text         []byte
	droppedLines uint64
}

func newStderrQueue(dest io.Writer) *stderrQueue {
	q := &stderrQueue{dest: dest, writerDone: make(chan struct{}), formatDroppedLinesNotice: formatPlainTextDropNotice}
	q.nonEmpty = sync.NewCond(&q.mu)
	go q.writeLoop()
	return q
}

const droppedLinesMessage = "log lines were dropped because stderr was not read"

func formatPlainTextDropNotice(droppedLines uint64) []byte {
	return fmt.Appendf(nil, "multiraftd: %d %s\n", droppedLines, droppedLinesMessage)
}

// setDroppedLinesLogFormat sets the log format, text or json, of the notice about dropped lines.
// The notice is written at any log level.
func (q *stderrQueue) setDroppedLinesLogFormat(format string) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.formatDroppedLinesNotice = func(lost uint64) []byte {
		var b bytes.Buffer
		slog.New(newLogHandler(&b, format, nil)).Warn(droppedLinesMessage, "lines", lost)
		return b.Bytes()
	}
}

// droppedLinesCounter returns a function that reports the number of dropped log lines. It returns
// nil if stderr is not a stderrQueue.
func droppedLinesCounter(stderr io.Writer) func() uint64 {
	if q, ok := stderr.(*stderrQueue); ok {
		return q.droppedLines.Load
	}
	return nil
}

// Write implements io.Writer.
func (q *stderrQueue) Write(p []byte) (int, error) {
	q.mu.Lock()
	defer q.mu.Unlock()

	cost := len(p) + stderrEntryOverheadBytes
	switch n := len(q.queue); {
	case !q.closed && (q.queuedBytes == 0 || q.queuedBytes+cost <= stderrQueueBytesMax):
		q.queue = append(q.queue, stderrEntry{text: bytes.Clone(p)})
		q.queuedBytes += cost
		q.nonEmpty.Signal()
	case n > 0 && q.queue[n-1].droppedLines > 0:
		q.queue[n-1].droppedLines += countLines(p)
		q.droppedLines.Add(countLines(p))
	default:
		q.queue = append(q.queue, stderrEntry{droppedLines: countLines(p)})
		q.droppedLines.Add(countLines(p))
	}

	return len(p), nil
}

func countLines(p []byte) uint64 { return uint64(max(1, bytes.Count(p, []byte("\n")))) }

// writeLoop writes queued entries to stderr until the queue is closed and empty. A line that cannot
// be written, because the pipe's reader has exited, counts as dropped. Later lines are still tried,
// because a named pipe can get a new reader.
func (q *stderrQueue) writeLoop() {
	defer close(q.writerDone)
	for unreported := uint64(0); ; {
		s, notice, ok := q.dequeue()
		if !ok {
			return
		}

		unreported += s.droppedLines
		if unreported > 0 {
			if _, err := q.dest.Write(notice(unreported)); err == nil {
				unreported = 0
			}
		}

		if s.text == nil {
			continue
		}
		if _, err := q.dest.Write(s.text); err != nil {
			unreported += countLines(s.text)
			q.droppedLines.Add(countLines(s.text))
		}
		q.releaseQueueCapacity(s)
	}
}

// dequeue waits for an entry and removes it from the queue. The entry counts against
// stderrQueueBytesMax until releaseQueueCapacity is called.
func (q *stderrQueue) dequeue() (entry stderrEntry, formatNotice func(uint64) []byte, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()

	for len(q.queue) == 0 && !q.closed {
		q.nonEmpty.Wait()
	}

	if len(q.queue) == 0 {
		return stderrEntry{}, nil, false
	}

	entry = q.queue[0]
	q.queue[0] = stderrEntry{}
	q.queue = q.queue[1:]
	return entry, q.formatDroppedLinesNotice, true
}

func (q *stderrQueue) releaseQueueCapacity(s stderrEntry) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.queuedBytes -= len(s.text) + stderrEntryOverheadBytes
}

// close stops accepting output and waits up to timeout for the queue to drain. The wait is bounded
// because stderr may have no reader.
func (q *stderrQueue) close(timeout time.Duration) {
	q.mu.Lock()
	q.closed = true
	q.nonEmpty.Signal()
	q.mu.Unlock()
	select {
	case <-q.writerDone:
	case <-time.After(timeout):
	}
}
