package portable

import (
	"errors"
	"fmt"
	"syscall"
)

// ReservePort reserves a port on 127.0.0.1 until release is called or the process exits. Port 0 selects
// a free port. ReservePort fails if the port is in use or already reserved, by any process.
func ReservePort(port int) (reserved int, release func() error, err error) {
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return 0, nil, fmt.Errorf("reserving port %d: %w", port, err)
	}

	reserved, err = bind(fd, port)
	if err != nil {
		return 0, nil, errors.Join(fmt.Errorf("reserving port %d: %w", port, err), syscall.Close(fd))
	}
	return reserved, func() error { return syscall.Close(fd) }, nil
}

// bind binds the socket to a loopback port and returns that port. It sets SO_REUSEADDR only after
// binding, so that a second reservation of the same port fails.
func bind(fd, port int) (int, error) {
	if err := syscall.Bind(fd, &syscall.SockaddrInet4{Port: port, Addr: [4]byte{127, 0, 0, 1}}); err != nil {
		return 0, err
	}
	if err := syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1); err != nil {
		return 0, err
	}

	addr, err := syscall.Getsockname(fd)
	if err != nil {
		return 0, err
	}
	return addr.(*syscall.SockaddrInet4).Port, nil
}
