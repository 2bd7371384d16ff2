package stored

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
)

// registry is a client of one node's schema registry.
type registry struct {
	http *http.Client
	addr string
}

type registrySchema struct {
	ID   int    `json:"id,omitempty"`
	Type string `json:"schemaType"`
	Text string `json:"schema"`
}

func (r registry) register(ctx context.Context, subject, kind, text string) (id int, err error) {
	body, err := json.Marshal(registrySchema{Type: kind, Text: text})
	if err != nil {
		return 0, err
	}

	registered, err := r.call(ctx, http.MethodPost, "/subjects/"+subject+"/versions", body)
	return registered.ID, err
}

func (r registry) schema(ctx context.Context, id int) (text string, err error) {
	found, err := r.call(ctx, http.MethodGet, fmt.Sprint("/schemas/ids/", id), nil)
	return found.Text, err
}

func (r registry) call(ctx context.Context, method, path string, body []byte) (s registrySchema, err error) {
	req, err := http.NewRequestWithContext(ctx, method, "http://"+r.addr+"/registry"+path, bytes.NewReader(body))
	if err != nil {
		return s, err
	}
	req.Header.Set("Content-Type", "application/json")
	req.Close = true

	resp, err := r.http.Do(req)
	if err != nil {
		return s, err
	}
	defer resp.Body.Close()

	text, err := io.ReadAll(resp.Body)
	if err != nil {
		return s, err
	}
	if resp.StatusCode != http.StatusOK {
		return s, fmt.Errorf("%s %s = %d %s", method, path, resp.StatusCode, text)
	}

	err = json.Unmarshal(text, &s)
	return s, err
}
