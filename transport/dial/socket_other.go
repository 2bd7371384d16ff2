//go:build !linux

package dial

import (
	"net"
	"time"
)

// SetUserTimeout does nothing, because only Linux has TCP_USER_TIMEOUT.
func SetUserTimeout(net.Conn, time.Duration) error { return nil }

// CountSegments returns zeros, because only Linux has TCP_INFO.
func CountSegments(net.Conn) (sent, retransmitted uint32, err error) { return 0, 0, nil }

// LimitUnsentBytes does nothing on this system.
func LimitUnsentBytes(net.Conn, int) error { return nil }
