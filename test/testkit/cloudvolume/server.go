package cloudvolume

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// The parent passes the child its size and model in childEnvVar, and these open files.
const (
	childEnvVar = "CLOUD_VOLUME_CHILD"
	fuseFD      = 3
	imageFD     = 4
)

// These constants are part of the FUSE protocol, version 7.31. See fuse(4).
const (
	opForget      = 2
	opGetattr     = 3
	opSetattr     = 4
	opOpen        = 14
	opRead        = 15
	opWrite       = 16
	opStatfs      = 17
	opInit        = 26
	opInterrupt   = 36
	opBatchForget = 42

	initFlags = 1<<0 | 1<<5 | 1<<15 | 1<<22 // ASYNC_READ, BIG_WRITES, ASYNC_DIO and MAX_PAGES

	requestHeaderBytes  = 40
	writeArgumentBytes  = 40
	responseHeaderBytes = 16
)

const (
	operationBytesMax   = 256 << 10 // a larger transfer counts as several operations
	queuedOperationsMax = 64
)

var byteOrder = binary.NativeEndian

// ServeIfChild serves a volume and exits if [Mount] has started this process. Otherwise it returns.
func ServeIfChild() {
	settings := os.Getenv(childEnvVar)
	if settings == "" {
		return
	}

	go unmountWhenParentExits(os.Args[1])

	s := server{image: os.NewFile(imageFD, "image"), buffer: make([]byte, 2*operationBytesMax)}
	_, err := fmt.Sscan(settings, &s.sizeBytes, &s.Latency, &s.IOPS, &s.BytesPerSecond)
	for err == nil || errors.Is(err, unix.EINTR) || errors.Is(err, unix.EAGAIN) {
		err = s.step()
	}

	if errors.Is(err, unix.ENODEV) || errors.Is(err, unix.ECONNABORTED) { // The volume was unmounted.
		os.Exit(0)
	}
	fmt.Fprintln(os.Stderr, "serving a cloud volume:", err)
	os.Exit(1)
}

func unmountWhenParentExits(dir string) {
	_, readErr := io.Copy(io.Discard, os.Stdin)
	if err := errors.Join(readErr, unix.Unmount(dir, unix.MNT_DETACH)); err != nil {
		fmt.Fprintf(os.Stderr, "unmounting the abandoned volume %s: %v\n", dir, err)
	}
}

// server is a FUSE file system whose root is one file. A single goroutine serves all operations,
// because a thread per delayed operation would take CPU time from the processes under test.
type server struct {
	throttle
	image     *os.File
	sizeBytes uint64
	buffer    []byte
	delayed   []operation // in order of completion
}

type operation struct {
	id          uint64
	isRead      bool
	offset      int64
	bytes       uint32
	completesAt time.Time
}

// step completes an operation that is due, or waits for a request until one is due.
func (s *server) step() error {
	var timeout *unix.Timespec
	if len(s.delayed) > 0 {
		next := s.delayed[0]
		wait := time.Until(next.completesAt)
		if wait <= 0 {
			s.delayed = s.delayed[1:]
			return s.complete(next)
		}
		timeout = new(unix.NsecToTimespec(int64(wait)))
	}

	ready, err := unix.Ppoll([]unix.PollFd{{Fd: fuseFD, Events: unix.POLLIN}}, timeout, nil)
	if err != nil || ready == 0 {
		return err
	}

	n, err := unix.Read(fuseFD, s.buffer)
	if err != nil {
		return err
	}
	return s.handle(byteOrder.Uint32(s.buffer[4:]), byteOrder.Uint64(s.buffer[8:]), s.buffer[requestHeaderBytes:n])
}

func (s *server) handle(opcode uint32, id uint64, argument []byte) error {
	switch opcode {
	case opRead, opWrite:
		op := operation{
			id:     id,
			isRead: opcode == opRead,
			offset: int64(byteOrder.Uint64(argument[8:])),
			bytes:  byteOrder.Uint32(argument[16:]),
		}
		op.completesAt = s.schedule(time.Now(), int(op.bytes))
		s.delayed = append(s.delayed, op)
		if op.isRead {
			return nil
		}

		_, err := s.image.WriteAt(argument[writeArgumentBytes:], op.offset)
		return err

	case opInit:
		return respond(id, 0, encodeInitResponse())
	case opGetattr, opSetattr:
		return respond(id, 0, encodeAttributes(s.sizeBytes))
	case opOpen:
		return respond(id, 0, make([]byte, 16))
	case opStatfs:
		return respond(id, 0, make([]byte, 80))
	case opForget, opBatchForget, opInterrupt: // These requests have no response.
		return nil
	default: // The kernel treats an unsupported FSYNC or FLUSH as a success, and sends no more.
		return respond(id, unix.ENOSYS, nil)
	}
}

func (s *server) complete(op operation) error {
	if !op.isRead {
		var written [8]byte
		byteOrder.PutUint32(written[:], op.bytes)
		return respond(op.id, 0, written[:])
	}

	data := s.buffer[:op.bytes]
	if _, err := s.image.ReadAt(data, op.offset); err != nil {
		return err
	}
	return respond(op.id, 0, data)
}

func respond(id uint64, errno unix.Errno, body []byte) error {
	var header [responseHeaderBytes]byte
	byteOrder.PutUint32(header[:], uint32(len(header)+len(body)))
	byteOrder.PutUint32(header[4:], -uint32(errno))
	byteOrder.PutUint64(header[8:], id)

	_, err := unix.Writev(fuseFD, [][]byte{header[:], body})
	if errors.Is(err, unix.ENOENT) { // An unmount has canceled the request.
		return nil
	}
	return err
}

// encodeInitResponse returns a struct fuse_init_out.
func encodeInitResponse() []byte {
	b := make([]byte, 64)
	byteOrder.PutUint32(b, 7)      // major
	byteOrder.PutUint32(b[4:], 31) // minor
	byteOrder.PutUint32(b[12:], initFlags)
	byteOrder.PutUint16(b[16:], queuedOperationsMax)                        // max_background
	byteOrder.PutUint16(b[18:], queuedOperationsMax)                        // congestion_threshold
	byteOrder.PutUint32(b[20:], operationBytesMax)                          // max_write
	byteOrder.PutUint16(b[28:], uint16(operationBytesMax/os.Getpagesize())) // max_pages
	return b
}

// encodeAttributes returns a struct fuse_attr_out.
func encodeAttributes(sizeBytes uint64) []byte {
	b := make([]byte, 104)
	byteOrder.PutUint64(b, 3600)   // attr_valid, in seconds
	byteOrder.PutUint64(b[16:], 1) // ino
	byteOrder.PutUint64(b[24:], sizeBytes)
	byteOrder.PutUint32(b[76:], unix.S_IFREG|0o600)
	byteOrder.PutUint32(b[80:], 1) // nlink
	return b
}
