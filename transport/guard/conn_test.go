package guard

import (
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"
)

// A write may take longer than WriteTimeout while the client keeps reading, but a trickle of bytes
// does not count as progress.
func TestWriteTimeoutRestartsOnProgress(t *testing.T) {
	const timeout, reads = 2 * time.Second, 10
	// The iteration order does not matter.
	for bytesPerSecond, want := range map[int]error{writeProgressBytesMin: nil, 100: os.ErrDeadlineExceeded} {
		synctest.Test(t, func(t *testing.T) {
			server, client := net.Pipe()
			c := newConn(server, Listen(nil, Config{NonHTTP2: true, Limits: Limits{WriteTimeout: timeout}}), "host")
			ctx := ContextWithConn(t.Context(), c)
			written := make(chan error, 1)
			go func() { written <- WriteBuffers(c, net.Buffers{make([]byte, reads*writeProgressBytesMin)}) }()

			for range reads {
				<-time.After(time.Second)
				if _, err := io.CopyN(io.Discard, client, int64(bytesPerSecond)); err != nil {
					break // the server closed the connection; the write's error is checked below
				}

				<-time.After(writeRetryInterval)
				synctest.Wait()
				if age := time.Since(LastWriteProgress(ctx)); (age <= writeRetryInterval) != (want == nil) {
					t.Errorf("client reads %d bytes/s: last write progress was %v ago, want within %v: %t",
						bytesPerSecond, age, writeRetryInterval, want == nil)
				}
			}

			if err := <-written; !errors.Is(err, want) {
				t.Errorf("client reads %d bytes/s: WriteBuffers = %v, want %v", bytesPerSecond, err, want)
			}
		})
	}
}
