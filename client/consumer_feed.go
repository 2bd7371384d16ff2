package client

import (
	"context"
	"errors"

	"google.golang.org/grpc"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

// What nodes may send before the program wants it.
const (
	feedsBytes      = 64 << 20 // responses, of all partitions of a Consumer together, unless one batch of each has more
	feedBytesMin    = 64 << 10 // a response, however many partitions there are
	feedBytesMax    = 1 << 20  // and however few
	feedWindowBytes = 64 << 10 // on the way to a feed that waits for the program; gRPC takes no less
)

// feeds read the partitions of a Consumer, each in a goroutine of its own that has one response of a node. They pass batches on as they
// are stored: of all that waits for the program, only one batch is unpacked.
type feeds struct {
	client *Client
	out    chan chunk
	shares *shares
}

// chunk is a batch of a partition, or why there are no more.
type chunk struct {
	share *share
	batch []byte
	first int64 // of the offsets that are wanted
	end   int64 // from here on they are not; -1 = all are
	err   error
}

// run reads a partition until ctx ends, at first where it is led.
func (f *feeds) run(ctx context.Context, s *share, cfg ReadConfig, leader uint64) {
	r := &Reader{client: f.client, cfg: cfg, topic: s.topic, id: s.topicID, leader: leader, start: cfg.From, end: -1, cancel: func() {}}
	defer r.disconnect()
	r.rewound = func(to int64) { f.shares.rewind(s, to) }
	r.SkipTruncated(func(first, next int64) {
		f.client.cfg.Logger.Warn("multiraftd: retention deleted records before the consumer group read them", "topic", s.topic, "partition", s.partition, "from", first, "before", next)
	})
	for {
		c := f.next(ctx, s, r)
		if errors.Is(c.err, UnknownTopic) || errors.Is(c.err, UnknownPartition) {
			// The node has not heard of it yet, or it is gone: then the group will say so.
			r.err, c.err = nil, sleep(ctx, retryDelayMax)
			if c.err == nil {
				continue
			}
		}
		if ctx.Err() != nil {
			return
		}
		select {
		case f.out <- c:
		case <-ctx.Done():
			return
		}
		if c.err != nil {
			return
		}
	}
}

func (f *feeds) next(ctx context.Context, s *share, r *Reader) chunk {
	c := chunk{share: s}
	if !r.started {
		if c.err = r.begun(ctx); c.err != nil {
			return c
		}
		f.shares.begin(s, r.next)
	}
	c.batch, c.first, c.err = r.nextStored(ctx)
	c.end = r.end
	return c
}

// begun waits until it is known where reading begins.
func (r *Reader) begun(ctx context.Context) error {
	for !r.started && r.err == nil {
		if err := r.receive(ctx); err != nil {
			return err
		}
	}
	return r.err
}

// nextStored returns the next batch as it is stored, and the first of its offsets that was not passed before.
func (r *Reader) nextStored(ctx context.Context) (batch []byte, first int64, err error) {
	err = r.advance(ctx, func(b []byte) (taken bool, err error) {
		batch, first = b, r.next
		return r.pass(b)
	})
	return batch, first, err
}

// records unpacks a chunk.
func (c *chunk) records() ([]Record, error) {
	plain, err := inflated(c.batch)
	if err != nil {
		return nil, err
	}
	all, err := recordbatch.Decode(plain)
	if err != nil {
		return nil, err
	}
	for len(all) > 0 && all[0].Offset < c.first {
		all = all[1:]
	}
	for n := len(all); c.end >= 0 && n > 0 && all[n-1].Offset >= c.end; n-- {
		all = all[:n-1]
	}
	return all, nil
}

// apart is a client for many reads at once: its connections are its own, and little waits in them for a read that takes nothing. A node
// that is out of room closes such a connection, and nobody else notices.
func (c *Client) apart() *Client {
	cfg := c.cfg
	cfg.DialOptions = append(append([]grpc.DialOption{}, cfg.DialOptions...), grpc.WithStaticStreamWindowSize(feedWindowBytes))
	return newClient(cfg, c.dir, c.rpc.home)
}
