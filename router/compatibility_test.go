//lint:file-ignore SA1019 released programs call the deprecated methods

package router_test

import (
	"context"

	"github.com/multiraftd/multiraftd/router"
)

// This function is a compile-time check that the methods reachable through router.Services keep
// their released signatures. A program can call these methods without importing the packages that
// declare them.
func _(ctx context.Context, s *router.Services) (int, []any) {
	d := s.Direct(0)
	l, errLed := d.Led("topic", 0)
	appending, errAppend := l.Append(ctx, nil)
	receipt, errWait := appending.Wait(ctx)
	records, errRead := l.Read(ctx, 0, 1)
	start, high, errBounds := l.Bounds(ctx)
	currentStart, currentHigh, errCurrent := l.CurrentBounds(ctx)
	return d.RecordBytesMax(), []any{
		errLed, errAppend, receipt, errWait, records, errRead, start, high, errBounds, currentStart,
		currentHigh, errCurrent,
	}
}
