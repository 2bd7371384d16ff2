package kafka

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/broker"
	"github.com/multiraftd/multiraftd/transport/guard"
)

const (
	fetchBytesMax = 8 << 20          // of one answer, but for a batch that is larger alone
	fetchWaitMax  = 30 * time.Second // for records
	// gatherInterval is how long a Fetch that wants more than there is waits at least until it looks again: each time it reads anew.
	gatherInterval = 20 * time.Millisecond
)

// fetched is a partition that a Fetch names.
type fetched struct {
	topic     string
	partition int32
	bytesMax  int32
	offset    raftcore.Offset
}

// fetching is a Fetch under way. There are no sessions (KIP-227): each request names all that it wants.
type fetching struct {
	*recordHandler
	conn               *conn
	req                *kmsg.FetchRequest
	client             string // what it calls itself
	wants              []fetched
	bytesMin, bytesMax int
	wait               time.Duration
}

func (h *recordHandler) fetch(_ context.Context, c *conn, r kmsg.Request) answer {
	req := r.(*kmsg.FetchRequest)
	if req.SessionEpoch > 0 {
		return func(context.Context) kmsg.Response {
			resp := kmsg.NewPtrFetchResponse()
			resp.ErrorCode = kerr.FetchSessionIDNotFound.Code
			return resp
		}
	}
	f := &fetching{recordHandler: h, conn: c, req: req, client: text(c.client), bytesMin: int(req.MinBytes), bytesMax: min(int(req.MaxBytes), fetchBytesMax),
		wait: min(fetchWaitMax, time.Duration(max(0, req.MaxWaitMillis))*time.Millisecond)}
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			f.wants = append(f.wants, fetched{t.Topic, p.Partition, p.PartitionMaxBytes, raftcore.Offset(p.FetchOffset)})
		}
	}
	return f.answer
}

// answer waits until there is enough to say, or the client's time is up.
func (f *fetching) answer(ctx context.Context) kmsg.Response {
	who := broker.Fetcher{Client: f.client, Host: guard.Host(ctx), Conn: f.conn.RemoteAddr().String()}
	for _, want := range f.wants {
		if led, err := f.auth.led(ctx, f.req, want.topic, want.partition); err == nil { // else it is refused below
			led.FetchedBy(who, want.offset)
		}
	}
	f.bytesMax = f.broker.Quotas().AtOnce(ctx, access.Reads, f.bytesMax)
	waiting, cancel := context.WithTimeout(ctx, f.wait)
	defer cancel()
	for {
		if owed := f.broker.Quotas().Owed(ctx, access.Reads); owed > 0 {
			return f.empty(ctx, owed)
		}
		if f.conn.reserve(ctx, fetchBytesMax) != nil {
			return nil // the connection has ended
		}
		pass := f.read(ctx, false)
		f.shrink(pass.bytes)
		if pass.failed || pass.full || pass.bytes >= max(1, f.bytesMin) || waiting.Err() != nil {
			return f.charge(ctx, pass)
		}
		pass.resp.release()
		f.shrink(0)
		f.pause(waiting, pass)
		select {
		case <-f.broker.Stopping():
			return pass.resp
		default:
		}
	}
}

// shrink gives back what was reserved beyond so many bytes.
func (f *fetching) shrink(bytes int) {
	beyond := max(0, f.conn.answering-bytes)
	f.conn.out.Give(beyond)
	f.conn.answering -= beyond
}

// pause waits for more than a pass has found.
func (f *fetching) pause(ctx context.Context, p *pass) {
	if p.bytes > 0 {
		gather, cancel := context.WithTimeout(ctx, gatherInterval)
		defer cancel()
		<-gather.Done()
	}
	f.broker.Await(ctx, p.ends)
}

// pass is one look at all partitions of a Fetch.
type pass struct {
	resp   *fetchedRecords
	bytes  int
	full   bool             // nothing more is read
	failed bool             // for some partition: the client should know at once
	ends   []broker.Awaited // what comes next in each of them
}

// read reads what there is, or, as a full answer, only where the partitions begin and end.
func (f *fetching) read(ctx context.Context, full bool) *pass {
	p := &pass{resp: &fetchedRecords{FetchResponse: kmsg.NewPtrFetchResponse()}, full: full}
	for _, want := range f.wants {
		got, records := f.readOne(ctx, want, p)
		p.resp.records = append(p.resp.records, records)
		if n := len(p.resp.Topics); n == 0 || p.resp.Topics[n-1].Topic != want.topic {
			t := kmsg.NewFetchResponseTopic()
			t.Topic = want.topic
			p.resp.Topics = append(p.resp.Topics, t)
		}
		t := &p.resp.Topics[len(p.resp.Topics)-1]
		t.Partitions = append(t.Partitions, got)
		p.failed = p.failed || got.ErrorCode != 0
	}
	return p
}

// readOne reads of one partition what there is room for: at least one batch, if it is the first of the answer.
func (f *fetching) readOne(ctx context.Context, want fetched, p *pass) (got kmsg.FetchResponseTopicPartition, chunk broker.Records) {
	got = kmsg.NewFetchResponseTopicPartition()
	got.Partition, got.HighWatermark, got.LastStableOffset, got.LogStartOffset = want.partition, -1, -1, -1
	led, err := f.auth.led(ctx, f.req, want.topic, want.partition)
	switch {
	case err != nil:
	case p.full:
		chunk.LogStart, chunk.HighWatermark, err = led.Bounds(ctx)
	default:
		chunk, err = led.Read(ctx, want.offset, max(0, min(int(want.bytesMax), f.bytesMax-p.bytes)))
	}
	if err != nil {
		got.ErrorCode = codeOf(err)
		return got, broker.Records{}
	}
	got.HighWatermark, got.LastStableOffset, got.LogStartOffset = int64(chunk.HighWatermark), int64(chunk.HighWatermark), int64(chunk.LogStart)
	if p.full || !p.take(chunk.Batches, f.bytesMax) {
		chunk.Release()
		return got, broker.Records{}
	}
	p.ends = append(p.ends, broker.Awaited{Led: led, Offset: chunk.Next})
	return got, chunk
}

// take makes batches part of the answer, unless they are too many: the client asks for them again, and for the partitions after it.
func (p *pass) take(batches [][]byte, most int) bool {
	size := 0
	for _, b := range batches {
		size += len(b)
	}
	if p.bytes > 0 && p.bytes+size > most {
		p.full = true
		return false
	}
	p.bytes += size
	p.full = p.bytes >= most
	return true
}
