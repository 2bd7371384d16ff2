package node

import (
	"log/slog"
	"net"
	"sync/atomic"
	"syscall"
	"time"
)

// descriptorLimits holds, for each kind of listener, the lowest file descriptor that its connections
// may not have. The kernel always assigns the lowest free one, so the descriptors above stay available
// for the kinds that come later, and the rest for the store. Zero means no limit.
//
// Each listener also has a limit of its own, but together those can exceed the open file limit.
type descriptorLimits struct{ kafka, client, http, peer uint64 }

// storeDescriptorsMin covers the idle journal files, and the files of the index.
const storeDescriptorsMin = 320

func descriptorLimitsFor(openFilesMax uint64) (l descriptorLimits) {
	l.peer = openFilesMax - max(openFilesMax/8, min(storeDescriptorsMin, openFilesMax/3))
	l.http = l.peer - openFilesMax/32
	// The HTTP listener must be able to reach its own limit, where it closes idle connections.
	l.client = l.http - min(uint64(httpConnectionLimit(openFilesMax))+8, openFilesMax/7)
	l.kafka = l.client - openFilesMax/16
	return l
}

func currentDescriptorLimits() descriptorLimits {
	_, openFilesMax := memoryAndOpenFileLimits()
	return descriptorLimitsFor(openFilesMax)
}

const descriptorWarningInterval = time.Minute

// descriptorLimitListener closes the new connections whose file descriptor reaches a limit.
type descriptorLimitListener struct {
	net.Listener
	limit         uint64
	refused       *atomic.Uint64
	logger        *slog.Logger
	lastWarningAt time.Time
}

func (n *sharedNodeState) limitDescriptors(l net.Listener, limit uint64) net.Listener {
	if limit == 0 {
		return l
	}
	return &descriptorLimitListener{
		Listener: l, limit: limit, refused: &n.counters.router.Shed.Connections, logger: n.cfg.Logger,
	}
}

// Accept implements net.Listener. One goroutine at a time may call it.
func (l *descriptorLimitListener) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if err != nil || descriptorOf(c) < l.limit {
			return c, err
		}

		l.refused.Add(1)
		if time.Since(l.lastWarningAt) >= descriptorWarningInterval {
			l.lastWarningAt = time.Now()
			l.logger.Warn("refusing connections, because the node is close to its open file limit; "+
				"raise the limit (ulimit -n, LimitNOFILE=)", "addr", l.Addr().String(), "from", c.RemoteAddr().String())
		}
		_ = c.Close() // nothing was sent, so a close error does not matter
	}
}

// descriptorOf returns 0 for a connection that has no file descriptor.
func descriptorOf(c net.Conn) (descriptor uint64) {
	if socket, ok := c.(syscall.Conn); ok {
		if raw, err := socket.SyscallConn(); err == nil {
			_ = raw.Control(func(fd uintptr) { descriptor = uint64(fd) }) // fails only once c is closed
		}
	}
	return descriptor
}
