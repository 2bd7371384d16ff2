//go:build !linux

package dial

import (
	"net"
	"time"
)

// SetUserTimeout does nothing, because only Linux has TCP_USER_TIMEOUT.
func SetUserTimeout(net.Conn, time.Duration) error { return nil }

// LimitUnsentBytes does nothing on this system.
func LimitUnsentBytes(net.Conn, int) error { return nil }

// ReadSendStats returns false, because only Linux has TCP_INFO.
func ReadSendStats(net.Conn) (stats SendStats, ok bool) { return SendStats{}, false }
