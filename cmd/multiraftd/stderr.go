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
	stderrBytesMax     = 1 << 20 // of lines that wait for who reads stderr
	stderrLineBytes    = 64      // what a line costs on top of its text
	stderrCloseTimeout = 2 * time.Second
)

// stderrQueue stands between everybody who has something to say and stderr, which may be a pipe that nobody reads. Its
// Write never waits and never fails. What finds no room is lost and counted, and a line in its place says how much it was.
type stderrQueue struct {
	to    io.Writer
	ended chan struct{}
	lost  atomic.Uint64

	mu     sync.Mutex
	more   *sync.Cond
	queue  []said
	bytes  int
	closed bool
	notice func(lost uint64) []byte
}

// said is one Write, or a gap: so many lines that had no room.
type said struct {
	text []byte
	gap  uint64
}

func newStderrQueue(to io.Writer) *stderrQueue {
	q := &stderrQueue{to: to, ended: make(chan struct{}), notice: plainNotice}
	q.more = sync.NewCond(&q.mu)
	go q.run()
	return q
}

const lostLines = "log lines were dropped because stderr was not read"

func plainNotice(lost uint64) []byte { return fmt.Appendf(nil, "multiraftd: %d %s\n", lost, lostLines) }

// noticeAs makes what is said of lost lines look like the rest of the log, whatever its level.
func (q *stderrQueue) noticeAs(format string) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.notice = func(lost uint64) []byte {
		var b bytes.Buffer
		slog.New(newHandler(&b, format, nil)).Warn(lostLines, "lines", lost)
		return b.Bytes()
	}
}

// linesLost says how many lines were lost so far; nil for what loses none.
func linesLost(stderr io.Writer) func() uint64 {
	if q, ok := stderr.(*stderrQueue); ok {
		return q.lost.Load
	}
	return nil
}

// Write is part of io.Writer.
func (q *stderrQueue) Write(p []byte) (int, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	cost := len(p) + stderrLineBytes
	switch n := len(q.queue); {
	case !q.closed && (q.bytes == 0 || q.bytes+cost <= stderrBytesMax):
		q.queue = append(q.queue, said{text: bytes.Clone(p)})
		q.bytes += cost
		q.more.Signal()
	case n > 0 && q.queue[n-1].gap > 0:
		q.queue[n-1].gap += linesIn(p)
		q.lost.Add(linesIn(p))
	default:
		q.queue = append(q.queue, said{gap: linesIn(p)})
		q.lost.Add(linesIn(p))
	}
	return len(p), nil
}

func linesIn(p []byte) uint64 { return uint64(max(1, bytes.Count(p, []byte("\n")))) }

// run writes what comes until the queue is closed and empty. A line that can't be written, since who read has gone, is
// lost too; the next one is tried all the same, for a named pipe may get another reader.
func (q *stderrQueue) run() {
	defer close(q.ended)
	for unsaid := uint64(0); ; {
		s, notice, ok := q.next()
		if !ok {
			return
		}
		if unsaid += s.gap; unsaid > 0 {
			if _, err := q.to.Write(notice(unsaid)); err == nil {
				unsaid = 0
			}
		}
		if s.text == nil {
			continue
		}
		if _, err := q.to.Write(s.text); err != nil {
			unsaid += linesIn(s.text)
			q.lost.Add(linesIn(s.text))
		}
		q.written(s)
	}
}

// next waits for something to write. It counts until it is written.
func (q *stderrQueue) next() (s said, notice func(uint64) []byte, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for len(q.queue) == 0 && !q.closed {
		q.more.Wait()
	}
	if len(q.queue) == 0 {
		return said{}, nil, false
	}
	s = q.queue[0]
	q.queue[0] = said{}
	q.queue = q.queue[1:]
	return s, q.notice, true
}

func (q *stderrQueue) written(s said) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.bytes -= len(s.text) + stderrLineBytes
}

// close takes no more and waits until what was said is written, at most for a while: nobody may be reading.
func (q *stderrQueue) close(patience time.Duration) {
	q.mu.Lock()
	q.closed = true
	q.more.Signal()
	q.mu.Unlock()
	select {
	case <-q.ended:
	case <-time.After(patience):
	}
}
