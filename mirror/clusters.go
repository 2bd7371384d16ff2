package mirror

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/semaphore"
	"golang.org/x/time/rate"

	"github.com/multiraftd/multiraftd/client"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

const (
	// readsPerSecond keeps the reads for comparisons below the nodes' limit on canceled calls.
	readsPerSecond = 200
	// concurrentConversionsMax limits the memory for decompressed batches.
	concurrentConversionsMax = 2
)

// Clusters holds the clients of the source and of this cluster. The caller closes both.
type Clusters struct {
	source          *sourceCluster
	local           *client.Client
	readLimiter     *rate.Limiter
	conversionSlots *semaphore.Weighted
}

// NewClusters returns the Clusters for two clients. source must come from package source, which
// limits the memory for responses.
func NewClusters(source *kgo.Client, local *client.Client) *Clusters {
	return &Clusters{
		source:          &sourceCluster{client: source},
		local:           local,
		readLimiter:     rate.NewLimiter(readsPerSecond, readsPerSecond),
		conversionSlots: semaphore.NewWeighted(concurrentConversionsMax),
	}
}

// describeBoth returns the current topics of the source, and the mirrors of this cluster.
func (c *Clusters) describeBoth(ctx context.Context) (*sourceMetadata, *multiraftv1.ListMirrorsResponse, error) {
	mirrors, err := c.listMirrors(ctx)
	if err != nil {
		return nil, nil, err
	}

	meta, err := c.source.metadata(ctx, 0)
	if err != nil {
		return nil, nil, err
	}
	if meta.clusterID == mirrors.GetClusterId() {
		return nil, nil, errors.New("the source is this cluster itself; check bootstrap.servers and --addr")
	}
	return meta, mirrors, nil
}

func (c *Clusters) listMirrors(ctx context.Context) (*multiraftv1.ListMirrorsResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	return c.local.Mirrors().List(ctx)
}

// forEach calls f for all items, a few at a time and each with requestTimeout. It returns the error
// of each call.
func forEach[T any](ctx context.Context, items []T, f func(ctx context.Context, i int, item T) error) []error {
	return forEachWithin(ctx, requestTimeout, items, f)
}

// forEachWithin is like forEach, with another timeout.
func forEachWithin[T any](
	ctx context.Context, timeout time.Duration, items []T, f func(ctx context.Context, i int, item T) error,
) []error {
	errs := make([]error, len(items))
	slots := make(chan struct{}, concurrentRequestsMax)
	var calls sync.WaitGroup
	for i, item := range items {
		slots <- struct{}{}
		calls.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, timeout)
			defer cancel()

			errs[i] = f(ctx, i, item)
			<-slots
		})
	}

	calls.Wait()
	return errs
}

const (
	// requestTimeout limits one request to either cluster, including its retries.
	requestTimeout = 15 * time.Second
	// concurrentRequestsMax limits the requests of one administrative step.
	concurrentRequestsMax = 8
)
