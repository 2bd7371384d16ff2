package harness

import (
	"io"
	"net"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestDelayingProxyAddsRoundTrip(t *testing.T) {
	t.Parallel()
	const roundTrip = 40 * time.Millisecond
	echo, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	defer echo.Close()

	proxy, err := startDelayingProxy(echo.Addr().String(), roundTrip)
	testkit.Must(t, err)
	defer func() { testkit.Must(t, proxy.Close()) }()

	client, err := net.Dial("tcp", proxy.Addr())
	testkit.Must(t, err)
	defer client.Close()
	server, err := echo.Accept()
	testkit.Must(t, err)
	defer server.Close()

	began, got := time.Now(), make([]byte, 4)
	_, err = client.Write([]byte("ping"))
	testkit.Must(t, err)
	_, err = io.CopyN(server, server, 4)
	testkit.Must(t, err)
	_, err = io.ReadFull(client, got)
	if took := time.Since(began); err != nil || string(got) != "ping" || took < roundTrip {
		t.Errorf("got %q, %v after %v, want ping after at least %v", got, err, took, roundTrip)
	}
}
