package cost

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/multiraftd/multiraftd/internal/async"
)

// BacklogReader reads a whole topic with almost no CPU time. Nothing may write to the topic meanwhile.
type BacklogReader struct {
	// Options may change between calls of ReadAll.
	Options  ReadOptions
	fetchers []*fetcher
}

// NewBacklogReader returns a reader with the given number of connections per leader, which divide its
// partitions. They are closed when ctx is done.
func NewBacklogReader(
	ctx context.Context, admin *kgo.Client, topic string, connections int, o ReadOptions,
) (*BacklogReader, error) {
	leaders, err := findLeaders(ctx, admin, []string{topic})
	if err != nil {
		return nil, fmt.Errorf("finding the leaders of %s: %w", topic, err)
	}

	ends, err := kadm.NewClient(admin).ListEndOffsets(ctx, topic)
	if err := errors.Join(err, ends.Error()); err != nil {
		return nil, fmt.Errorf("listing the end offsets of %s: %w", topic, err)
	}

	for _, l := range leaders {
		for _, p := range l.partitions {
			p.endOffset = ends[topic][p.index].Offset
		}
	}
	return newBacklogReader(ctx, divideLeaders(leaders, connections), o)
}

func newBacklogReader(ctx context.Context, leaders []leader, o ReadOptions) (*BacklogReader, error) {
	r := &BacklogReader{Options: o}
	for _, l := range leaders {
		f, err := newFetcher(ctx, l)
		if err != nil {
			return nil, err
		}
		r.fetchers = append(r.fetchers, f)
	}
	return r, nil
}

// ReadAll reads every batch once, and returns their size in bytes.
func (r *BacklogReader) ReadAll(ctx context.Context) (int, error) {
	var total atomic.Int64
	err := async.Try(ctx, len(r.fetchers), len(r.fetchers), func(_ context.Context, i int) error {
		bytes, err := r.fetchers[i].readAll(r.Options)
		total.Add(int64(bytes))
		return err
	})
	return int(total.Load()), err
}
