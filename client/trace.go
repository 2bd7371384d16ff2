package client

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/trace"
)

// startAppendSpan starts the span for a batch. It returns nil if the batch is not sampled.
func (c *Client) startAppendSpan(topic string, partition uint32, records int, parent trace.Context) *trace.Span {
	if c.cfg.Tracer == nil {
		return nil
	}

	span := c.cfg.Tracer.Start(trace.SpanClientAppend, parent)
	if span == nil {
		return nil
	}

	return span.As(trace.Producer).Set(
		trace.Text(trace.AttrMessagingSystem, "multiraft"), trace.Text(trace.AttrMessagingOperation, "append"),
		trace.Text(trace.AttrMessagingType, "send"),
		trace.Text(trace.AttrDestination, topic),
		trace.Text(trace.AttrPartition, strconv.FormatUint(uint64(partition), 10)),
		trace.Number(trace.AttrBatchCount, records))
}

func endAppendSpan(span *trace.Span, r Receipt, err error) {
	if span == nil {
		return
	}
	if err == nil {
		span.Set(trace.Number(trace.AttrOffset, r.Offset), trace.Number(trace.AttrTerm, r.Term),
			trace.Number(trace.AttrIndex, r.Index))
	}

	span.Fail(err)
	span.End()
}

// traceBatch starts a trace span for b when b is first sent. Retries belong to the same span. A
// batch in a transaction is traced only if the transaction is traced.
func (p *Producer) traceBatch(b *batch) {
	if b.traceSamplingDecided || p.transactionalID != "" && !p.transactionTrace.Valid() {
		return
	}
	b.traceSamplingDecided = true
	b.span = p.client.startAppendSpan(p.topic, b.queue.partition, b.ack.Records, p.transactionTrace)
	b.ack.TraceID = b.span.At().ID()
}

// Trace queries every node for its spans of a trace, and returns the responses that contain spans.
// If some nodes do not respond, Trace returns the other responses together with an error that names
// those nodes.
func (c *Client) Trace(ctx context.Context, id string) ([]*multiraftv1.GetTraceResponse, error) {
	st, err := c.ClusterStatus(ctx)
	if err != nil {
		return nil, err
	}

	responses := make([]*multiraftv1.GetTraceResponse, len(st.GetNodes()))
	errs := make([]error, len(st.GetNodes()))
	var wg sync.WaitGroup
	for i, n := range st.GetNodes() {
		wg.Go(func() {
			resp, err := c.rpcClient.getTrace(ctx, n.GetClientAddr(), id)
			responses[i] = resp
			if err != nil {
				errs[i] = fmt.Errorf("get spans from node %d: %w", n.GetNodeId(), err)
			}
		})
	}

	wg.Wait()
	var found []*multiraftv1.GetTraceResponse
	for _, a := range responses {
		if len(a.GetSpans()) > 0 {
			found = append(found, a)
		}
	}
	return found, errors.Join(errs...)
}

func (c *rpcClient) getTrace(ctx context.Context, addr, id string) (*multiraftv1.GetTraceResponse, error) {
	conn, err := c.getOrCreateConn(addr)
	if err != nil {
		return nil, err
	}

	ctx, cancel := context.WithTimeout(ctx, rpcAttemptTimeout)
	defer cancel()

	resp, err := multiraftv1.NewAdminServiceClient(conn).GetTrace(ctx, &multiraftv1.GetTraceRequest{TraceId: id})
	if err != nil {
		return nil, errorFromStatus("trace "+id, err)
	}
	return resp, nil
}
