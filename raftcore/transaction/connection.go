package transaction

// Connection identifies the client connection that a request arrived on. It is used to detect
// delayed requests in version 1 of Kafka's transaction protocol, and is zero in version 2.
//
// In version 1, all transactions of a producer have the same epoch. A request that the network
// delayed could therefore end the next transaction, or add old offsets to it. A request on an older
// connection is thus rejected once with ErrPossiblyDelayedRequest. A client that still uses the
// connection repeats the request, and then succeeds. A delayed request is never repeated on its
// connection, because the client has abandoned that connection.
type Connection struct {
	// ID numbers the connections in the order in which the node accepted them, starting at 1.
	ID uint64
	// NewestID is the ID of the newest connection that the node had accepted when the request
	// arrived.
	NewestID uint64
	// MayNotRepeat is set if the client may give up after a rejection, as KafkaJS does. Its request
	// is rejected only if this leader has seen the same producer on a newer connection.
	MayNotRepeat bool
}

// historyMapEntriesMax limits the entries in each of the two maps of a connectionHistory. When the
// recentRequests map is full, it becomes olderRequests, and the previous olderRequests map is
// discarded.
const historyMapEntriesMax = 20_000

// connectionHistory maps each recently used transactional ID to the client connection that its last
// request arrived on. A Raft leader keeps it for one term. The zero value is ready to use.
type connectionHistory struct {
	recentRequests, olderRequests map[string]lastRequestConn
	// untrackedConnIDMax is the node's highest connection ID at the time when recentRequests
	// was created. If a transactional ID is in neither map, its last request is unknown, and any
	// connection up to this ID counts as possibly old.
	untrackedConnIDMax uint64
}

type lastRequestConn struct {
	Connection
	producer       Producer
	rejectedConnID uint64 // the ID of the connection that last got ErrPossiblyDelayedRequest, or 0
}

// recordRequest saves c as the connection of the latest executed request for a transactional ID.
func (h *connectionHistory) recordRequest(id string, p Producer, c Connection) {
	if c.ID != 0 {
		h.put(id, lastRequestConn{Connection: c, producer: p}, c)
	}
}

// rejectIfDelayed returns ErrPossiblyDelayedRequest if a request on connection c may have been
// delayed in the network, and overtaken by a later request for the same transactional ID. Otherwise
// it records c as the ID's current connection.
//
// hadRequests is true if the ID may have had earlier requests that h does not contain.
func (h *connectionHistory) rejectIfDelayed(id string, p Producer, c Connection, hadRequests bool) error {
	if c.ID == 0 {
		return nil
	}

	last, known := h.recentRequests[id]
	if !known {
		last, known = h.olderRequests[id]
	}

	isOvertaken := last.producer == p && last.ID > c.ID
	if c.MayNotRepeat && !isOvertaken {
		h.recordRequest(id, p, c)
		return nil
	}

	if !known && hadRequests {
		last.NewestID = h.untrackedConnIDMax
		if h.recentRequests == nil {
			last.NewestID = c.NewestID
		}
	}

	if c.ID <= last.NewestID && c.ID != last.ID && c.ID != last.rejectedConnID {
		last.rejectedConnID = c.ID
		h.put(id, last, c)
		return ErrPossiblyDelayedRequest
	}

	h.recordRequest(id, p, c)
	return nil
}

func (h *connectionHistory) remove(id string) {
	delete(h.recentRequests, id)
	delete(h.olderRequests, id)
}

func (h *connectionHistory) put(id string, r lastRequestConn, current Connection) {
	if h.recentRequests == nil || len(h.recentRequests) >= historyMapEntriesMax {
		h.olderRequests = h.recentRequests
		h.recentRequests = map[string]lastRequestConn{}
		h.untrackedConnIDMax = current.NewestID
	}
	h.recentRequests[id] = r
}
