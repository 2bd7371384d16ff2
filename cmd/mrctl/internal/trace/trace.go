package trace

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/trace"
)

// NewCommand returns the "mrctl trace" command.
func NewCommand(o *cli.Options) *cobra.Command {
	var jaeger string
	cmd := &cobra.Command{
		Use:   "trace ID",
		Short: "Show the spans of a trace as a timeline",
		Long: `Show the spans of a trace as a tree, with the node, duration and timeline of each span.
To get a trace ID, run "mrctl produce --trace".

By default, mrctl fetches the spans from the nodes, which keep their most recent sampled
traces. With --jaeger, mrctl fetches the trace from Jaeger instead, including client
spans. The command exits with code 1 if the trace is not found.`,
		Example: cli.FormatExamples(
			"mrctl trace 4bf92f3577b34da6a3ce929d0e0e4736",
			"mrctl trace 4bf92f3577b34da6a3ce929d0e0e4736 --jaeger http://127.0.0.1:16686",
		),
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			id := strings.ToLower(args[0])
			if _, ok := trace.ParseID(id); !ok {
				return cli.UsageError(fmt.Errorf("invalid trace ID %q: want 32 hexadecimal digits", args[0]))
			}

			t, err := findTrace(o, cmd, id, jaeger)
			if err != nil {
				return err
			}
			if o.OutputFormat == "json" {
				return o.PrintJSONOrText(cmd.OutOrStdout(), t, nil)
			}
			return t.draw(cmd.OutOrStdout(), timelineBarWidth())
		},
	}

	cmd.Flags().StringVar(&jaeger, "jaeger", "",
		"fetch the trace from the Jaeger query API at this `URL`, such as http://127.0.0.1:16686")
	return cmd
}

// findTrace fetches a trace from Jaeger if its URL is given, and otherwise from the nodes.
func findTrace(o *cli.Options, cmd *cobra.Command, traceID, jaegerURL string) (*SpanTree, error) {
	if jaegerURL != "" {
		if err := o.Validate(); err != nil {
			return nil, err
		}
		ctx, cancel := context.WithTimeout(cmd.Context(), o.Timeout)
		defer cancel()
		return fetchFromJaeger(ctx, jaegerURL, traceID)
	}

	var t *SpanTree
	err := o.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
		found, nodeErr := c.Trace(ctx, traceID)
		switch {
		case len(found) > 0 && nodeErr != nil:
			fmt.Fprintf(cmd.ErrOrStderr(), "mrctl: spans may be missing because some nodes did not return theirs: %v\n",
				nodeErr)
		case errors.Is(nodeErr, client.ErrUnreachable) && found == nil:
			return nodeErr
		case len(found) == 0 && nodeErr != nil:
			return fmt.Errorf("trace %s not found on any reachable node: %v", traceID, nodeErr)
		case len(found) == 0:
			return fmt.Errorf(
				"trace %s not found on any node: the trace was not sampled, or newer traces have evicted it", traceID)
		}

		t = spanTreeFromNodeResponses(traceID, found)
		return nil
	})
	return t, err
}

// SpanTree holds the spans of one trace. It is the JSON output of "mrctl trace".
type SpanTree struct {
	ID    string      `json:"trace_id"`
	Spans []traceSpan `json:"spans"` // sorted by start time
}

type traceSpan struct {
	ID             string         `json:"span_id"`
	ParentID       string         `json:"parent_span_id"` // empty for the root span
	Name           string         `json:"name"`
	ProcessName    string         `json:"process"`
	StartUnixNanos int64          `json:"start_unix_nano"`
	DurationNanos  int64          `json:"duration_nano"`
	Attributes     map[string]any `json:"attributes"`
	Links          []traceLink    `json:"links"`
	ErrorMessage   string         `json:"failure"`
}

type traceLink struct {
	TraceID string `json:"trace_id"`
	SpanID  string `json:"span_id"`
}

func spanTreeFromNodeResponses(id string, responses []*multiraftv1.GetTraceResponse) *SpanTree {
	t := &SpanTree{ID: id}
	for _, a := range responses {
		for _, s := range a.GetSpans() {
			span := traceSpan{
				ID:             fmt.Sprintf("%x", s.GetSpanId()),
				ParentID:       fmt.Sprintf("%x", s.GetParentSpanId()),
				Name:           s.GetName(),
				ProcessName:    fmt.Sprintf("node %d", a.GetNodeId()),
				StartUnixNanos: s.GetStartUnixNano(),
				DurationNanos:  s.GetEndUnixNano() - s.GetStartUnixNano(),
				Attributes:     map[string]any{},
				Links:          []traceLink{},
				ErrorMessage:   s.GetFailure(),
			}

			for _, attr := range s.GetAttributes() {
				switch v := attr.GetValue().(type) {
				case *multiraftv1.TraceAttribute_Text:
					span.Attributes[attr.GetKey()] = v.Text
				case *multiraftv1.TraceAttribute_Number:
					span.Attributes[attr.GetKey()] = v.Number
				}
			}

			for _, l := range s.GetLinks() {
				if c, d := trace.Parse(l); d == trace.Sampled {
					span.Links = append(span.Links, traceLink{c.ID(), fmt.Sprintf("%x", c.SpanID)})
				}
			}
			t.Spans = append(t.Spans, span)
		}
	}

	t.sortByStartTime()
	return t
}

// draw prints the trace with one line and one timeline bar per span.
func (t *SpanTree) draw(w io.Writer, columns int) error {
	d := newTimeline(t, columns)
	for _, line := range d.renderLines() {
		if _, err := fmt.Fprintln(w, line); err != nil {
			return err
		}
	}
	return nil
}
