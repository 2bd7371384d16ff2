package source

import (
	"context"
	"time"
)

// The fetch tests are in package source_test, because some of them also run a copier.

const (
	EpochNoSession = epochNoSession
	FetchBytesMax  = fetchBytesMax
)

var (
	ErrThrottled   = errThrottled
	LongPollLimits = longPollLimits
)

type FetchSession = fetchSession

func (s *fetchSession) Fetch(
	ctx context.Context, from *Cluster, limits fetchLimits, positions []FetchPosition,
) ([]FetchResult, time.Duration) {
	return s.fetch(ctx, from, limits, positions)
}
