//go:build !linux

package clienttest

// reservePort does nothing on this platform. On Linux it reserves a port by binding a socket to it,
// but other systems would not let the node listen on such a port.
func reservePort(addr string) (boundAddr string, release func(), err error) {
	return addr, func() {}, nil
}
