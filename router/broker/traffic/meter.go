package traffic

import (
	"context"
	"sync"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/dispatch"
)

// ClusterUser is the user name under which the nodes' own reads and writes count.
const ClusterUser = "(cluster)"

// meterClientsMax bounds the clients of a meter between two collections. Further ones lose their client ID.
const meterClientsMax = 256

// Client identifies a producer or a consumer.
type Client struct{ user, clientID string }

// ClientOf returns the caller in ctx.
func ClientOf(ctx context.Context) Client {
	caller, hasCaller := access.CallerFromContext(ctx)
	if !hasCaller || caller.Node != 0 {
		return Client{user: ClusterUser}
	}
	return Client{caller.Name(), caller.ClientID}
}

// Counts is an amount of traffic. Bytes are those of record batches, as clients send and receive them.
type Counts struct{ BytesIn, RecordsIn, BytesOut, RecordsOut uint64 }

func (c *Counts) add(more Counts) {
	c.BytesIn += more.BytesIn
	c.RecordsIn += more.RecordsIn
	c.BytesOut += more.BytesOut
	c.RecordsOut += more.RecordsOut
}

// Consumed returns the traffic of sending batches to a consumer.
func Consumed(batches [][]byte) (c Counts) {
	for _, b := range batches {
		c.BytesOut += uint64(len(b))
		c.RecordsOut += uint64(recordbatch.RecordCount(b))
	}
	return c
}

// meter holds the counts of one replica since the last collection.
type meter struct {
	group raftcore.GroupID

	mu     sync.Mutex
	counts map[Client]*Counts // nil unless the meter is on the Tracker's list
	next   *meter             // the next meter of that list
	// Most partitions have one client at a time, which then needs no lookup.
	lastClient Client
	lastCounts *Counts
}

// Count adds a client's traffic with a local replica.
func (t *Tracker) Count(h *dispatch.ReplicaHandle, client Client, c Counts) {
	if c.BytesIn+c.BytesOut == 0 {
		return
	}
	h.ClientBytes.Add(c.BytesIn + c.BytesOut)

	m, exists := h.Traffic.Load().(*meter)
	if !exists {
		h.Traffic.CompareAndSwap(nil, &meter{group: h.Group})
		m = h.Traffic.Load().(*meter)
	}

	m.mu.Lock()
	if m.lastCounts == nil || m.lastClient != client {
		m.lastClient, m.lastCounts = client, t.countsOf(m, client)
	}
	m.lastCounts.add(c)
	m.mu.Unlock()
}

// countsOf finds or adds a client of m. The caller must hold m.mu.
func (t *Tracker) countsOf(m *meter, client Client) *Counts {
	if m.counts == nil {
		m.counts = map[Client]*Counts{}
		m.next = t.changed.Load()
		for !t.changed.CompareAndSwap(m.next, m) {
			m.next = t.changed.Load()
		}
	}

	if m.counts[client] == nil && len(m.counts) >= meterClientsMax {
		client.clientID = ""
	}
	if m.counts[client] == nil {
		m.counts[client] = new(Counts)
	}
	return m.counts[client]
}

// take empties a meter whose list the Tracker has taken, and returns the next meter of that list.
func (m *meter) take() (counts map[Client]*Counts, next *meter) {
	m.mu.Lock()
	defer m.mu.Unlock()

	counts, next = m.counts, m.next
	m.counts, m.next, m.lastCounts = nil, nil, nil
	return counts, next
}
