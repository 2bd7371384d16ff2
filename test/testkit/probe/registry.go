package probe

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"
)

const registryRetryDelay = 250 * time.Millisecond

// RegisterSchema registers a new schema, and closes the transport's connections. nodeURL may include a
// user and a password. It repeats the request after status 5xx, as registry clients do.
func RegisterSchema(ctx context.Context, transport *http.Transport, nodeURL, subject string) error {
	defer transport.CloseIdleConnections()

	url := fmt.Sprintf("%s/registry/subjects/%s/versions", nodeURL, subject)
	schema := fmt.Sprintf(`{"schemaType": "JSON", "schema": "{\"title\": \"%s\"}"}`, subject)
	for {
		req, err := http.NewRequestWithContext(ctx, http.MethodPost, url, strings.NewReader(schema))
		if err != nil {
			return err
		}
		req.Header.Set("Content-Type", "application/json")

		resp, err := (&http.Client{Transport: transport}).Do(req)
		if err != nil {
			return err
		}
		body, err := io.ReadAll(resp.Body)
		if err := errors.Join(err, resp.Body.Close()); err != nil || resp.StatusCode == http.StatusOK {
			return err
		}
		if resp.StatusCode < http.StatusInternalServerError {
			return fmt.Errorf("status %d: %s", resp.StatusCode, body)
		}
		time.Sleep(registryRetryDelay)
	}
}
