package kafka

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/broker"
)

// recordHandler serves the requests that write, read and delete records, and look up offsets.
type recordHandler struct {
	broker *broker.Direct
	auth   *authorizer
}

// produceTimeoutMax bounds how long an append is waited for, whatever the client says. An append that has no end by then has had an
// outcome that nobody knows.
const produceTimeoutMax = 30 * time.Second

// batch is one batch of a Produce request, on its way.
type batch struct {
	partition int32
	appending *broker.Appending
	err       error // instead
}

// produce begins the appends of a request, in their order, and answers when all have ended.
func (h *recordHandler) produce(ctx context.Context, c *conn, r kmsg.Request) answer {
	req := r.(*kmsg.ProduceRequest)
	acks, patience := req.Acks, min(produceTimeoutMax, time.Duration(max(0, req.TimeoutMillis))*time.Millisecond)
	admitting, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	begun := make([][]batch, len(req.Topics))
	for i, t := range req.Topics {
		err := h.auth.mayTopic(ctx, req, t.Topic)
		for _, p := range t.Partitions {
			if err != nil {
				begun[i] = append(begun[i], batch{partition: p.Partition, err: err})
				continue
			}
			begun[i] = append(begun[i], h.append(admitting, t.Topic, p))
		}
	}
	muted := c.throttle(h.broker.Quotas().Owed(ctx, access.Appends))
	names := make([]string, len(req.Topics)) // and not the request, whose records are the replicas' now
	for i, t := range req.Topics {
		names[i] = t.Topic
	}
	return func(ctx context.Context) kmsg.Response {
		ctx, cancel := context.WithTimeout(ctx, patience)
		defer cancel()
		resp, failed := kmsg.NewPtrProduceResponse(), false
		for i, batches := range begun {
			t := kmsg.NewProduceResponseTopic()
			t.Topic = names[i]
			for _, b := range batches {
				p := b.end(ctx)
				t.Partitions, failed = append(t.Partitions, p), failed || p.ErrorCode != 0
			}
			resp.Topics = append(resp.Topics, t)
		}
		resp.ThrottleMillis = millisUntil(muted)
		if acks != 0 {
			return resp
		}
		if failed { // who wants no answer learns by this that something is wrong, and asks where the leaders are
			_ = c.Conn.Close()
		}
		return nil
	}
}

func (h *recordHandler) append(ctx context.Context, topic string, p kmsg.ProduceRequestTopicPartition) batch {
	b := batch{partition: p.Partition}
	led, err := h.broker.Led(topic, p.Partition)
	if err == nil {
		b.appending, err = led.Append(ctx, p.Records)
	}
	b.err = err
	return b
}

// end waits for the end of a batch.
func (b *batch) end(ctx context.Context) kmsg.ProduceResponseTopicPartition {
	p := kmsg.NewProduceResponseTopicPartition()
	p.Partition, p.BaseOffset = b.partition, -1
	err := b.err
	if err == nil {
		var receipt *multiraftv1.Receipt
		receipt, err = b.appending.Wait(ctx)
		p.BaseOffset = receipt.GetFirstOffset()
	}
	if err != nil {
		p.BaseOffset, p.ErrorCode, p.ErrorMessage = -1, codeOf(err), kmsg.StringPtr(err.Error())
	}
	return p
}
