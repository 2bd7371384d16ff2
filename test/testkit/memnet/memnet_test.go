package memnet

import (
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/nettest"
)

func TestConnFollowsNetConnContract(t *testing.T) {
	nettest.TestConn(t, func() (net.Conn, net.Conn, func(), error) {
		client, server := newConnPair(netip.AddrPort{}, netip.AddrPort{})
		stop := func() {
			client.closePipes()
			server.closePipes()
		}
		return client, server, stop, nil
	})
}

func wantError(t *testing.T, op string, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Fatalf("%s = %v, want %v", op, got, want)
	}
}

func TestListenerLifeCycle(t *testing.T) {
	network := New()
	addr := network.ReserveAddr()
	source := netip.MustParseAddr("127.0.0.2")

	l, err := network.Listen(addr)
	wantError(t, "Listen(free address)", err, nil)
	_, err = network.Listen(addr)
	wantError(t, "Listen(used address)", err, syscall.EADDRINUSE)

	_, err = network.DialFrom(t.Context(), source, addr)
	wantError(t, "DialFrom(open listener)", err, nil)
	accepted, err := l.Accept()
	wantError(t, "Accept()", err, nil)
	if got := accepted.RemoteAddr().(*net.TCPAddr).AddrPort().Addr(); got != source {
		t.Errorf("RemoteAddr() = %v, want %v", got, source)
	}

	unaccepted, err := network.DialFrom(t.Context(), source, addr)
	wantError(t, "DialFrom(open listener)", err, nil)
	wantError(t, "Close()", l.Close(), nil)

	_, err = unaccepted.Read(make([]byte, 1))
	wantError(t, "Read() on a connection that was never accepted", err, io.EOF)
	_, err = l.Accept()
	wantError(t, "Accept() after Close", err, net.ErrClosed)
	_, err = network.DialFrom(t.Context(), source, addr)
	wantError(t, "DialFrom(closed listener)", err, syscall.ECONNREFUSED)
	_, err = network.Listen(addr)
	wantError(t, "Listen(released address)", err, nil)
}

// The test would take an hour if a blocked write stopped the fake clock.
func TestWriteBlocksWhileBufferIsFull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, _ := newConnPair(netip.AddrPort{}, netip.AddrPort{})
		wantError(t, "SetDeadline()", client.SetDeadline(time.Now().Add(time.Hour)), nil)

		n, err := client.Write(make([]byte, bufferBytesMax+1))
		if n != bufferBytesMax || !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("Write(more than the buffer) = %d, %v, want %d and a timeout", n, err, bufferBytesMax)
		}
	})
}

func TestPipeBuffersBothDirections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, server := Pipe()
		for _, end := range []net.Conn{client, server} {
			_, err := end.Write([]byte("a"))
			wantError(t, "Write() before the other end reads", err, nil)
		}
	})
}

func TestWriteToClosedPeerCausesReset(t *testing.T) {
	client, server := newConnPair(netip.AddrPort{}, netip.AddrPort{})
	wantError(t, "Close()", server.Close(), nil)

	_, err := client.Write([]byte("a"))
	wantError(t, "first Write()", err, nil)
	_, err = client.Write([]byte("b"))
	wantError(t, "second Write()", err, syscall.ECONNRESET)
}
