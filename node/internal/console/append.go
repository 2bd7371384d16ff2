package console

import (
	"crypto/rand"
	"fmt"
	"net/http"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/multiraftd/multiraftd/internal/recordtext"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/partitioner"
	"github.com/multiraftd/multiraftd/proto/trace"
	"github.com/multiraftd/multiraftd/router/access"
)

const appendOperation = "append-record" // in the audit log

// The formats of a key or a value. The empty format encodes it with the topic's schema, if there is one.
const (
	plainFormat = "plain"
	nullFormat  = "null"
)

var formatLabels = map[string]string{
	"": "schema, if the topic has one", plainFormat: "plain text", nullFormat: "null (tombstone)",
}

func (c *Console) appendForm(r *http.Request, v *visitor) (*formPage, error) {
	t, err := c.requestedTopic(r, v)
	if err != nil {
		return nil, err
	}
	return newAppendForm(t), nil
}

func newAppendForm(t *metav1.Topic) *formPage {
	formats := []string{"", plainFormat, nullFormat}
	return &formPage{
		Title:       "Append a record",
		Subject:     t.GetName(),
		SubmitLabel: "Append",
		SubmitURL:   topicURL("/append", t),
		CancelURL:   pageURL("/topic", "name", t.GetName()),
		Fields: []formField{
			{Name: "key", Label: "Key", Placeholder: "optional"},
			{Name: "partition", Label: "Partition", Type: "number", Placeholder: "by key"},
			{Name: "value", Label: "Value", Type: "textarea", Rows: 3},
			{
				Name: "headers", Label: "Headers", Type: "textarea", Rows: 2,
				Placeholder: "optional, one per line, such as source: checkout",
			},
			{Name: "key_format", Label: "Key format", Options: formats[:2], OptionLabels: formatLabels},
			{Name: "value_format", Label: "Value format", Options: formats, OptionLabels: formatLabels},
			{Name: "message", Label: "Protobuf message", Placeholder: "the first one"},
		},
	}
}

// appendRecord appends one record with tracing enabled, and returns the URL of that trace. If
// the form has no partition number, the record's key selects the partition. If the form has no key
// either, the record goes to partition 0.
func (c *Console) appendRecord(r *http.Request, v *visitor) (string, error) {
	t, err := c.requestedTopicForChange(r, v)
	if err != nil {
		return "", err
	}

	number, err := parseFormInt(r, "partition", 0, int64(len(t.GetPartitions()))-1)
	if err != nil {
		return "", err
	}

	// A browser submits every line break of a text area as CR LF.
	rec := &multiraftv1.Record{Value: []byte(strings.ReplaceAll(r.FormValue("value"), "\r\n", "\n"))}
	if key := r.FormValue("key"); key != "" {
		rec.Key = []byte(key)
	}
	if r.FormValue("value_format") == nullFormat {
		if len(rec.Value) > 0 {
			return "", usageError("nothing was appended: a tombstone has no value; clear it or change its format")
		}
		rec.Value = nil
	}
	if rec.Headers, err = parseHeaders(r.FormValue("headers")); err != nil {
		return "", err
	}
	if err := c.encodeRecord(v.ctx, r, t.GetName(), rec); err != nil {
		return "", err
	}
	if rec.Key != nil && strings.TrimSpace(r.FormValue("partition")) == "" {
		number = int64(partitioner.Of(rec.Key, len(t.GetPartitions())))
	}

	at := newTraceContext()
	target := fmt.Sprintf("topic:%s/%d", t.GetName(), number)
	resp, err := c.logClient.AppendOnce(v.contextForAction(appendOperation, target), &multiraftv1.AppendOnceRequest{
		Item: &multiraftv1.AppendItem{TopicId: t.GetTopicId(), Partition: uint32(number), Traceparent: at.Traceparent(),
			Content: &multiraftv1.AppendItem_Records{
				Records: &multiraftv1.RecordList{Records: []*multiraftv1.Record{rec}},
			}},
	})
	c.auditAppend(v, target, resp, err)
	if err != nil {
		return "", err
	}

	if !v.canListAllResources {
		// This visitor may not view the trace of the append, because that requires permission to
		// see all resources. Return to the topic's page instead.
		return pageURL("/topic", "name", t.GetName(), "done", "appended"), nil
	}

	offset := resp.GetReceipt().GetFirstOffset()
	return pageURL("/trace", "id", at.ID(), "topic", t.GetName(), "partition", number, "offset", offset), nil
}

// newTraceContext returns a random trace context. A request that carries a trace context is always
// traced.
func newTraceContext() (at trace.Context) {
	_, _ = rand.Read(at.TraceID[:]) // crypto/rand.Read never fails
	_, _ = rand.Read(at.SpanID[:])
	return at
}

// parseHeaders parses one record header per line, as "NAME: VALUE" or "NAME=VALUE". It ignores
// blank lines and the white space around a name or a value. A name may be repeated.
func parseHeaders(text string) (headers []*multiraftv1.Header, err error) {
	for i, line := range strings.Split(normalizeText(text), "\n") {
		if line = strings.TrimSpace(line); line == "" {
			continue
		}

		name, value, ok := recordtext.ParseHeader(line)
		if !ok {
			return nil, usageError(fmt.Sprintf(
				"nothing was appended: line %d of the headers must be text of the form NAME: VALUE, not %.40q",
				i+1, line))
		}

		headers = append(headers, &multiraftv1.Header{Key: name, Value: []byte(value)})
	}
	return headers, nil
}

// auditAppend logs the outcome of an append, without the record's contents. The services do not
// audit appends, but one that a person types is an administrative action. They do log a denial.
func (c *Console) auditAppend(v *visitor, target string, resp *multiraftv1.AppendOnceResponse, err error) {
	e := access.Event{Who: v.caller, Decision: access.Failed, Why: err, Operation: appendOperation, Target: target}
	switch status.Code(err) {
	case codes.PermissionDenied, codes.Unauthenticated:
		return
	case codes.OK:
		e.Decision = access.Done
		e.Details = fmt.Sprint("offset=", resp.GetReceipt().GetFirstOffset())
	case codes.Aborted, codes.Canceled, codes.DeadlineExceeded, codes.Internal, codes.Unknown:
		e.Decision = access.Unknown
	}

	e.Act = strings.TrimSpace(e.Operation + " " + e.Target + " " + e.Details)
	c.cfg.Authorizer.Note(e)
}
