package clients

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"testing"

	"github.com/multiraftd/multiraftd/test/testkit"
)

type schema struct {
	ID         int         `json:"id,omitempty"`
	Text       string      `json:"schema"`
	Type       string      `json:"schemaType"`
	References []reference `json:"references,omitempty"`
}

type reference struct {
	Name    string `json:"name"`
	Subject string `json:"subject"`
	Version int    `json:"version"`
}

// errUnavailable marks the failures that a client may retry: a broken connection or status 503.
var errUnavailable = errors.New("the node is unavailable")

// restClient calls the registry without a client library.
type restClient struct {
	transport *http.Transport
	user      string
}

func (c restClient) register(ctx context.Context, url, subject string, s schema) (schema, error) {
	body, err := json.Marshal(s)
	if err != nil {
		return schema{}, err
	}

	return c.send(ctx, http.MethodPost, url+"/subjects/"+subject+"/versions", body)
}

func (c restClient) checkID(ctx context.Context, url string, want schema) error {
	got, err := c.send(ctx, http.MethodGet, fmt.Sprint(url, "/schemas/ids/", want.ID), nil)
	if err == nil && got.Text != want.Text {
		return fmt.Errorf("schema %d at %s = %s, want %s", want.ID, url, got.Text, want.Text)
	}
	return err
}

func (c restClient) send(ctx context.Context, method, url string, body []byte) (result schema, err error) {
	request, err := http.NewRequestWithContext(ctx, method, url, bytes.NewReader(body))
	if err != nil {
		return result, err
	}
	if c.user != "" {
		request.SetBasicAuth(c.user, password)
	}

	response, err := c.transport.RoundTrip(request)
	if err != nil {
		return result, errors.Join(errUnavailable, err)
	}
	defer response.Body.Close()

	data, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode == http.StatusServiceUnavailable {
		return result, errors.Join(fmt.Errorf("%w: %s", errUnavailable, data), err)
	}
	if response.StatusCode != http.StatusOK {
		return result, fmt.Errorf("%s %s: %s: %s", method, url, response.Status, data)
	}

	if method != http.MethodDelete {
		err = json.Unmarshal(data, &result)
	}
	return result, err
}

func (c *cluster) register(t testing.TB, subject string, s schema) (id int) {
	t.Helper()

	result, err := restClient{c.transport, c.user}.register(testkit.Context(t), c.url(0), subject, s)
	testkit.Must(t, err)
	return result.ID
}

func (c *cluster) deleteSubjects(t *testing.T, subjects ...string) {
	admin := restClient{transport: c.transport}
	if c.user != "" {
		admin.user = "root"
	}

	for _, subject := range subjects {
		for _, query := range []string{"", "?permanent=true"} {
			_, err := admin.send(testkit.Context(t), http.MethodDelete, c.url(0)+"/subjects/"+subject+query, nil)
			testkit.Must(t, err)
		}
	}
}
