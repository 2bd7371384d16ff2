package objstore

import (
	"context"
	"io"
	"time"
)

// Store is an object store. Names are paths with slashes. The methods must be safe for concurrent
// use, and must return when ctx is done.
type Store interface {
	// String identifies the store. It must be the same on all nodes, and must contain no secret.
	String() string
	// PutObject creates or replaces an object atomically and durably.
	PutObject(ctx context.Context, name string, data []byte) error
	// ReadRange returns exactly length bytes. The error matches [io/fs.ErrNotExist] only if the object
	// does not exist, and [io.EOF] only if it is too short.
	ReadRange(ctx context.Context, name string, offset, length int64) ([]byte, error)
	// Get opens a whole object, and returns its size. The error matches [io/fs.ErrNotExist] only if the
	// object does not exist.
	Get(ctx context.Context, name string) (io.ReadCloser, int64, error)
	// ListPrefix calls each for every object under a prefix that ends in a slash. It returns the first
	// error of each.
	ListPrefix(ctx context.Context, prefix string, each func(name string) error) error
	// Remove deletes an object, and succeeds if there is none.
	Remove(ctx context.Context, name string) error
}

// File is an entry in the listing of a whole store.
type File struct {
	Name     string
	Modified time.Time
	Bytes    int64
}

type progressKey struct{}

// WithProgress returns a context for which [ReportProgress] calls report.
func WithProgress(ctx context.Context, report func()) context.Context {
	return context.WithValue(ctx, progressKey{}, report)
}

// ReportProgress signals that a long upload or listing has advanced, or that a request is retried, so
// that the caller does not cancel it as stalled.
func ReportProgress(ctx context.Context) {
	if report, ok := ctx.Value(progressKey{}).(func()); ok {
		report()
	}
}
