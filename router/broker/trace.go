package broker

import (
	"bytes"
	"context"
	"strconv"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/proto/trace"
)

const (
	// TraceparentKey is both the metadata of a call and the header of a record in which W3C Trace Context travels.
	TraceparentKey = "traceparent"
	// recordLinksMax bounds how many traces of the records of one batch its append names.
	recordLinksMax  = 16
	messagingSystem = "multiraft"
)

// StartSpan decides whether an item is sampled: by its caller, by who made its records, or by this node. nil = it is not.
func (s *Appender) StartSpan(it *multiraftv1.AppendItem) *trace.Span {
	parent, decision := trace.Parse(it.GetTraceparent())
	var links []trace.Context
	if decision == trace.Undecided && s.cfg.TraceHeaders {
		parent, links, decision = recordContexts(it)
	}
	if decision == trace.Dropped {
		return nil
	}
	span := s.cfg.Tracer.Start(trace.SpanAppend, parent)
	if span == nil {
		return nil
	}
	span.Link(links...)
	return span.As(trace.Server)
}

// DescribeSpan says what an append is about, in OpenTelemetry's words and ours.
func (s *Appender) DescribeSpan(span *trace.Span, it *multiraftv1.AppendItem) *trace.Span {
	meta := s.core.Table().Meta
	topic := strconv.FormatUint(it.GetTopicId(), 10)
	if t, ok := meta.Topic(it.GetTopicId()); ok {
		topic = t.GetName()
		span.Set(groupAttr(t, it.GetPartition())...)
	}
	records, size := len(it.GetRecords().GetRecords()), 0
	if batch := it.GetBatch(); batch != nil {
		size = len(batch)
		if info, err := recordbatch.ParseHeader(batch); err == nil {
			records = info.Count
		}
	}
	return span.Set(
		trace.Text(trace.AttrMessagingSystem, messagingSystem), trace.Text(trace.AttrMessagingOperation, "append"), trace.Text(trace.AttrMessagingType, "send"),
		trace.Text(trace.AttrDestination, topic), trace.Text(trace.AttrPartition, strconv.FormatUint(uint64(it.GetPartition()), 10)),
		trace.Number(trace.AttrBatchCount, records), trace.Number(trace.AttrBodyBytes, size))
}

// traceBatch begins the span of an append, if it is sampled. Who made the records may have said so in their headers.
func (s *Appender) traceBatch(it *multiraftv1.AppendItem, plain []byte) *trace.Span {
	if s.cfg.Tracer == nil {
		return nil
	}
	span := s.StartSpan(&multiraftv1.AppendItem{Content: &multiraftv1.AppendItem_Batch{Batch: plain}})
	if span != nil {
		s.DescribeSpan(span, it)
	}
	return span
}

func groupAttr(t *metav1.Topic, partition uint32) []trace.Attr {
	if int64(partition) >= int64(len(t.GetPartitions())) {
		return nil
	}
	return []trace.Attr{trace.Number(trace.AttrGroup, t.GetPartitions()[partition].GetGroupId())}
}

// recordContexts finds the contexts in the headers of an item's records: the first sampled one is the parent, others
// are links.
func recordContexts(it *multiraftv1.AppendItem) (parent trace.Context, links []trace.Context, d trace.Decision) {
	take := func(value []byte) {
		c, decision := trace.Parse(string(value))
		switch {
		case decision == trace.Undecided || decision == trace.Dropped && d != trace.Undecided:
		case decision == trace.Dropped:
			d = trace.Dropped
		case d != trace.Sampled:
			parent, d = c, trace.Sampled
		case c != parent && len(links) < recordLinksMax:
			links = append(links, c)
		}
	}
	for _, r := range it.GetRecords().GetRecords() {
		for _, h := range r.GetHeaders() {
			if h.GetKey() == TraceparentKey {
				take(h.GetValue())
			}
		}
	}
	batch := it.GetBatch()
	if !bytes.Contains(batch, []byte(TraceparentKey)) {
		return parent, links, d
	}
	records, err := recordbatch.Decode(batch)
	if err != nil {
		return trace.Context{}, nil, trace.Undecided // it will be refused, with a reason
	}
	for i := range records {
		for _, h := range records[i].Headers {
			if h.Key == TraceparentKey {
				take(h.Value)
			}
		}
	}
	return parent, links, d
}

// ReceiptAttrs are what an acknowledgement says.
func ReceiptAttrs(r *multiraftv1.Receipt) []trace.Attr {
	attrs := []trace.Attr{
		trace.Number(trace.AttrTerm, r.GetTerm()), trace.Number(trace.AttrIndex, r.GetIndex()),
		trace.Number(trace.AttrOffset, r.GetFirstOffset()), trace.Number(trace.AttrFsynced, r.GetFsyncedReplicas()),
	}
	if r.GetDuplicate() {
		attrs = append(attrs, trace.Text(trace.AttrDuplicate, "true"))
	}
	return attrs
}

// spanKey is where a sampled call's span is in its context.
type spanKey struct{}

// SpanOf returns the span of the call that ctx belongs to; nil = it is not sampled.
func SpanOf(ctx context.Context) *trace.Span {
	span, _ := ctx.Value(spanKey{}).(*trace.Span)
	return span
}

// WithSpan returns a context that carries the span of a sampled call.
func WithSpan(ctx context.Context, span *trace.Span) context.Context {
	return context.WithValue(ctx, spanKey{}, span)
}
