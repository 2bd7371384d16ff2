package broker

import (
	"testing"
	"time"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/proto/trace"
	"github.com/multiraftd/multiraftd/router/broker/request"
)

// fakeTracer samples every span that has a parent. It samples root spans only if sampleRoots is
// true.
type fakeTracer struct {
	sampleRoots bool
	spanCount   int
}

func (s *fakeTracer) Start(name string, parent trace.Context) *trace.Span {
	if !parent.Valid() && !s.sampleRoots {
		return nil
	}
	s.spanCount++
	return trace.New(name, trace.Context{TraceID: [16]byte{1}, SpanID: [8]byte{byte(s.spanCount)}}, parent.SpanID,
		time.Time{}, nil)
}

func TestUnsampledAppendDoesNotAllocate(t *testing.T) {
	s := newBroker(t, request.Config{Tracer: &fakeTracer{}}).Appender
	it := &multiraftv1.AppendItem{TopicId: 1, Content: &multiraftv1.AppendItem_Batch{Batch: make([]byte, 1024)}}
	if per := testing.AllocsPerRun(100, func() {
		if s.deps.Proposer.StartDispatchSpan(s.StartSpan(it)) != nil || s.startBatchSpan(it, it.GetBatch()) != nil {
			t.Error("an unsampled append started a span, want none")
		}
	}); per != 0 {
		t.Errorf("tracing an unsampled append made %v allocations, want 0", per)
	}
}

const (
	sampledTraceparentA  = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"
	sampledTraceparentB  = "00-1bf7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"
	unsampledTraceparent = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-00"
)

func TestAppendSpanUsesRecordHeaderTraceContext(t *testing.T) {
	t.Parallel()
	header := func(values ...string) []recordbatch.Record {
		var records []recordbatch.Record
		for _, v := range values {
			records = append(records, recordbatch.Record{
				Headers: []recordbatch.Header{
					{Key: "other", Value: []byte(sampledTraceparentB)},
					{Key: TraceparentKey, Value: []byte(v)},
				},
			})
		}
		return records
	}

	for _, c := range []struct {
		name, own string
		records   []recordbatch.Record
		headers   bool
		sampled   bool
		parent    string
		links     int
	}{
		{"none", "", nil, true, false, "", 0},
		{"its own", sampledTraceparentA, header(sampledTraceparentB), true, true, sampledTraceparentA, 0},
		{"its own, which is not sampled", unsampledTraceparent, header(sampledTraceparentB), true, false, "", 0},
		{"a record's", "", header(sampledTraceparentB), true, true, sampledTraceparentB, 0},
		{"two records'", "", header(sampledTraceparentB, sampledTraceparentA, sampledTraceparentA), true, true,
			sampledTraceparentB, 2},
		{"a record's that is not sampled", "", header(unsampledTraceparent), true, false, "", 0},
		{"one record's of two",
			"", header(unsampledTraceparent, sampledTraceparentA), true, true, sampledTraceparentA, 0},
		{"a record's, with header search disabled", "", header(sampledTraceparentB), false, false, "", 0},
		{"what can't be read", "00-0", header("junk"), true, false, "", 0},
	} {
		for _, encoded := range []bool{true, false} {
			it := &multiraftv1.AppendItem{TopicId: 1, Traceparent: c.own}
			setItemRecords(t, it, c.records, encoded)
			s := newBroker(t, request.Config{Tracer: &fakeTracer{}, TraceFromRecordHeaders: c.headers}).Appender
			span := s.StartSpan(it)
			if (span != nil) != c.sampled {
				t.Errorf("%s, encoded %v: StartSpan() sampled = %v, want %v", c.name, encoded, span != nil, c.sampled)
				continue
			}

			want, _ := trace.Parse(c.parent)
			if span != nil && (span.Parent != want.SpanID || len(span.Links) != c.links) {
				t.Errorf("%s, encoded %v: StartSpan() = parent %x, links %v, want parent %x and %d links",
					c.name, encoded, span.Parent, span.Links, want.SpanID, c.links)
			}
		}
	}
}

func setItemRecords(t *testing.T, it *multiraftv1.AppendItem, records []recordbatch.Record, encoded bool) {
	if !encoded || len(records) == 0 {
		list := &multiraftv1.RecordList{}
		for _, r := range records {
			w := &multiraftv1.Record{}
			for _, h := range r.Headers {
				w.Headers = append(w.Headers, &multiraftv1.Header{Key: h.Key, Value: h.Value})
			}
			list.Records = append(list.Records, w)
		}

		it.Content = &multiraftv1.AppendItem_Records{Records: list}
		return
	}

	batch, err := recordbatch.Encode(nil, recordbatch.None, records)
	if err != nil {
		t.Fatal(err)
	}
	it.Content = &multiraftv1.AppendItem_Batch{Batch: batch}
}
