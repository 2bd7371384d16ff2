package mirror

import (
	"bytes"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// load writes in the background.
type load struct {
	t          *testing.T
	isStopping atomic.Bool
	writers    sync.WaitGroup
	ctx        context.Context
	// cancel abandons the rounds in progress.
	cancel context.CancelFunc
}

func newLoad(t *testing.T) *load {
	l := &load{t: t}
	l.ctx, l.cancel = context.WithCancel(t.Context())
	return l
}

// repeat calls write with the rounds 0, 1, 2 and so on, until stop is called.
func (l *load) repeat(write func(ctx context.Context, round int) error) {
	l.t.Cleanup(l.stop)
	l.writers.Go(func() {
		var err error
		for round := 0; err == nil && !l.isStopping.Load(); round++ {
			err = write(l.ctx, round)
		}

		if err != nil && l.ctx.Err() == nil {
			l.t.Errorf("write to the source: %v", err)
		}
	})
}

// stop waits for the rounds in progress.
func (l *load) stop() {
	l.isStopping.Store(true)
	l.writers.Wait()
}

// variedRecords returns compressible records with null and empty fields, repeated headers, and
// timestamps that are out of order.
func variedRecords(round, partitions int) (records []*kgo.Record) {
	for i := range 10 {
		id := fmt.Appendf(nil, "%d-%d", round, i)
		records = append(records, &kgo.Record{
			Partition: int32(i % partitions),
			Timestamp: time.Now().Add(-time.Duration(i*7%10) * time.Minute),
			Key:       id,
			Value:     bytes.Repeat(id, 30),
			Headers:   []kgo.RecordHeader{{Key: "id", Value: id}, {Key: "id"}, {Value: []byte{}}},
		})
	}

	records[0].Key = nil
	records[1].Key = []byte{}
	records[2].Value = nil
	records[3].Value = []byte{}
	records[4].Headers = nil
	return records
}
