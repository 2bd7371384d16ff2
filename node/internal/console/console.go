package console

import (
	"context"
	"net/http"
	"sync"
	"time"

	"github.com/multiraftd/multiraftd/internal/capacity"
	"github.com/multiraftd/multiraftd/internal/recordfilter"
	"github.com/multiraftd/multiraftd/node/internal/oidc"
	"github.com/multiraftd/multiraftd/node/internal/registryapi"
	"github.com/multiraftd/multiraftd/node/internal/sessions"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/grpcapi"
)

// Config holds the console's dependencies. All fields except Version, Schemas, SignOn and
// ClientSecret are required.
type Config struct {
	Node             raftcore.NodeID
	Cluster, Version string
	Services         *grpcapi.Services  // the node's gRPC services
	Authorizer       *access.Authorizer // the ACL authorizer
	// Meta returns the cluster metadata that this node has applied.
	Meta func() *metadata.State
	// Alive reports whether a node has been in contact recently.
	Alive func(raftcore.NodeID) bool
	// IsMetaCurrent reports whether the metadata leader has confirmed Meta recently.
	IsMetaCurrent func() bool
	// Credentials returns the authorization header and the connection's state of an HTTP request.
	Credentials func(*http.Request) grpcapi.Shown
	// Near returns an error unless the request comes from the node's own host. It is called only
	// while authorization is disabled. Only local callers may then read records and make changes.
	Near func(*http.Request, access.Caller) error
	// Schemas is the node's schema registry, for the schema pages and for decoding records.
	Schemas *registryapi.Service
	// SignOn signs users in with OpenID Connect. ClientSecret is its secret.
	SignOn       *oidc.Provider
	ClientSecret string
	// MemoryBytes is the node's memory limit, or 0 if it has none.
	MemoryBytes int64
}

// Console is the HTTP handler of the web console. Its methods are safe for concurrent use.
type Console struct {
	cfg                 Config
	logClient           multiraftv1.LogServiceClient
	adminClient         multiraftv1.AdminServiceClient
	consumerClient      multiraftv1.ConsumerServiceClient
	queueClient         multiraftv1.QueueServiceClient
	accessClient        multiraftv1.AccessServiceClient
	transactionClient   multiraftv1.TransactionAdminServiceClient
	handler             http.Handler
	sessions            *sessions.Store
	recordReadSemaphore chan struct{} // limits concurrent requests that read records
	downloadSemaphore   chan struct{} // limits concurrent downloads of matches
	filterMemory        *recordfilter.Memory
	submissions         submissionLog

	healthCache      resultCache[*multiraftv1.ClusterHealthResponse]
	statsCache       resultCache[*clusterStats]
	consumerLagCache resultCache[*consumerLags]
	trafficCache     resultCache[map[uint64]*multiraftv1.TopicTraffic]
	rebalancingCache resultCache[*multiraftv1.DescribeRebalancingResponse]
	mirrorCache      resultCache[*multiraftv1.ListMirrorsResponse]
	history          activityHistory
	charts           *chartHistory

	ctx        context.Context // for background queries; canceled by Close
	stop       context.CancelFunc
	mu         sync.Mutex
	closed     bool
	goroutines sync.WaitGroup // background goroutines; none starts once closed is set
}

// New returns a console, and starts the goroutines that sample cluster events and the charts. Call
// Close to stop them.
func New(cfg Config) *Console {
	conn := cfg.Services.Inside()
	c := &Console{
		cfg:                 cfg,
		logClient:           multiraftv1.NewLogServiceClient(conn),
		adminClient:         multiraftv1.NewAdminServiceClient(conn),
		consumerClient:      multiraftv1.NewConsumerServiceClient(conn),
		queueClient:         multiraftv1.NewQueueServiceClient(conn),
		accessClient:        multiraftv1.NewAccessServiceClient(conn),
		transactionClient:   multiraftv1.NewTransactionAdminServiceClient(conn),
		recordReadSemaphore: make(chan struct{}, concurrentReadsMax),
		downloadSemaphore:   make(chan struct{}, concurrentDownloadsMax),
		filterMemory:        recordfilter.NewMemory(capacity.FilteredRecords.Of(cfg.MemoryBytes)),
		charts:              newChartHistory(),
	}

	c.ctx, c.stop = context.WithCancel(access.ContextWithoutCaller(context.Background()))
	c.healthCache.fetch = c.fetchHealth
	c.statsCache.fetch = c.fetchClusterStats
	c.consumerLagCache.fetch = c.fetchConsumerLags
	c.trafficCache.fetch = c.fetchTraffic
	c.rebalancingCache.fetch = c.fetchRebalancing
	c.mirrorCache.fetch = c.fetchMirrors

	c.sessions = sessions.NewStore(sessions.Config{
		ClusterID: cfg.Cluster, ClientSecret: cfg.ClientSecret, Authorizer: cfg.Authorizer, Meta: cfg.Meta,
		IsMetaCurrent: cfg.IsMetaCurrent, IsHTTPS: c.isHTTPS, Now: time.Now,
	})
	c.handler = c.routes()
	c.runInBackground(c.housekeepingLoop)
	c.runInBackground(c.sampleChartsLoop)
	return c
}

// runInBackground runs f in a goroutine that Close waits for. If the console is closed, it returns
// false instead.
func (c *Console) runInBackground(f func()) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.closed {
		c.goroutines.Go(f)
	}
	return !c.closed
}

// Close stops the background goroutines and waits for them.
func (c *Console) Close() {
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	c.stop()
	c.goroutines.Wait()
}

// ServeHTTP implements http.Handler.
func (c *Console) ServeHTTP(w http.ResponseWriter, r *http.Request) { c.handler.ServeHTTP(w, r) }

// housekeepingLoop periodically records cluster events and end offsets, and drops cached
// results that no page has used recently.
func (c *Console) housekeepingLoop() {
	t := time.NewTicker(sampleInterval)
	defer t.Stop()

	for {
		c.updateActivityHistory(time.Now())
		select {
		case <-c.ctx.Done():
			return
		case <-t.C:
		}

		c.healthCache.expireIfUnused()
		c.statsCache.expireIfUnused()
		c.consumerLagCache.expireIfUnused()
		c.trafficCache.expireIfUnused()
		c.rebalancingCache.expireIfUnused()
		c.mirrorCache.expireIfUnused()
	}
}

func (c *Console) fetchHealth(ctx context.Context) (*multiraftv1.ClusterHealthResponse, error) {
	resp, err := c.cfg.Services.ClusterHealth(ctx, &multiraftv1.ClusterHealthRequest{})
	if len(resp.GetProblems()) > 0 { // the pages show one problem for each cause
		resp.Reasons = resp.GetProblems()
	}
	return resp, err
}
