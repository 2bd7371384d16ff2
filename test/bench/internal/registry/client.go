package registry

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"
)

const (
	versionsPerSubject = 5
	fieldsPerSchema    = 20
)

// operation sends a request about schema i, checks the response, and returns the latency.
type operation func(ctx context.Context, addr string, i int) (time.Duration, error)

type response struct {
	ID     int
	Schema string
}

// schemaText returns schema i. Each version of a subject replaces one field.
func schemaText(i int) string {
	fields := make([]string, fieldsPerSchema)
	for f := range fields {
		fields[f] = fmt.Sprintf(`{"name":"field_%d","type":"string","default":""}`, f+i%versionsPerSubject)
	}

	return fmt.Sprintf(`{"type":"record","name":"Event%d","fields":[%s]}`,
		i/versionsPerSubject, strings.Join(fields, ","))
}

func register(ctx context.Context, addr string, i int) (time.Duration, error) {
	url := fmt.Sprintf("http://%s/registry/subjects/topic%d-value/versions", addr, i/versionsPerSubject)
	got, latency, err := send(ctx, http.MethodPost, url, fmt.Sprintf(`{"schema":%q}`, schemaText(i)))
	if err == nil && got.ID != i+1 {
		err = fmt.Errorf("POST %s returned ID %d, want %d", url, got.ID, i+1)
	}
	return latency, err
}

func lookUp(ctx context.Context, addr string, i int) (time.Duration, error) {
	url := fmt.Sprintf("http://%s/registry/schemas/ids/%d", addr, i+1)
	got, latency, err := send(ctx, http.MethodGet, url, "")
	if err == nil && got.Schema != schemaText(i) {
		err = fmt.Errorf("GET %s returned the wrong schema: %s", url, got.Schema)
	}
	return latency, err
}

func send(ctx context.Context, method, url, body string) (result response, latency time.Duration, err error) {
	request, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		return result, 0, err
	}

	start := time.Now()
	received, err := http.DefaultClient.Do(request)
	if err != nil {
		return result, 0, err
	}
	defer received.Body.Close()

	data, err := io.ReadAll(received.Body)
	latency = time.Since(start)
	if err != nil {
		return result, 0, err
	}
	if received.StatusCode != http.StatusOK {
		return result, 0, fmt.Errorf("%s %s: %s: %s", method, url, received.Status, data)
	}

	err = json.Unmarshal(data, &result)
	return result, latency, err
}
