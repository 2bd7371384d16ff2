package client

import (
	"context"
	"net"
	"testing"

	"golang.org/x/sys/unix"
	"google.golang.org/grpc"

	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/transport/dial"
)

func TestSocketOptions(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	defer func() { testkit.Must(t, listener.Close()) }()

	dialed := make(chan net.Conn, 16)
	c, err := Open(Config{Addrs: []string{listener.Addr().String()}, DialOptions: []grpc.DialOption{
		grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) {
			conn, err := dial.TCP(ctx, addr)
			dialed <- conn
			return conn, err
		}),
	}})
	testkit.Must(t, err)
	defer func() { testkit.Must(t, c.Close()) }()

	conn, err := c.rpcClient.getOrCreateConn(listener.Addr().String())
	testkit.Must(t, err)
	conn.Connect()

	// The client sets the options before it sends its first byte.
	accepted, err := listener.Accept()
	testkit.Must(t, err)
	defer func() { testkit.Must(t, accepted.Close()) }()
	_, err = accepted.Read(make([]byte, 1))
	testkit.Must(t, err)

	raw, err := (<-dialed).(*net.TCPConn).SyscallConn()
	testkit.Must(t, err)
	for option, want := range map[int]int{
		unix.TCP_NOTSENT_LOWAT: unsentBytesMax, unix.TCP_USER_TIMEOUT: int(keepaliveTimeout.Milliseconds()),
	} {
		testkit.Must(t, raw.Control(func(fd uintptr) {
			if got, err := unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, option); err != nil || got != want {
				t.Errorf("TCP option %d = %d, %v, want %d", option, got, err, want)
			}
		}))
	}
}
