package clienttest

import (
	"net/netip"
	"syscall"
)

// reservePort keeps other programs from taking a node's port while the node is stopped. It binds a
// socket to addr without listening. The node can still listen on addr, and connections are refused
// until it does. Port 0 selects a free port. Call release to end the reservation.
func reservePort(addr string) (boundAddr string, release func(), err error) {
	at, err := netip.ParseAddrPort(addr)
	if err != nil {
		return "", nil, err
	}

	family := syscall.AF_INET6
	to := syscall.Sockaddr(&syscall.SockaddrInet6{Port: int(at.Port()), Addr: at.Addr().As16()})
	if ip := at.Addr().Unmap(); ip.Is4() {
		family = syscall.AF_INET
		to = &syscall.SockaddrInet4{Port: int(at.Port()), Addr: ip.As4()}
	}

	fd, err := syscall.Socket(family, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return "", nil, err
	}
	if err = syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1); err == nil {
		err = syscall.Bind(fd, to)
	}
	if err == nil {
		to, err = syscall.Getsockname(fd)
	}
	if err != nil {
		_ = syscall.Close(fd) // the setup error matters more than a close error
		return "", nil, err
	}

	var port int
	switch to := to.(type) {
	case *syscall.SockaddrInet4:
		port = to.Port
	case *syscall.SockaddrInet6:
		port = to.Port
	}

	// Close errors do not matter, because nothing was written to the socket.
	return netip.AddrPortFrom(at.Addr(), uint16(port)).String(), func() { _ = syscall.Close(fd) }, nil
}
