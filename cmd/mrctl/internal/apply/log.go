package apply

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/multiraftd/multiraftd/client"
)

const (
	appendBytesMax    = 512 << 10 // a batch can exceed this size by one entry
	appendAttemptsMax = 3
)

// logValue is the latest value of a key in RecordTopic.
type logValue struct {
	data   []byte
	offset int64
}

// recordLog reads and writes partition 0 of RecordTopic as a key-value store.
type recordLog struct {
	client  *client.Client
	timeout time.Duration

	values map[string]logValue // as of the latest refresh
	next   client.Position
}

// refresh reads the records that were appended since the previous call. It is linearizable.
func (l *recordLog) refresh(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, l.timeout)
	defer cancel()

	reader, err := l.client.NewReader(ctx, RecordTopic, client.ReadConfig{From: l.next, Uncommitted: true})
	if err != nil {
		return fmt.Errorf("read topic %s: %w", RecordTopic, err)
	}
	defer reader.Close()

	for r, err := range reader.All(ctx) {
		if err != nil {
			return fmt.Errorf("read topic %s: %w", RecordTopic, err)
		}

		if len(r.Value) == 0 {
			delete(l.values, string(r.Key))
		} else {
			l.values[string(r.Key)] = logValue{data: r.Value, offset: r.Offset}
		}
		l.next = client.Offset(r.Offset + 1)
	}
	return nil
}

// keyValue is a write to RecordTopic. A nil value deletes the key.
type keyValue struct {
	key   string
	value []byte
}

// put stores the values in order, in one batch.
func (l *recordLog) put(ctx context.Context, writes ...keyValue) (err error) {
	ctx, cancel := context.WithTimeout(ctx, l.timeout)
	defer cancel()

	var batch []client.Record
	for _, w := range writes {
		batch = append(batch, client.Record{Key: []byte(w.key), Value: w.value})
	}

	// A duplicate is harmless, so a leader change need not end the run.
	for range appendAttemptsMax {
		_, err = l.client.AppendOnce(ctx, RecordTopic, 0, batch...)
		if !errors.Is(err, client.OutcomeUnknown) || ctx.Err() != nil {
			break
		}
	}

	if err != nil {
		return fmt.Errorf("write to topic %s: %w", RecordTopic, err)
	}
	return nil
}
