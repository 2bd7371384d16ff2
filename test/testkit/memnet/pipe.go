package memnet

import (
	"bytes"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
)

// bufferBytesMax limits the unread bytes in a pipe, like the socket buffers of a TCP connection.
const bufferBytesMax = 256 << 10

// pipe is one direction of a connection. It waits on a sync.Cond, which synctest counts as blocked.
type pipe struct {
	// writeSlot keeps concurrent writes from interleaving. It is a channel, because a goroutine
	// that waits for a mutex stops the fake clock.
	writeSlot chan struct{}

	mu            sync.Mutex
	changed       sync.Cond
	unread        bytes.Buffer
	readerClosed  bool
	writerClosed  bool
	reset         bool // a write has arrived after the reader closed
	readDeadline  time.Time
	writeDeadline time.Time
}

func newPipe() *pipe {
	p := &pipe{writeSlot: make(chan struct{}, 1)}
	p.changed.L = &p.mu
	return p
}

func (p *pipe) read(b []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()

	for {
		switch {
		case p.readerClosed:
			return 0, net.ErrClosed
		case hasPassed(p.readDeadline):
			return 0, os.ErrDeadlineExceeded
		case p.unread.Len() > 0 || len(b) == 0:
			p.changed.Broadcast()
			return p.unread.Read(b)
		case p.writerClosed:
			return 0, io.EOF
		}

		p.wait(p.readDeadline)
	}
}

func (p *pipe) write(b []byte) (written int, err error) {
	p.writeSlot <- struct{}{}
	defer func() { <-p.writeSlot }()

	p.mu.Lock()
	defer p.mu.Unlock()

	for written < len(b) {
		n := min(len(b)-written, bufferBytesMax-p.unread.Len())

		switch {
		case p.writerClosed:
			return written, net.ErrClosed
		case hasPassed(p.writeDeadline):
			return written, os.ErrDeadlineExceeded
		case p.reset:
			return written, os.NewSyscallError("write", syscall.ECONNRESET)
		case p.readerClosed:
			// As in TCP, the first write to a closed peer succeeds, and causes the reset.
			p.reset = true
			written += n
		case n > 0:
			p.unread.Write(b[written : written+n])
			written += n
			p.changed.Broadcast()
		default:
			p.wait(p.writeDeadline)
		}
	}

	return written, nil
}

// update changes the pipe's state and wakes its reader and writer.
func (p *pipe) update(change func(*pipe)) {
	p.mu.Lock()
	defer p.mu.Unlock()

	change(p)
	p.changed.Broadcast()
}

// wait blocks until the pipe changes or the deadline passes. The caller must hold p.mu.
func (p *pipe) wait(deadline time.Time) {
	if !deadline.IsZero() {
		timer := time.AfterFunc(time.Until(deadline), func() { p.update(func(*pipe) {}) })
		defer timer.Stop()
	}

	p.changed.Wait()
}

func hasPassed(deadline time.Time) bool {
	return !deadline.IsZero() && !time.Now().Before(deadline)
}
