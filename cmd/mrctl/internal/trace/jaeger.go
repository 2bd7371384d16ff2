package trace

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"

	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/proto/trace"
)

// jaegerResponseBytesMax limits the size of a response from Jaeger.
const jaegerResponseBytesMax = 64 << 20

// jaegerResponse holds the fields of a Jaeger query API response that mrctl uses.
type jaegerResponse struct {
	Data []struct {
		Spans []struct {
			SpanID        string      `json:"spanID"`
			OperationName string      `json:"operationName"`
			References    []jaegerRef `json:"references"`
			StartTime     int64       `json:"startTime"` // microseconds since the Unix epoch
			Duration      int64       `json:"duration"`  // microseconds
			Tags          []jaegerTag `json:"tags"`
			ProcessID     string      `json:"processID"`
		} `json:"spans"`
		Processes map[string]struct {
			ServiceName string      `json:"serviceName"`
			Tags        []jaegerTag `json:"tags"`
		} `json:"processes"`
	} `json:"data"`
}

type jaegerRef struct {
	RefType string `json:"refType"`
	TraceID string `json:"traceID"`
	SpanID  string `json:"spanID"`
}

type jaegerTag struct {
	Key   string `json:"key"`
	Value any    `json:"value"`
}

// fetchFromJaeger fetches a trace from the Jaeger query API at baseURL.
func fetchFromJaeger(ctx context.Context, baseURL, traceID string) (*SpanTree, error) {
	address, err := url.JoinPath(baseURL, "api", "traces", traceID)
	if err != nil {
		return nil, cli.UsageError(fmt.Errorf("invalid --jaeger URL %q: %w", baseURL, err))
	}

	req, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return nil, cli.UsageError(fmt.Errorf("invalid --jaeger URL %q: %w", baseURL, err))
	}

	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return nil, fmt.Errorf("cannot query Jaeger: %w", err)
	}
	defer resp.Body.Close() // the body is only read, so a close error does not matter

	switch resp.StatusCode {
	case http.StatusOK:
	case http.StatusNotFound:
		return nil, fmt.Errorf("trace %s not found in Jaeger at %s", traceID, baseURL)
	default:
		return nil, fmt.Errorf("the Jaeger query API at %s returned HTTP status %s", baseURL, resp.Status)
	}

	var response jaegerResponse
	if err := json.NewDecoder(io.LimitReader(resp.Body, jaegerResponseBytesMax)).Decode(&response); err != nil {
		return nil, fmt.Errorf("cannot decode the response from Jaeger: %w", err)
	}
	if len(response.Data) == 0 || len(response.Data[0].Spans) == 0 {
		return nil, fmt.Errorf("trace %s not found in Jaeger at %s", traceID, baseURL)
	}
	return response.toSpanTree(traceID), nil
}

func (a *jaegerResponse) toSpanTree(id string) *SpanTree {
	t := &SpanTree{ID: id}
	data := a.Data[0]
	for _, s := range data.Spans {
		p := data.Processes[s.ProcessID]
		span := traceSpan{
			ID:             s.SpanID,
			Name:           s.OperationName,
			ProcessName:    p.ServiceName,
			StartUnixNanos: s.StartTime * 1000,
			DurationNanos:  s.Duration * 1000,
			Attributes:     map[string]any{},
			Links:          []traceLink{},
		}

		for _, tag := range p.Tags {
			if tag.Key == trace.AttrNode {
				span.ProcessName = fmt.Sprintf("node %v", tag.Value)
			}
		}

		for _, tag := range s.Tags {
			if tag.Key == "otel.status_description" {
				span.ErrorMessage = fmt.Sprint(tag.Value)
			}
			span.Attributes[tag.Key] = tag.Value
		}

		for _, r := range s.References {
			if r.RefType == "CHILD_OF" && r.TraceID == id && span.ParentID == "" {
				span.ParentID = r.SpanID
			} else {
				span.Links = append(span.Links, traceLink{r.TraceID, r.SpanID})
			}
		}

		t.Spans = append(t.Spans, span)
	}

	t.sortByStartTime()
	return t
}
