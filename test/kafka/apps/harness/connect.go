package harness

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"testing"

	"github.com/multiraftd/multiraftd/test/testkit"
)

// CallWorker sends a request to the REST API of a Kafka Connect worker, and returns an error unless
// it succeeds.
func CallWorker(t *testing.T, method, url string, body []byte) error {
	req, err := http.NewRequestWithContext(testkit.Context(t), method, url, bytes.NewReader(body))
	if err != nil {
		return err
	}

	req.Header.Set("Content-Type", "application/json")
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}

	text, err := io.ReadAll(resp.Body)
	if resp.StatusCode >= http.StatusMultipleChoices {
		err = fmt.Errorf("%s %s: %s: %s", method, url, resp.Status, text)
	}
	return errors.Join(err, resp.Body.Close())
}
