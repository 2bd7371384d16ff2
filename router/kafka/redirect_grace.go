package kafka

import (
	"context"
	"time"
)

const (
	// redirectGrace is how long a stopping node keeps serving transactional producers after it has
	// transferred its coordinators.
	redirectGrace = 3 * time.Second
	// producerActiveTime is how long a transactional producer counts as active after a request.
	producerActiveTime = 10 * time.Second
)

// WaitForRedirects gives active transactional producers time to get NOT_COORDINATOR from this node,
// as Kafka's slower shutdown does. kafka-python follows that error, but hangs if its coordinator
// refuses the connection. The method returns immediately if no such producer is active.
func (s *Server) WaitForRedirects(ctx context.Context) {
	last := s.lastTransactionAt.Load()
	if last == nil || time.Since(*last) > producerActiveTime {
		return
	}

	select {
	case <-ctx.Done():
	case <-time.After(redirectGrace):
	}
}

// NoteTransaction implements txn.Conn.
func (c *conn) NoteTransaction() { c.listener.server.lastTransactionAt.Store(new(time.Now())) }
