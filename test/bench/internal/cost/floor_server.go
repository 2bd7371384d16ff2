package cost

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"log"
	"net"
)

// The floor's protocol starts with one of these bytes. Requests of a fixed size follow, each
// beginning with the CRC of its other bytes. The server responds with one byte per request.
const (
	roleClient = 'c'
	roleLeader = 'l'
)

const (
	readBufferRequests = 16
	acksPerReadMax     = 4096
)

var errFloorCRC = errors.New("the request has a wrong CRC")

// floorServer does the least work that a replicated, fsynced write needs. It has no Raft, no index
// and no reads. It leads the requests of its clients, and follows those of the other servers.
type floorServer struct {
	requestBytes int
	peers        []string // addresses of the other two servers
	log          *floorLog
}

// dialFloor opens a connection to a floor server that is closed when ctx is done.
func dialFloor(ctx context.Context, addr string, role byte) (net.Conn, error) {
	conn, err := dial(ctx, addr)
	if err != nil {
		return nil, err
	}

	_, err = conn.Write([]byte{role})
	return conn, err
}

// serve accepts connections until the listener fails. An error on a connection closes it, which
// fails the client's run.
func (s *floorServer) serve(ctx context.Context, listener net.Listener) error {
	for {
		conn, err := listener.Accept()
		if err != nil {
			return err
		}

		ctx, fail := context.WithCancelCause(ctx)
		go func() { fail(s.serveConn(ctx, conn, fail)) }()

		context.AfterFunc(ctx, func() {
			if err := context.Cause(ctx); !errors.Is(err, io.EOF) && !errors.Is(err, context.Canceled) {
				log.Printf("closing the connection from %s: %v", conn.RemoteAddr(), err)
			}
			_ = conn.Close() // The connection has already failed or ended.
		})
	}
}

func (s *floorServer) serveConn(ctx context.Context, conn net.Conn, fail func(error)) error {
	reader := bufio.NewReaderSize(conn, readBufferRequests*s.requestBytes)
	role, err := reader.ReadByte()
	if err != nil {
		return err
	}

	acks := &ackWriter{conn: conn, fail: fail}
	switch role {
	case roleLeader:
		return s.storeRequests(reader, nil, &logWaiter{onStored: acks.write})
	case roleClient:
		return s.lead(ctx, reader, &quorum{onCommitted: acks.write}, fail)
	}
	return fmt.Errorf("unknown role %q", role)
}

// lead replicates a client's requests.
func (s *floorServer) lead(ctx context.Context, client *bufio.Reader, q *quorum, fail func(error)) error {
	var followers []net.Conn
	for replica, addr := range s.peers {
		conn, err := dialFloor(ctx, addr, roleLeader)
		if err != nil {
			return err
		}

		followers = append(followers, conn)
		go func() { fail(readAcks(conn, q, replica)) }()
	}

	self := len(s.peers)
	return s.storeRequests(client, followers, &logWaiter{onStored: func(requests int) { q.advance(self, requests) }})
}

// storeRequests checks each request, forwards it to the followers, and queues it for the log.
func (s *floorServer) storeRequests(reader *bufio.Reader, followers []net.Conn, waiter *logWaiter) error {
	for {
		request, err := reader.Peek(s.requestBytes)
		if err != nil {
			return err
		}
		if binary.BigEndian.Uint32(request) != crc32.Checksum(request[crc32.Size:], crcTable) {
			return errFloorCRC
		}

		for _, follower := range followers {
			if _, err := follower.Write(request); err != nil {
				return err
			}
		}
		s.log.add(request, waiter)

		if _, err := reader.Discard(s.requestBytes); err != nil {
			return err
		}
	}
}

func readAcks(follower net.Conn, q *quorum, replica int) error {
	acks := make([]byte, acksPerReadMax)
	for {
		n, err := follower.Read(acks)
		if err != nil {
			return err
		}
		q.advance(replica, n)
	}
}

// ackWriter sends acknowledgments. It is not safe for concurrent use.
type ackWriter struct {
	conn  net.Conn
	fail  func(error)
	zeros []byte
}

func (w *ackWriter) write(requests int) {
	if len(w.zeros) < requests {
		w.zeros = make([]byte, requests)
	}
	if _, err := w.conn.Write(w.zeros[:requests]); err != nil {
		w.fail(err)
	}
}
