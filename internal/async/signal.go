package async

import "sync"

// Signal wakes all goroutines that wait for the next change of some state. The zero value is ready to use.
type Signal struct {
	mu   sync.Mutex
	next chan struct{} // nil while there is no waiter
}

// Next returns a channel that the next Notify closes. To miss no change, call it before reading the state.
func (s *Signal) Next() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.next == nil {
		s.next = make(chan struct{})
	}
	return s.next
}

// Notify wakes the waiters. Call it after changing the state.
func (s *Signal) Notify() {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.next != nil {
		close(s.next)
		s.next = nil
	}
}
