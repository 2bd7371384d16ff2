package transaction

// Connection identifies the client connection of a request in version 1 of Kafka's transaction
// protocol. It is zero in version 2.
//
// In version 1, all transactions of a producer have the same epoch. A request that the network has
// delayed could thus end the next transaction, or add old offsets to it. The client has abandoned
// the connection of such a request, and will not repeat the request there. A request on an older
// connection is therefore rejected once with ErrRepeatRequest.
type Connection struct {
	// ID is the position of the connection among those that the node has accepted, from 1.
	ID uint64
	// NewestID is the highest ID on the node when the request arrived.
	NewestID uint64
}

// connectionsPerGenerationMax bounds the memory of a connectionHistory.
const connectionsPerGenerationMax = 20_000

// connectionHistory remembers the connection of the last request of recently used transactional
// IDs. It lasts for one term. The zero value is ready to use.
type connectionHistory struct {
	recent, older map[string]lastRequest
	// newestAtStart is Connection.NewestID at a time after all requests that are not in the maps.
	newestAtStart uint64
}

type lastRequest struct {
	Connection
	rejectedID uint64 // the connection whose request was last rejected with a retriable error, or 0
}

// record notes that a request is executed.
func (h *connectionHistory) record(id string, c Connection) {
	if c.ID != 0 {
		h.put(id, lastRequest{Connection: c}, c)
	}
}

// check returns ErrRepeatRequest if a request may have been overtaken by a later one, and records
// it otherwise. hadRequests reports whether a request that is not in the history could matter.
func (h *connectionHistory) check(id string, c Connection, hadRequests bool) error {
	if c.ID == 0 {
		return nil
	}
	last, known := h.recent[id]
	if !known {
		last, known = h.older[id]
	}
	if !known && hadRequests {
		if last.NewestID = h.newestAtStart; h.recent == nil {
			last.NewestID = c.NewestID
		}
	}
	if c.ID <= last.NewestID && c.ID != last.ID && c.ID != last.rejectedID {
		last.rejectedID = c.ID
		h.put(id, last, c)
		return ErrRepeatRequest
	}
	h.record(id, c)
	return nil
}

func (h *connectionHistory) put(id string, r lastRequest, current Connection) {
	if h.recent == nil || len(h.recent) >= connectionsPerGenerationMax {
		h.older, h.recent, h.newestAtStart = h.recent, map[string]lastRequest{}, current.NewestID
	}
	h.recent[id] = r
}
