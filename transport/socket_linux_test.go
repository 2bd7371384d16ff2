package transport

import (
	"context"
	"net"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/transport/dial"
)

type recordingListener struct {
	net.Listener
	accepted chan net.Conn
}

func (l recordingListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err == nil {
		l.accepted <- conn
	}
	return conn, err
}

func TestSocketOptions(t *testing.T) {
	accepted, dialed := make(chan net.Conn, 16), make(chan net.Conn, 16)
	server := newStartedNode(t, testIdentity(2, 1, "b"),
		Config{Listener: recordingListener{listen(t, "127.0.0.1:0"), accepted}})
	client := newStartedNode(t, testIdentity(1, 1, "a"), Config{
		Dial: func(ctx context.Context, addr string) (net.Conn, error) {
			conn, err := dial.TCP(ctx, addr)
			dialed <- conn
			return conn, err
		},
	})

	client.setOnlyPeer(2, server.Addr().String())
	testkit.Eventually(t, "the stream is open", func() bool { return client.Connected(2) })
	stream := <-dialed
	checkSocketOptions(t, "a dialed connection", stream)
	if stats, ok := dial.ReadSendStats(stream); !ok || stats.Segments == 0 || stats.AckedBytes == 0 {
		t.Errorf("ReadSendStats() after the handshake = %+v, %v, want some segments and bytes", stats, ok)
	}
	checkSocketOptions(t, "an accepted connection", <-accepted)

	forwarding, err := client.DialClientAddr(t.Context(), 2, server.Addr().String())
	testkit.Must(t, err)
	checkSocketOptions(t, "a connection for forwarded calls", <-dialed)
	testkit.Must(t, forwarding.Close())
}

func checkSocketOptions(t *testing.T, what string, conn net.Conn) {
	t.Helper()
	raw, err := conn.(*net.TCPConn).SyscallConn()
	testkit.Must(t, err)

	for name, option := range map[string]struct{ level, id, want int }{
		"TCP_USER_TIMEOUT": {unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, 3750},
		"TCP_NODELAY":      {unix.IPPROTO_TCP, unix.TCP_NODELAY, 1},
		"SO_KEEPALIVE":     {unix.SOL_SOCKET, unix.SO_KEEPALIVE, 1},
	} {
		testkit.Must(t, raw.Control(func(fd uintptr) {
			if got, err := unix.GetsockoptInt(int(fd), option.level, option.id); err != nil || got != option.want {
				t.Errorf("%s of %s = %d, %v, want %d", name, what, got, err, option.want)
			}
		}))
	}
}
