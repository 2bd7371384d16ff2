package remotestore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strings"
	"time"

	"github.com/multiraftd/multiraftd/internal/objstore"
	"github.com/multiraftd/multiraftd/internal/remoteformat"
	"github.com/multiraftd/multiraftd/raftcore/tiering"
)

// A request may take requestTimeout, plus the time to transfer its data at bytesPerSecondMin.
const (
	requestTimeout    = 20 * time.Second
	bytesPerSecondMin = 2 << 20
)

// Bucket implements tiering.Bucket with the objects of one cluster.
type Bucket struct {
	ctx    context.Context
	store  objstore.Store
	prefix string
}

// NewBucket returns a Bucket whose requests end when ctx is done.
func NewBucket(ctx context.Context, store objstore.Store, clusterID string) *Bucket {
	return &Bucket{ctx, store, clusterID + "/"}
}

// Put implements tiering.Bucket.
func (b *Bucket) Put(name string, data []byte) error {
	return b.withDeadline(int64(len(data)), func(ctx context.Context, _ *time.Timer) error {
		return b.store.PutObject(ctx, b.prefix+name, data)
	})
}

// GetRange implements tiering.Bucket.
func (b *Bucket) GetRange(name string, offset, length int64) (data []byte, err error) {
	err = b.withDeadline(length, func(ctx context.Context, _ *time.Timer) (err error) {
		data, err = b.store.ReadRange(ctx, b.prefix+name, offset, length)
		return err
	})

	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, tiering.ErrObjectMissing
	case errors.Is(err, io.EOF):
		return nil, fmt.Errorf("%w: it has fewer than %d bytes", tiering.ErrObjectCorrupt, offset+length)
	}
	return data, err
}

// Get implements remoteformat.Files.
func (b *Bucket) Get(name string) (data []byte, err error) {
	err = b.withDeadline(0, func(ctx context.Context, deadline *time.Timer) error {
		content, size, err := b.store.Get(ctx, b.prefix+name)
		if err != nil {
			return err
		}

		deadline.Reset(timeoutFor(size))
		data, err = remoteformat.ReadFile(content, size)
		return err
	})
	return data, err
}

// List implements tiering.Bucket. The deadline applies to the wait for each name.
func (b *Bucket) List(prefix string, each func(name string) error) error {
	return b.withDeadline(0, func(ctx context.Context, deadline *time.Timer) error {
		return b.store.ListPrefix(ctx, b.prefix+prefix, func(name string) error {
			if !strings.HasPrefix(name, b.prefix+prefix) { // the caller may delete what is listed
				return fmt.Errorf("the listing of %s has the object %.200q", b.prefix+prefix, name)
			}

			deadline.Stop()
			defer deadline.Reset(requestTimeout)
			return each(name[len(b.prefix):])
		})
	})
}

// Delete implements tiering.Bucket.
func (b *Bucket) Delete(name string) error {
	return b.withDeadline(0, func(ctx context.Context, _ *time.Timer) error {
		return b.store.Remove(ctx, b.prefix+name)
	})
}

func (b *Bucket) withDeadline(bytes int64, request func(context.Context, *time.Timer) error) error {
	ctx, cancel := context.WithCancelCause(b.ctx)
	defer cancel(nil)

	timeout := timeoutFor(bytes)
	deadline := time.AfterFunc(timeout, func() {
		cancel(fmt.Errorf("the object store did not respond within %v", timeout))
	})
	defer deadline.Stop()

	err := request(ctx, deadline)
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

func timeoutFor(bytes int64) time.Duration {
	return requestTimeout + time.Duration(bytes/bytesPerSecondMin)*time.Second
}
