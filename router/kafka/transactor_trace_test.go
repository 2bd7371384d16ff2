package kafka_test

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/proto/trace"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// sampleAllTracer samples every trace, and discards the spans.
type sampleAllTracer struct{}

func (sampleAllTracer) Start(name string, parent trace.Context) *trace.Span {
	at := trace.Derive(name)
	if parent.Valid() {
		at.TraceID = parent.TraceID
	}
	return trace.New(name, at, parent.SpanID, time.Now(), nil)
}

// appendLinkCountKey is a special key in the span counts that wantSpans takes. Its value is not a
// number of spans. It is the expected number of links from a transaction's spans to the traces of
// its appends.
const appendLinkCountKey = "linked appends"

// wantSpans waits until the nodes have at least the given numbers of spans in a trace.
func (f *transactorFixture) wantSpans(traceID string, want map[string]int) {
	f.t.Helper()
	testkit.Eventually(f.t, "the trace is complete", func() error {
		// Use the test's context, because f.ctx would expire before Eventually makes its last
		// attempt.
		nodes, err := f.goClient.Trace(f.t.Context(), traceID)
		got := map[string]int{}
		for _, n := range nodes {
			for _, s := range n.GetSpans() {
				got[s.GetName()]++
				if s.GetName() == trace.SpanTransactionWrite {
					got[appendLinkCountKey] += len(s.GetLinks())
				}
			}
		}

		for name, n := range want { // order does not matter
			if got[name] < n {
				return errors.Join(err, fmt.Errorf("the trace has %v, want %v", got, want))
			}
		}
		return nil
	})
}

func testTransactorTrace(f *transactorFixture) {
	t := f.newTransactor(f.Client(client.Config{Tracer: sampleAllTracer{}}), client.TransactorConfig{})
	f.wantNextValue(f.newInputConsumer(t, client.ConsumerConfig{}, "a"), "a")
	var traceID string
	must(f.t, f.runTransaction(t, "a", func(tx *client.Tx) error {
		traceID = tx.TraceID()
		return nil
	}))
	f.wantSpans(traceID, map[string]int{
		trace.SpanTransactionCoordinate:                  1,
		trace.SpanTransactionAdd:                         3,
		trace.SpanTransactionBegin:                       3,
		trace.SpanAppend:                                 2,
		trace.SpanTransactionDecision:                    1,
		trace.SpanTransactionEnd:                         3,
		trace.SpanCommit:                                 12,
		"multiraft.v1.TransactionService/EndTransaction": 1,
	})
}

// A transaction's spans belong to the trace of its first record. In this test, the second record
// has no trace context, and the third belongs to another trace.
func testKafkaTransactionTrace(f *transactorFixture) {
	for name, versions := range transactionProtocols { // order does not matter
		parent := trace.Derive(f.name + name)
		producer := f.kafkaClient(append(slices.Clone(versions), kgo.TransactionalID(f.name+name),
			kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
		must(f.t, producer.BeginTransaction())
		must(f.t,
			producer.ProduceSync(f.ctx, &kgo.Record{
				Topic:   f.name,
				Headers: []kgo.RecordHeader{{Key: "traceparent", Value: []byte(parent.Traceparent())}},
			}).FirstErr())
		must(f.t, producer.ProduceSync(f.ctx, &kgo.Record{Topic: f.name, Partition: 1}).FirstErr())

		other := []kgo.RecordHeader{{Key: "traceparent", Value: []byte(trace.Derive("other").Traceparent())}}
		must(f.t, producer.ProduceSync(f.ctx, &kgo.Record{Topic: f.name, Partition: 1, Headers: other}).FirstErr())
		must(f.t, producer.EndTransaction(f.ctx, kgo.TryAbort))
		f.wantSpans(parent.ID(), map[string]int{
			trace.SpanTransactionCoordinate: 1,
			trace.SpanTransactionAdd:        1,
			trace.SpanTransactionBegin:      2,
			trace.SpanAppend:                1,
			trace.SpanTransactionWrite:      2,
			appendLinkCountKey:              1,
			trace.SpanTransactionDecision:   1,
			trace.SpanTransactionEnd:        2,
		})
	}
}
