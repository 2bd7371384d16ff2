//go:build !linux

package portable

import (
	"fmt"
	"net"
)

// ReservePort checks that a port on 127.0.0.1 is free. Port 0 selects a free port.
func ReservePort(port int) (reserved int, release func() error, err error) {
	l, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", port))
	if err != nil {
		return 0, nil, fmt.Errorf("reserving port %d: %w", port, err)
	}
	return l.Addr().(*net.TCPAddr).Port, func() error { return nil }, l.Close()
}
