package httpapi

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"google.golang.org/grpc"
)

// blockedConn is a connection whose calls succeed once proceed is closed.
type blockedConn struct {
	grpc.ClientConnInterface
	proceed chan struct{}
}

func (c blockedConn) Invoke(context.Context, string, any, any, ...grpc.CallOption) error {
	<-c.proceed
	return nil
}

// Acknowledgements take the slots of receives first, then those of appends, and no others.
func TestAcknowledgementsUseSlotsOfWorkers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const workers = 50
		conn := blockedConn{proceed: make(chan struct{})}
		h := NewWithReceiveLimit(conn, workers)

		var requests sync.WaitGroup
		accept := func(count, want int) {
			for range count {
				requests.Go(func() {
					w := httptest.NewRecorder()
					h.ServeHTTP(w, httptest.NewRequest(http.MethodPost, "/v1/queues/q/accept", strings.NewReader("r")))
					if w.Code != want {
						t.Errorf("accept = %d %s, want %d", w.Code, w.Body, want)
					}
				})
			}
			synctest.Wait()
		}

		accept(workers, http.StatusNoContent)
		if n := len(h.appendSemaphore); n != 0 {
			t.Errorf("%d acknowledgements hold %d slots of appends, want 0", workers, n)
		}

		accept(concurrentAppendsMax, http.StatusNoContent)
		accept(1, http.StatusTooManyRequests)
		close(conn.proceed)
		requests.Wait()
	})
}
