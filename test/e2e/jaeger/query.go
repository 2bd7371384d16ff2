package jaeger

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
)

// Span is a span from Jaeger's query API, with the attributes of its process.
type Span struct {
	ID, ParentID, Name          string
	TraceID                     string
	Service, NodeID             string // NodeID is the ID of the node that exported the span, or empty
	ProcessName                 string // identifies the exporting process by its service, instance and node
	StartMicros, DurationMicros int64
	Tags                        map[string]string
	Links                       []Link
	Warnings                    []string
}

// Link identifies a span in the same or another trace.
type Link struct{ TraceID, SpanID string }

// EndMicros returns the end time in microseconds.
func (s *Span) EndMicros() int64 { return s.StartMicros + s.DurationMicros }

// queryResponse holds the fields of a query API response that this package uses.
type queryResponse struct {
	Data []struct {
		TraceID string `json:"traceID"`
		Spans   []struct {
			TraceID       string          `json:"traceID"`
			SpanID        string          `json:"spanID"`
			OperationName string          `json:"operationName"`
			References    []spanReference `json:"references"`
			StartTime     int64           `json:"startTime"`
			Duration      int64           `json:"duration"`
			Tags          []spanTag       `json:"tags"`
			ProcessID     string          `json:"processID"`
			Warnings      []string        `json:"warnings"`
		} `json:"spans"`
		Processes map[string]struct {
			ServiceName string    `json:"serviceName"`
			Tags        []spanTag `json:"tags"`
		} `json:"processes"`
	} `json:"data"`
}

type spanReference struct{ RefType, TraceID, SpanID string }

type spanTag struct {
	Key   string `json:"key"`
	Value any    `json:"value"`
}

// QueryClient is a client for the Jaeger query API at BaseURL, such as http://127.0.0.1:16686.
type QueryClient struct{ BaseURL string }

// TraceSpans returns the spans of a trace sorted by start time, or none if Jaeger does not have the
// trace.
func (q QueryClient) TraceSpans(ctx context.Context, id string) ([]Span, error) {
	a, err := q.get(ctx, "/api/traces/"+id)
	if err != nil || len(a.Data) == 0 {
		return nil, err
	}
	return a.spans(0), nil
}

// FindTraces returns the latest traces that have a span with this name. Their spans are sorted by
// start time.
func (q QueryClient) FindTraces(ctx context.Context, service, name string) ([][]Span, error) {
	v := url.Values{"service": {service}, "operation": {name}, "limit": {"200"}, "lookback": {"1h"}}
	a, err := q.get(ctx, "/api/traces?"+v.Encode())
	if err != nil {
		return nil, err
	}

	all := make([][]Span, len(a.Data))
	for i := range a.Data {
		all[i] = a.spans(i)
	}
	return all, nil
}

func (q QueryClient) get(ctx context.Context, path string) (*queryResponse, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, q.BaseURL+path, nil)
	if err != nil {
		return nil, err
	}

	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close() // A Close error does not matter after a read.

	if resp.StatusCode == http.StatusNotFound {
		return &queryResponse{}, nil
	}
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("jaeger: %s: %s", path, resp.Status)
	}

	var a queryResponse
	return &a, json.NewDecoder(resp.Body).Decode(&a)
}

func (a *queryResponse) spans(i int) []Span {
	data := a.Data[i]
	var all []Span
	for _, s := range data.Spans {
		p := data.Processes[s.ProcessID]
		ptags := tagsToMap(p.Tags)
		span := Span{
			ID:             s.SpanID,
			TraceID:        s.TraceID,
			Name:           s.OperationName,
			StartMicros:    s.StartTime,
			DurationMicros: s.Duration,
			Tags:           tagsToMap(s.Tags),
			Warnings:       s.Warnings,
			Service:        p.ServiceName,
			NodeID:         ptags["multiraft.node"],
		}

		span.ProcessName = strings.Join([]string{p.ServiceName, ptags["service.instance.id"], span.NodeID}, " ")
		for _, r := range s.References {
			switch r.RefType {
			case "CHILD_OF":
				span.ParentID = r.SpanID
			default:
				span.Links = append(span.Links, Link{r.TraceID, r.SpanID})
			}
		}

		all = append(all, span)
	}

	slices.SortStableFunc(all, func(a, b Span) int {
		return cmp.Or(cmp.Compare(a.StartMicros, b.StartMicros), cmp.Compare(b.DurationMicros, a.DurationMicros))
	})
	return all
}

func tagsToMap(tags []spanTag) map[string]string {
	m := make(map[string]string, len(tags))
	for _, t := range tags {
		m[t.Key] = fmt.Sprint(t.Value)
	}
	return m
}
