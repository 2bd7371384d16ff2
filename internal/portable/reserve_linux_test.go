package portable_test

import (
	"errors"
	"net"
	"syscall"
	"testing"

	"github.com/multiraftd/multiraftd/internal/portable"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestReserveIsExclusive(t *testing.T) {
	port, release, err := portable.ReservePort(0)
	testkit.Must(t, err)
	if _, _, err := portable.ReservePort(port); !errors.Is(err, syscall.EADDRINUSE) {
		t.Errorf("second reservation: got %v, want EADDRINUSE", err)
	}
	testkit.Must(t, release())
}

// TestReservedPortSurvivesRestart checks that a server can start, stop and start again on a
// reserved port. Connections must be refused while the server is down.
func TestReservedPortSurvivesRestart(t *testing.T) {
	addr := testkit.ReserveAddr(t)
	for range 2 {
		if _, err := net.Dial("tcp", addr); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Fatalf("dial without a server: got %v, want ECONNREFUSED", err)
		}
		l, err := net.Listen("tcp", addr)
		testkit.Must(t, err)
		conn, err := net.Dial("tcp", addr)
		testkit.Must(t, err)
		testkit.Must(t, errors.Join(conn.Close(), l.Close()))
	}
}

// TestReservedPortIsNotAssigned checks that the kernel never assigns a reserved port to a listener
// that asks for port 0. Without reservations, dozens of the test's 2,500 listeners would get one of
// its 200 ports.
func TestReservedPortIsNotAssigned(t *testing.T) {
	reserved := map[string]bool{}
	for range 200 {
		reserved[testkit.ReserveAddr(t)] = true
	}

	for range 2500 {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		testkit.Must(t, err)
		testkit.Must(t, l.Close())
		if addr := l.Addr().String(); reserved[addr] {
			t.Fatalf("a listener was given the reserved address %s", addr)
		}
	}
}
