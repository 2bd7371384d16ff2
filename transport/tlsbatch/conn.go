package tlsbatch

import (
	"cmp"
	"crypto/tls"
	"net"
	"sync"
)

// Server is like tls.Server, but WriteBuffers can collect the records of the returned connection.
// After a write has failed, the caller must close the connection.
func Server(raw net.Conn, config *tls.Config, budget *Budget) *tls.Conn {
	return tls.Server(&collector{Conn: raw, budget: budget}, config)
}

// WriteBuffers writes the concatenation of parts, and never modifies their bytes. If it succeeds,
// all of them have reached the socket. It must not overlap with another write to the connection.
func WriteBuffers(to *tls.Conn, parts net.Buffers) error {
	if len(parts) == 1 && len(parts[0]) <= recordBytes {
		_, err := to.Write(parts[0])
		return err
	}

	pending := recordPool.Get().(*[recordBytes]byte)
	defer recordPool.Put(pending)

	c, canCollect := to.NetConn().(*collector)
	var buf *buffer
	if canCollect {
		buf = c.budget.take()
	}
	if buf == nil {
		return writeFullRecords(to, parts, pending[:0])
	}
	defer c.budget.give(buf)

	c.startCollecting(buf[:0])
	err := writeFullRecords(to, parts, pending[:0])
	return cmp.Or(err, c.stopCollecting())
}

// writeFullRecords writes parts so that only the last record is short. It copies the records that
// span several parts into pending, which must be empty and have the capacity of one record.
func writeFullRecords(to *tls.Conn, parts net.Buffers, pending []byte) error {
	for _, part := range parts {
		for len(part) > 0 {
			var full []byte
			if len(pending) == 0 && len(part) >= recordBytes {
				n := len(part) - len(part)%recordBytes
				full, part = part[:n], part[n:]
			} else {
				n := min(len(part), recordBytes-len(pending))
				pending, part = append(pending, part[:n]...), part[n:]
				if len(pending) < recordBytes {
					continue
				}
				full, pending = pending, pending[:0]
			}

			if _, err := to.Write(full); err != nil {
				return err
			}
		}
	}

	_, err := to.Write(pending)
	return err
}

// collector lies between a tls.Conn and its socket. After the handshake, each Write is one record.
//
// A Read of the tls.Conn can write too: an alert, or the response to a KeyUpdate. Such a record has a
// sequence number, so it must follow the records that are already collected. It must not wait in the
// buffer either, because the connection closes after an alert. Any short record therefore flushes.
type collector struct {
	net.Conn
	budget *Budget

	// mu guards the fields below, and is held while a write blocks. It cannot deadlock: its holder
	// never calls the tls.Conn, and Close and the deadlines, which end a blocked write, do not take it.
	mu        sync.Mutex
	collected []byte // nil outside WriteBuffers
	flushErr  error  // once it is set, records are missing from the stream
}

// Write implements net.Conn.
func (c *collector) Write(record []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.flushErr != nil {
		return 0, c.flushErr
	}
	if c.collected == nil {
		return c.Conn.Write(record)
	}

	c.collected = append(c.collected, record...)
	if len(record) < recordBytes || len(c.collected) >= flushBytes {
		if err := c.flush(); err != nil {
			return 0, err
		}
	}
	return len(record), nil
}

func (c *collector) startCollecting(into []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.collected = into
}

// stopCollecting sends the remaining records. Afterwards c no longer refers to the buffer.
func (c *collector) stopCollecting() error {
	c.mu.Lock()
	defer c.mu.Unlock()

	err := c.flush()
	c.collected = nil
	return err
}

// flush sends the collected records. It also returns the error of an earlier flush, which a Read may
// have caused. The caller must hold c.mu.
func (c *collector) flush() error {
	if len(c.collected) > 0 {
		_, c.flushErr = c.Conn.Write(c.collected)
		c.collected = c.collected[:0]
	}
	return c.flushErr
}
