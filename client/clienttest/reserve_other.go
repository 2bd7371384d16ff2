//go:build !linux

package clienttest

// reserve does nothing here: only Linux lets a listener share a port with a bound socket.
func reserve(addr string) (bound string, free func(), err error) { return addr, func() {}, nil }
