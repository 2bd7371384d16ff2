package cost

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"net"
	"slices"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

// measureFloor measures one run of a workload on new floor servers.
func measureFloor(ctx context.Context, w workload) (_ *result, err error) {
	request := newFloorRequest(w)
	c, err := startFloor(len(request))
	if err != nil {
		return nil, fmt.Errorf("starting the floor: %w", err)
	}
	defer func() {
		if err != nil {
			err = fmt.Errorf("%w\n%s", err, c.outputTail())
		}
		err = errors.Join(err, c.close())
	}()

	ctx, disconnect := context.WithCancel(ctx)
	defer disconnect()

	l := &load{workload: w}
	leaders := min(harness.ServerCount, w.topics*w.partitionsPerTopic)
	for _, addr := range c.addrs[:leaders] {
		conn, err := dialFloor(ctx, addr, roleClient)
		if err != nil {
			return nil, err
		}
		l.clients = append(l.clients, &floorClient{conn: conn, request: request})
	}

	if _, err := l.run(w.warmupBatches); err != nil {
		return nil, fmt.Errorf("warming up: %w", err)
	}

	r, err := measureLoad(c.pids(), l, w.floorBatches)
	return &r, err
}

// newFloorRequest returns a CRC, followed by the batches of one of the workload's requests.
func newFloorRequest(w workload) []byte {
	body := slices.Repeat(newBatch(w, 0).data, w.batchesPerRequest)
	return append(binary.BigEndian.AppendUint32(nil, crc32.Checksum(body, crcTable)), body...)
}

// floorClient sends the same request to a floor server again and again.
type floorClient struct {
	conn    net.Conn
	request []byte
	ack     [1]byte
}

func (c *floorClient) send() error { return writeRequest(c.conn, c.request) }

func (c *floorClient) receive() error {
	if _, err := io.ReadFull(c.conn, c.ack[:]); err != nil {
		return fmt.Errorf("receiving an acknowledgment: %w", err)
	}
	return nil
}
