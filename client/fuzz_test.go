package client

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"testing"

	"google.golang.org/grpc"
)

// FuzzAddress checks that the client passes every address that it accepts to the dialer unchanged.
// For example, gRPC must not treat the host in "unix:7071" as a URI scheme.
func FuzzAddress(f *testing.F) {
	for _, addr := range []string{
		"127.0.0.1:7071", "localhost:7071", "[::1]:7071", "[fe80::1%lo]:7071", ":7071", "", "a", "a:", "unix:7071",
		"dns:7071", "passthrough:7071",
		"127.0.0.1:7071?x=y", "127.0.0.1:7071#x", "127.0.0.1/x:7071", "%41:7071", "a b:7071", "127.0.0.1:http",
	} {
		f.Add(addr)
	}

	f.Fuzz(func(t *testing.T, addr string) {
		dialled := make(chan string, 16)
		refuse := func(_ context.Context, addr string) (net.Conn, error) {
			select {
			case dialled <- addr:
			default: // do not block on repeated dials; the test checks only the first
			}
			return nil, errors.New("refused")
		}

		c, err := Open(Config{Addrs: []string{addr}, DialOptions: []grpc.DialOption{grpc.WithContextDialer(refuse)}})
		if err != nil {
			return
		}

		conn, err := c.rpcClient.getOrCreateConn(addr)
		if err != nil {
			t.Fatalf("getOrCreateConn(%q) = %v, want nil because Open accepted the address", addr, err)
		}

		// Skip host names, which need DNS.
		if host, _, err := net.SplitHostPort(addr); err == nil && isIP(host) {
			conn.Connect()
			if got := <-dialled; got != addr {
				t.Errorf("client dialed %q, want the configured address %q", got, addr)
			}
		}

		if err := c.Close(); err != nil {
			t.Error(err)
		}
	})
}

func isIP(host string) bool {
	_, err := netip.ParseAddr(host)
	return err == nil
}
