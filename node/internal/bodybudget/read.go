package bodybudget

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"time"
)

// uploadBytesPerSecondMin is the rate at which an upload never times out. Without a minimum, a
// trickling client could hold its connection and its slot of concurrent requests forever.
const uploadBytesPerSecondMin = 32 << 10

// ReadAll reads a request body of at most bytesMax bytes. The time limit is timeout, plus one second
// for every 32 KiB received. An empty body is returned as an empty slice, not as nil.
func ReadAll(w http.ResponseWriter, body io.ReadCloser, bytesMax int64, timeout time.Duration) ([]byte, error) {
	conn := http.NewResponseController(w)
	from := http.MaxBytesReader(w, body, bytesMax)

	all := bytes.NewBuffer([]byte{})
	for deadline := time.Now().Add(timeout); ; deadline = deadline.Add(time.Second) {
		if err := conn.SetReadDeadline(deadline); err != nil && !errors.Is(err, http.ErrNotSupported) {
			return nil, err
		}

		if _, err := io.CopyN(all, from, uploadBytesPerSecondMin); err == io.EOF {
			// The body is complete, so clear the read deadline. If it expired later, net/http would
			// cancel the request's context. Clearing fails only on a closed connection.
			_ = conn.SetReadDeadline(time.Time{})
			return all.Bytes(), nil
		} else if err != nil {
			return nil, err
		}
	}
}
