package router_test

import (
	"context"

	"github.com/multiraftd/multiraftd/router"
)

// A program can reach these methods through router.Services without importing the package that
// declares them. This function does not compile if one of their released signatures changes.
func _(ctx context.Context, s *router.Services) (int, []any) {
	d := s.Direct(0)
	l, errLed := d.Led("topic", 0)
	appending, errAppend := l.Append(ctx, nil)
	receipt, errWait := appending.Wait(ctx)
	records, errRead := l.Read(ctx, 0, 1)
	start, high, errBounds := l.Bounds(ctx)
	currentStart, currentHigh, errCurrent := l.CurrentBounds(ctx)
	return d.RecordBytesMax(), []any{errLed, errAppend, receipt, errWait, records, errRead, start, high, errBounds, currentStart, currentHigh, errCurrent}
}
