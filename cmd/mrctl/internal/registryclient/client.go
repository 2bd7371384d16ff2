package registryclient

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"strings"
	"sync/atomic"

	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/registry"
)

const responseBytesMax = 16 << 20

// Client calls one registry. For an error response, registry.CodeOf returns the code.
type Client struct {
	cfg       Config
	transport *http.Transport
}

// Close closes the connections.
func (c *Client) Close() { c.transport.CloseIdleConnections() }

// escapeSubject also escapes the names "." and "..", which a server would remove from the path.
func escapeSubject(subject string) string {
	if subject == "." || subject == ".." {
		return strings.Repeat("%2E", len(subject))
	}
	return url.PathEscape(subject)
}

// SubjectPath returns the path of a subject.
func SubjectPath(subject string) string { return "/subjects/" + escapeSubject(subject) }

// VersionPath returns the path of a version. number may be registry.Latest.
func VersionPath(subject string, number int) string {
	return fmt.Sprintf("%s/versions/%d", SubjectPath(subject), number)
}

// ConfigPath returns the path of a subject's settings, or of the global settings for "".
func ConfigPath(subject string) string {
	return strings.TrimSuffix("/config/"+escapeSubject(subject), "/")
}

// ModePath is ConfigPath for the mode.
func ModePath(subject string) string { return strings.TrimSuffix("/mode/"+escapeSubject(subject), "/") }

// Get decodes a resource into result.
func (c *Client) Get(ctx context.Context, path string, result any) error {
	return c.call(ctx, http.MethodGet, path, nil, result, cli.ExitFailed)
}

// Query sends a POST request that changes nothing.
func (c *Client) Query(ctx context.Context, path string, body, result any) error {
	return c.call(ctx, http.MethodPost, path, body, result, cli.ExitFailed)
}

// Change sends a request that changes the registry. body and result may be nil.
func (c *Client) Change(ctx context.Context, method, path string, body, result any) error {
	return c.call(ctx, method, path, body, result, cli.ExitOutcomeUnknown)
}

// call sends one request. exitIfUnknown is the exit code for a lost response or a server error.
func (c *Client) call(ctx context.Context, method, path string, body, result any, exitIfUnknown int) error {
	ctx, cancel := context.WithTimeout(ctx, c.cfg.Timeout)
	defer cancel()

	var hasConnected atomic.Bool
	trace := &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { hasConnected.Store(true) }}
	status, data, err := c.exchange(httptrace.WithClientTrace(ctx, trace), method, path, body)

	switch {
	case err != nil && !hasConnected.Load():
		return cli.WithExitCode(fmt.Errorf("cannot reach the schema registry at %s: %w",
			c.cfg.URL, err), cli.ExitUnreachable)
	case err != nil:
		return cli.WithExitCode(fmt.Errorf("%s %s%s: %w", method, c.cfg.URL, path, err), exitIfUnknown)
	case status == http.StatusUnauthorized || status == http.StatusForbidden:
		return cli.WithExitCode(c.responseError(status, data), cli.ExitAccessDenied)
	case status >= http.StatusInternalServerError:
		return cli.WithExitCode(c.responseError(status, data), exitIfUnknown)
	case status != http.StatusOK:
		return c.responseError(status, data)
	}

	if err := json.Unmarshal(data, &result); err != nil {
		return fmt.Errorf("%s %s%s: invalid response: %w", method, c.cfg.URL, path, err)
	}
	return nil
}

func (c *Client) exchange(ctx context.Context, method, path string, body any) (status int, data []byte, err error) {
	var encoded bytes.Buffer
	if body != nil {
		encoder := json.NewEncoder(&encoded)
		encoder.SetEscapeHTML(false)
		if err := encoder.Encode(body); err != nil {
			return 0, nil, err
		}
	}

	req, err := http.NewRequestWithContext(ctx, method, c.cfg.URL+path, &encoded)
	if err != nil {
		return 0, nil, err
	}

	req.Header.Set("Content-Type", "application/vnd.schemaregistry.v1+json")
	req.Header.Set("Confluent-Accept-Unknown-Properties", "true") // for GUIDs and warnings
	// Go's default would select another spelling of Protobuf schemas.
	req.Header.Set("User-Agent", "mrctl")
	if c.cfg.User != "" {
		req.SetBasicAuth(c.cfg.User, c.cfg.Password)
	}
	if c.cfg.Token != nil {
		token, err := c.cfg.Token(ctx)
		if err != nil {
			return 0, nil, err
		}
		req.Header.Set("Authorization", "Bearer "+token)
	}

	resp, err := c.transport.RoundTrip(req)
	if err != nil {
		return 0, nil, err
	}
	defer resp.Body.Close()

	data, err = io.ReadAll(io.LimitReader(resp.Body, responseBytesMax+1))
	if len(data) > responseBytesMax {
		err = fmt.Errorf("the response exceeds the limit of %d MiB", responseBytesMax>>20)
	}
	return resp.StatusCode, data, err
}

func (c *Client) responseError(status int, data []byte) error {
	var response registry.Error
	if json.Unmarshal(data, &response) == nil && response.Code != 0 {
		return registry.Errorf(response.Code, "%.16000s", response.Message)
	}
	return fmt.Errorf("%s responded with %d %s; check the URL, which ends in /registry for a multiraftd node",
		c.cfg.URL, status, http.StatusText(status))
}
