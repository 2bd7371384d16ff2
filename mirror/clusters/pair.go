package clusters

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/semaphore"
	"golang.org/x/time/rate"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/clusterversion"
	"github.com/multiraftd/multiraftd/mirror/internal/bounded"
	"github.com/multiraftd/multiraftd/mirror/source"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

const (
	// readsPerSecond keeps the reads for comparisons below the nodes' limit on canceled calls.
	readsPerSecond = 200
	// concurrentConversionsMax limits the memory for decompressed batches.
	concurrentConversionsMax = 2
)

// Pair holds the clients of the source and of this cluster. The caller closes both.
type Pair struct {
	Source          *source.Cluster
	Local           *client.Client
	readLimiter     *rate.Limiter
	conversionSlots *semaphore.Weighted
	// storesAppendTimes is set once ListMirrors has seen a cluster version that accepts them.
	storesAppendTimes atomic.Bool
}

// NewPair returns the Pair for two clients. kafka must come from package source, which
// limits the memory for responses.
func NewPair(kafka *kgo.Client, local *client.Client) *Pair {
	return &Pair{
		Source:          &source.Cluster{Client: kafka},
		Local:           local,
		readLimiter:     rate.NewLimiter(readsPerSecond, readsPerSecond),
		conversionSlots: semaphore.NewWeighted(concurrentConversionsMax),
	}
}

// DescribeBoth returns the current topics of the source, and the mirrors of this cluster.
func (c *Pair) DescribeBoth(ctx context.Context) (*source.Metadata, *multiraftv1.ListMirrorsResponse, error) {
	mirrors, err := c.ListMirrors(ctx)
	if err != nil {
		return nil, nil, err
	}

	meta, err := c.Source.Metadata(ctx, 0)
	if err != nil {
		return nil, nil, err
	}
	if meta.ClusterID == mirrors.GetClusterId() {
		return nil, nil, errors.New("the source is this cluster itself; check bootstrap.servers and --addr")
	}
	return meta, mirrors, nil
}

// ListMirrors returns the mirrored topics of this cluster.
func (c *Pair) ListMirrors(ctx context.Context) (*multiraftv1.ListMirrorsResponse, error) {
	mirrors, err := ListMirrors(ctx, c.Local)
	if err == nil {
		c.storesAppendTimes.Store(raftcore.Version(mirrors.GetClusterVersion()).Has(raftcore.FeatureCompleteCopies))
	}
	return mirrors, err
}

// ListMirrors returns the mirrored topics of the cluster local. It refuses a cluster whose version
// is too old to store everything that a copy needs.
func ListMirrors(ctx context.Context, local *client.Client) (*multiraftv1.ListMirrorsResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, bounded.RequestTimeout)
	defer cancel()

	mirrors, err := local.Mirrors().List(ctx)
	if err != nil {
		return nil, err
	}
	if err := clusterversion.Check(mirrors.GetClusterVersion(), client.UpgradeIncomplete); err != nil {
		return nil, err
	}
	return mirrors, nil
}
