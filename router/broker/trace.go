package broker

import (
	"bytes"
	"strconv"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/proto/trace"
)

const (
	// TraceparentKey is the gRPC metadata key and the record header that carry a W3C trace context.
	TraceparentKey = "traceparent"
	// spanLinksMax limits how many trace contexts from record headers an append's span links to.
	spanLinksMax            = 16
	otelMessagingSystemName = "multiraft"
)

// StartSpan starts the trace span of an append, or returns nil if the append is not sampled. The
// sampling decision comes from the item's trace context. If the item has none, it comes from a
// trace context in the record headers, and otherwise from this node's tracer.
func (s *Appender) StartSpan(it *multiraftv1.AppendItem) *trace.Span {
	parent, decision := trace.Parse(it.GetTraceparent())
	var links []trace.Context
	if decision == trace.Undecided && s.deps.Config.TraceFromRecordHeaders {
		parent, links, decision = traceContextsInHeaders(it)
	}
	if decision == trace.Dropped {
		return nil
	}

	span := s.deps.Config.Tracer.Start(trace.SpanAppend, parent)
	if span == nil {
		return nil
	}

	span.Link(links...)
	return span.As(trace.Server)
}

// SetSpanAttrs sets the OpenTelemetry messaging attributes and the Raft group on an append's span.
func (s *Appender) SetSpanAttrs(span *trace.Span, it *multiraftv1.AppendItem) *trace.Span {
	meta := s.deps.Backend.Table().Meta
	topic := strconv.FormatUint(it.GetTopicId(), 10)
	if t, ok := meta.Topic(it.GetTopicId()); ok {
		topic = t.GetName()
		span.Set(raftGroupAttr(t, it.GetPartition())...)
	}

	records := len(it.GetRecords().GetRecords())
	size := 0
	if batch := it.GetBatch(); batch != nil {
		size = len(batch)
		if info, err := recordbatch.ParseHeader(batch); err == nil {
			records = info.Count
		}
	}

	return span.Set(
		trace.Text(trace.AttrMessagingSystem, otelMessagingSystemName),
		trace.Text(trace.AttrMessagingOperation, "append"), trace.Text(trace.AttrMessagingType, "send"),
		trace.Text(trace.AttrDestination, topic),
		trace.Text(trace.AttrPartition, strconv.FormatUint(uint64(it.GetPartition()), 10)),
		trace.Number(trace.AttrBatchCount, records), trace.Number(trace.AttrBodyBytes, size))
}

// startBatchSpan starts the span of an append and sets its attributes. It returns nil if the append
// is not sampled. It looks for a trace context in the record headers of the decompressed batch.
func (s *Appender) startBatchSpan(it *multiraftv1.AppendItem, decompressed []byte) *trace.Span {
	if s.deps.Config.Tracer == nil {
		return nil
	}
	span := s.StartSpan(&multiraftv1.AppendItem{Content: &multiraftv1.AppendItem_Batch{Batch: decompressed}})
	if span != nil {
		s.SetSpanAttrs(span, it)
	}
	return span
}

func raftGroupAttr(t *metav1.Topic, partition uint32) []trace.Attr {
	if int64(partition) >= int64(len(t.GetPartitions())) {
		return nil
	}
	return []trace.Attr{trace.Number(trace.AttrGroup, t.GetPartitions()[partition].GetGroupId())}
}

// traceContextsInHeaders extracts the trace contexts from an item's record headers. The first
// sampled context becomes the parent, and the others become links.
func traceContextsInHeaders(
	it *multiraftv1.AppendItem,
) (parent trace.Context, links []trace.Context, d trace.Decision) {
	take := func(value []byte) {
		c, decision := trace.Parse(string(value))
		switch {
		case decision == trace.Undecided || decision == trace.Dropped && d != trace.Undecided:
		case decision == trace.Dropped:
			d = trace.Dropped
		case d != trace.Sampled:
			parent, d = c, trace.Sampled
		case c != parent && len(links) < spanLinksMax:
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
		return trace.Context{}, nil, trace.Undecided // validation rejects the batch later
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

// ReceiptAttrs returns the span attributes that describe the acknowledgment of an append.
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
