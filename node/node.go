package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"
	"uuid"

	sdkmetric "go.opentelemetry.io/otel/sdk/metric"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/actors/recent"
	"github.com/multiraftd/multiraftd/internal/capacity"
	"github.com/multiraftd/multiraftd/internal/portable"
	"github.com/multiraftd/multiraftd/node/datadir"
	"github.com/multiraftd/multiraftd/node/internal/discovery"
	"github.com/multiraftd/multiraftd/node/internal/diskmonitor"
	"github.com/multiraftd/multiraftd/node/internal/httpapi"
	"github.com/multiraftd/multiraftd/node/internal/oidc"
	"github.com/multiraftd/multiraftd/node/internal/registryapi"
	"github.com/multiraftd/multiraftd/node/internal/rollout"
	"github.com/multiraftd/multiraftd/node/internal/workers"
	"github.com/multiraftd/multiraftd/node/tracing"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/disk"
	"github.com/multiraftd/multiraftd/raftcore/tiering"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/access/tokens"
	"github.com/multiraftd/multiraftd/router/broker"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/grpcapi"
	"github.com/multiraftd/multiraftd/router/kafka"
	"github.com/multiraftd/multiraftd/transport"
)

// Node is a running node. Its methods are safe for concurrent use.
type Node struct {
	sharedNodeState
	registration
	clusterSetup
	httpHandlers
	nodeMetrics

	security         securitySetup
	memoryBudget     memoryBudget
	peerListener     net.Listener
	tracer           *tracing.Tracer
	actorGoroutines  workers.GoroutineCache // goroutines that run the actors
	backgroundReads  sync.WaitGroup         // reads that the actors have started on other goroutines
	grpcServer       *grpcapi.Server
	clock            systemClock
	kafkaServer      *kafka.Server
	httpServer       *http.Server
	stopDiskMonitor  context.CancelFunc
	peerFrameLimiter *inboundFrameLimiter
	// backgroundLoopCtx is canceled by Close. That ends the background loops, and unblocks the
	// goroutines that wait in peerFrameLimiter.
	backgroundLoopCtx   context.Context
	stopBackgroundLoops context.CancelFunc
	backgroundLoops     sync.WaitGroup
	closeOnce           sync.Once
	closeErr            error

	reloadMu               sync.Mutex   // serializes the calls of Reload
	reloadedCompactionRate atomic.Int64 // bytes per second; 0 until Reload is called
	reloadedFinalizeAfter  atomic.Int64 // 0 until the first reload
}

// sharedNodeState holds what all parts of a Node share: the configuration, store and connections.
type sharedNodeState struct {
	cfg                          Config
	kv                           store.KV
	counters                     nodeCounters
	diskSpace                    actors.Space
	entryCache                   *store.CacheBudget // cache of recent entries of all Raft logs
	recentRecords                *recent.Budget
	certs                        listenerCerts
	oauthTokenChecker            *tokens.Checker // nil if OAuth is disabled
	signOn                       *oidc.Provider  // nil unless the console signs in with OpenID Connect
	clientListener, httpListener net.Listener
	identityMu                   sync.Mutex
	// advertisedIdentity is the identity (such as node ID and cluster ID) that the node returns
	// when a peer calls the Probe RPC. It changes while the node bootstraps or joins a cluster.
	// Once the actors have started, it equals the self field below.
	advertisedIdentity store.Node
	self               store.Node
	peerTransport      *transport.Transport
	core               *dispatch.Core
	// storeOpened is set once the kv and peerTransport fields may be used. HTTP handlers must check
	// it, because the HTTP server starts before the store opens.
	storeOpened        atomic.Bool
	actorsStarted      atomic.Bool // set once the core field may be used
	kafkaListening     atomic.Bool
	authorizer         *access.Authorizer
	passwordVerifier   *access.Passwords
	auditLog           *auditLog // nil if the audit log is disabled
	quotas             *access.Quotas
	remoteStorage      *tiering.Storage // nil if the node has none
	broker             *broker.Broker
	grpcServices       *grpcapi.Services
	schemaRegistry     *registryapi.Service
	httpAPIOnce        sync.Once
	httpAPI            *httpapi.Handler
	catchUpTracker     rollout.CatchUpTracker
	replacementTracker rollout.ReplacementTracker
	meterProvider      *sdkmetric.MeterProvider
	ready              chan struct{}
	failOnce           sync.Once
	done               chan struct{}
	// advertisedKafkaAddrs replaces cfg.AdvertiseKafka once Node.AdvertiseKafka has been called.
	advertisedKafkaAddrs atomic.Pointer[[]string]
	failureErr           error // why the node failed; valid once done is closed
}

// newNode allocates a Node and links its parts to each other.
func newNode() *Node {
	n := &Node{sharedNodeState: sharedNodeState{ready: make(chan struct{}), done: make(chan struct{})}}
	b := &n.sharedNodeState
	n.registration.sharedNodeState = b
	n.registration.setup = &n.clusterSetup
	n.registration.peerFinder = discovery.NewFinder(n.recordedPeerAddrs, n.probeNodeID)
	n.clusterSetup.sharedNodeState = b
	n.clusterSetup.registration = &n.registration
	n.httpHandlers.sharedNodeState = b
	n.httpHandlers.nodeMetrics = &n.nodeMetrics
	n.httpHandlers.registration = &n.registration
	n.nodeMetrics.sharedNodeState = b
	n.nodeMetrics.registration = &n.registration
	n.security = securitySetup{sharedNodeState: b, registration: &n.registration}
	return n
}

// Start starts a node and returns when the node accepts connections. Call [Node.Ready] to wait
// until it can serve requests. With an empty data directory, Start first bootstraps a cluster with
// the other nodes in cfg.Bootstrap, or joins one through cfg.Join. It waits for those nodes until
// ctx is done.
//
// After an error nothing is left running. The error is one of:
//
//   - [*UsageError] if cfg is invalid.
//   - [*DataError] if the data directory cannot be used: for example, it is locked, belongs to
//     another node or cluster, was written by a newer build, needs an upgrade while a node before
//     release 0.6.0 is running, or is empty although the cluster in cfg.Bootstrap already exists.
//   - [*StorageError] if the store cannot be opened or written, or is corrupt.
//   - Another error, such as an address that is already in use.
func Start(ctx context.Context, cfg Config) (*Node, error) {
	if err := cmp.Or(cfg.Validate(), cfg.checkConnectionLimit()); err != nil {
		return nil, err
	}

	n := newNode()
	n.cfg = cfg.withDefaults()
	n.cfg.KafkaListeners = slices.Clone(cfg.KafkaListeners)
	n.startup.isPrepared.Store(cfg.Prepare == nil)
	n.memoryBudget = memoryBudgetFor(cfg.MemoryBytes)
	n.cfg.isClientCertOptional = n.authorizationEnabled
	n.entryCache = store.NewCacheBudget(int(capacity.EntryCache.Of(cfg.MemoryBytes)))
	n.recentRecords = recent.NewBudget(int(capacity.RecentRecords.Of(cfg.MemoryBytes)))
	n.clock = systemClock{startTime: time.Now()}
	n.counters.actors.Nanos = n.clock.monotonicNanos
	n.counters.router.Nanos = n.clock.monotonicNanos

	for _, step := range []func(context.Context) error{
		n.security.loadCerts, n.security.openAuditLog, n.security.loadTokenVerifier, n.bindListeners,
		n.serveHTTP, n.openStore,
		n.security.checkPeerCertMatchesNodeID, n.startPeerTransport, n.bootstrapOrJoin,
		n.security.checkPeerCertMatchesNodeID, n.security.initSignOn, n.startActors, n.startLoopsAndServers,
	} {
		if err := step(ctx); err != nil {
			return nil, errors.Join(err, n.Close())
		}
	}

	return n, nil
}

// bindListeners opens the client, peer and HTTP listeners. It runs before the store is opened, so
// that a start that fails on a port conflict leaves the data directory unchanged.
func (n *Node) bindListeners(ctx context.Context) error {
	limits := currentDescriptorLimits()
	for _, l := range []struct {
		flag, addr      string
		to              *net.Listener
		descriptorLimit uint64
	}{
		{"--client-addr", n.cfg.ClientAddr, &n.clientListener, limits.client},
		{"--peer-addr", n.cfg.PeerAddr, &n.peerListener, limits.peer},
		{"--http-addr", n.cfg.HTTPAddr, &n.httpListener, limits.http},
	} {
		if l.addr == "" {
			continue
		}
		lis, err := n.cfg.listenWithRetry(ctx, l.addr)
		if err != nil {
			return fmt.Errorf("%s: %w", l.flag, err)
		}
		*l.to = n.limitDescriptors(lis, l.descriptorLimit)
	}

	n.cfg.AdvertiseClient = cmp.Or(n.cfg.AdvertiseClient, boundAddr(n.cfg.ClientAddr, n.clientListener))
	n.cfg.AdvertisePeer = cmp.Or(n.cfg.AdvertisePeer, boundAddr(n.cfg.PeerAddr, n.peerListener))
	return n.checkKafkaPortsFree(ctx)
}

// boundAddr returns addr with the port that lis is bound to. It keeps the host name, because
// certificates are issued for names.
func boundAddr(addr string, lis net.Listener) string {
	host, _, _ := net.SplitHostPort(addr) // Config.Validate has checked addr
	_, port, _ := net.SplitHostPort(lis.Addr().String())
	return net.JoinHostPort(host, port)
}

// listenerPort returns 0 if lis is nil, or if it comes from Config.Listen and has no port.
func listenerPort(lis net.Listener) uint16 {
	_, text, _ := net.SplitHostPort(listenerAddr(lis))
	port, _ := strconv.ParseUint(text, 10, 16)
	return uint16(port)
}

// listenTimeout is how long Start waits for a port that is in use to become free. Such a conflict
// can be brief: while the node was down, the kernel may have assigned the port to another process's
// outgoing connection.
const (
	listenTimeout       = 3 * time.Second
	listenRetryInterval = 50 * time.Millisecond
)

func (c *Config) listen(addr string) (net.Listener, error) {
	if c.Listen != nil {
		return c.Listen(addr)
	}
	return net.Listen("tcp", addr)
}

func (c *Config) listenWithRetry(ctx context.Context, addr string) (net.Listener, error) {
	for deadline := time.Now().Add(listenTimeout); ; {
		lis, err := c.listen(addr)
		if !portable.IsAddrInUse(err) || time.Now().After(deadline) {
			return lis, err
		}

		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(listenRetryInterval):
		}
	}
}

func (n *Node) openStore(ctx context.Context) (err error) {
	if n.cfg.KV == nil {
		if err := cmp.Or(datadir.Check(n.cfg.DataDir), datadir.CheckNotExcluded(n.cfg.DataDir)); err != nil {
			return err
		}

		defer n.logWhileStoreOpens()()
		if err := n.checkNoOldPeerRuns(ctx); err != nil {
			return err
		}
	}

	measureDisk := n.startDiskMonitor()
	n.kv = n.cfg.KV
	if n.kv == nil {
		n.kv, err = datadir.Open(n.cfg.DataDir, n.cfg.ID, n.cfg.Logger, disk.PebbleOptions{
			OnFatal: n.onStoreFailure, Counters: &n.counters.store, DiskSpace: &n.diskSpace,
			Sealing: n.sealingOptions(), Erasure: n.erasureOptions(),

			MemtableBytes: n.memoryBudget.memtableBytes, CacheBytes: int64(n.memoryBudget.blockCacheBytes),
		})
		if err != nil {
			return err
		}
	}

	// The first report to the controller needs the disk's size, and a new node only now has a directory.
	measureDisk()

	self, err := loadIdentity(n.kv, n.cfg)
	if err != nil {
		return err
	}

	markRecoveryStarted(n.cfg, self)
	if err := datadir.CheckMetadataIntact(n.kv, self.NodeID); err != nil {
		return err
	}

	self, err = datadir.RaiseFormat(n.kv, self, n.cfg.Logger)
	n.setIdentity(self)
	return err
}

// storeOpeningLogInterval is the time between progress messages while the store opens.
const storeOpeningLogInterval = 5 * time.Second

// logWhileStoreOpens logs progress until the returned function is called. After a crash the
// store replays its write-ahead log, which can mean writing hundreds of megabytes to a busy disk.
func (n *Node) logWhileStoreOpens() (opened func()) {
	n.cfg.Logger.Info("opening the store", "data", n.cfg.DataDir)
	ctx, cancel := context.WithCancel(context.Background())
	n.backgroundLoops.Go(func() {
		t := time.NewTicker(storeOpeningLogInterval)
		defer t.Stop()

		for began := time.Now(); ; {
			select {
			case <-ctx.Done():
				return
			case <-t.C:
				n.cfg.Logger.Info("still opening the store: the storage engine is replaying its write-ahead log",
					"data", n.cfg.DataDir, "for", time.Since(began).Round(time.Second))
			}
		}
	})
	return cancel
}

// startDiskMonitor starts to poll the free disk space. It polls once before the store opens,
// because the store needs free space to open. If the disk is full, that poll frees space by
// deleting the reserve file, a placeholder kept for this purpose. The returned function polls at once.
func (n *Node) startDiskMonitor() (poll func()) {
	free := n.cfg.FreeSpace
	if free == nil {
		free = diskmonitor.FreeSpace
		if n.cfg.KV != nil || n.cfg.DataDir == "" {
			return func() {}
		}
	}

	w := diskmonitor.New(n.cfg.DataDir, free, &n.diskSpace, n.cfg.Logger, n.cfg.Development)

	// Poll once now, but only if the data directory exists. On a first start, openStore creates it
	// later.
	if _, err := os.Stat(n.cfg.DataDir); err == nil {
		w.Poll()
	}

	var ctx context.Context
	ctx, n.stopDiskMonitor = context.WithCancel(context.Background())
	n.backgroundLoops.Go(func() { runPeriodically(ctx, n.clock.startTime, diskmonitor.PollInterval, w.Poll) })
	return w.Poll
}

// startPeerTransport starts the node-to-node transport. The node then responds to the Probe RPC,
// with which peers ask for its identity. This must happen before the cluster bootstrap, in which
// the nodes wait for each other's Probe responses.
func (n *Node) startPeerTransport(context.Context) (err error) {
	n.peerTransport, err = transport.Listen(transport.Config{
		Listener:               n.peerListener,
		Probe:                  n.buildProbeResponse,
		Logger:                 n.cfg.Logger,
		LookupNode:             n.lookupRegisteredPeer,
		OnExcludedByRecovery:   n.markExcludedAndStopNode,
		TLS:                    n.certs.peer,
		SnapshotBytesPerSecond: n.cfg.SnapshotBytesPerSecond,
		QueueBytesMax:          n.memoryBudget.peerSendQueueBytes,
		LargeEntries:           largeEntryLimitsFor(n.cfg.MemoryBytes),
		PartialMessageBytesMax: n.memoryBudget.receiveBufferBytesMax,
		Dial:                   n.cfg.Dial,
		PingInterval:           n.cfg.pingInterval(),
	})
	if err != nil {
		return err
	}

	n.storeOpened.Store(true)
	return n.enforceStoredClusterVersion()
}

// bootstrapOrJoin makes the node a cluster member, unless it already is one.
func (o *clusterSetup) bootstrapOrJoin(ctx context.Context) error {
	o.cfg.Logger.Info("starting", "node", o.advertisedIdentity.NodeID, "version", o.cfg.Version, "data", o.cfg.DataDir,
		"client", o.cfg.AdvertiseClient, "peer", o.cfg.AdvertisePeer, "http", listenerAddr(o.httpListener))
	if o.advertisedIdentity.State == raftv1.StoreState_STORE_STATE_FORMED {
		return nil
	}

	becomeMember, err := o.newBootstrapStep()
	if o.advertisedIdentity.Bootstrap == "" {
		becomeMember = o.newJoinStep()
		err = nil
	}
	if err != nil {
		return err
	}

	// Close the client listener during the bootstrap or join, so that connections are refused
	// instead of hanging.
	addr := o.clientListener.Addr().String()
	if err := o.clientListener.Close(); err != nil {
		return err
	}
	if err := becomeMember(ctx); err != nil {
		return err
	}

	lis, err := o.cfg.listenWithRetry(ctx, addr)
	if err != nil {
		return fmt.Errorf("--client-addr: %w", err)
	}
	o.clientListener = o.limitDescriptors(lis, currentDescriptorLimits().client)
	return nil
}

func (o *clusterSetup) newBootstrapStep() (func(context.Context) error, error) {
	// Use the --bootstrap list that is stored on disk, because a restart may omit the flag. A node
	// that restarts in the middle of the bootstrap must wait for the same nodes as before.
	peers, err := parseStoredPeers(o.advertisedIdentity.Bootstrap)
	if err != nil {
		return nil, &DataError{Reason: fmt.Sprintf("cannot parse the --bootstrap list stored in the data directory: %v",
			err)}
	}

	delete(peers, o.advertisedIdentity.NodeID)
	f := bootstrapper{
		self:                   o.advertisedIdentity,
		kv:                     o.kv,
		peerAddrs:              peers,
		probe:                  o.probePeer,
		newClusterID:           func() string { return uuid.New().String() },
		checkSettings:          func() error { return o.cfg.checkNewClusterAccess(o.identity().NodeID) },
		preventDowngrade:       o.registration.raiseClusterVersion,
		onStateSaved:           o.setIdentity,
		log:                    o.cfg.Logger,
		mayJoinExistingCluster: o.cfg.BootstrapOrJoin,
	}

	return func(ctx context.Context) error {
		if err := f.run(ctx); !errors.Is(err, errClusterExists) {
			return err
		}

		// The cluster already exists, so join it and get a new node ID. The ID in the --bootstrap
		// list must not be reused, because it may belong to a member that has lost its data.
		o.cfg.Logger.Warn("the cluster already exists, so this node joins it with a new ID. If an earlier " +
			"node had the same peer address, the cluster rebuilds that node's replicas and removes it")

		self := o.identity()
		self.NodeID = 0
		self.Bootstrap = ""
		self.StartsSecured = false
		o.setIdentity(self)
		return o.newJoinStep()(ctx)
	}, nil
}

func (o *clusterSetup) newJoinStep() func(context.Context) error {
	j := joiner{
		self:            o.advertisedIdentity,
		kv:              o.kv,
		memberAddrs:     o.cfg.joinAddrs(),
		usesTLS:         o.cfg.ClientTLS.Set() || o.cfg.PeerTLS.Set(),
		probePeer:       o.probePeer,
		callJoinNode:    o.callJoinNode,
		onFailure:       o.cfg.OnJoinFailure,
		onIdentitySaved: o.setIdentity,
		log:             o.cfg.Logger,
		joinRequest: &multiraftv1.JoinNodeRequest{
			StoreId:    o.advertisedIdentity.StoreID,
			ClientAddr: o.cfg.AdvertiseClient,
			PeerAddr:   o.cfg.AdvertisePeer,
			Rack:       o.cfg.Rack,
			Rules:      uint32(raftcore.LatestSupportedVersion),

			RemoteStorage: o.cfg.remoteLocation(),
			MemoryBytes:   uint64(o.cfg.MemoryBytes),
		},
	}
	return j.run
}

func (n *Node) startActors(ctx context.Context) (err error) {
	self := n.identity()
	self.Known = highestSupportedVersion(self, time.Now())
	n.self, err = datadir.NextStart(n.kv, self)
	if err != nil {
		return &StorageError{Err: err}
	}

	n.setIdentity(n.self)
	n.writeLastStartInfo()
	n.cfg.Logger.Info("starting as a cluster member",
		"node", n.self.NodeID, "cluster", n.self.Cluster, "start", n.self.Start)
	if err := n.startTracing(ctx); err != nil {
		return err
	}

	n.backgroundLoopCtx, n.stopBackgroundLoops = context.WithCancel(context.Background())
	n.remoteStorage = n.newRemoteStorage(n.backgroundLoopCtx)
	n.core = dispatch.StartCore(n.routerConfig())
	n.security.initAccessControl()
	n.startBroker()
	n.schemaRegistry = registryapi.New(n.schemaRegistryConfig())
	n.peerFrameLimiter = newInboundFrameLimiter(n.backgroundLoopCtx, n.core, func(id uint64) bool {
		_, named := n.lookupRegisteredPeer(id)
		return named
	})
	n.actorsStarted.Store(true)
	n.updateTransportPeers()
	return n.peerTransport.Start(transport.Identity{
		ClusterID:               n.self.Cluster,
		DataDirID:               n.self.StoreID,
		NodeID:                  uint64(n.self.NodeID),
		BootHistory:             n.self.LatestStart(),
		SupportedClusterVersion: uint32(raftcore.LatestSupportedVersion),
		DisasterRecoveryCount:   n.self.Recovery,
	}, n.peerFrameLimiter, n.grpcServices.Peers())
}

// durationToTicks converts a duration to a number of clock ticks.
func (n *Node) durationToTicks(d time.Duration) int {
	return int(d * ticksPerElectionTimeout / n.cfg.ElectionTimeout)
}

func (n *Node) startLoopsAndServers(context.Context) error {
	n.backgroundLoops.Go(func() { n.tickLoop(n.backgroundLoopCtx) })
	n.backgroundLoops.Go(func() { n.trafficLoop(n.backgroundLoopCtx) })
	n.backgroundLoops.Go(func() { n.registrationLoop(n.backgroundLoopCtx, n.clock.startTime) })
	n.startAccessControl()
	n.startIdentityProviderLoops()
	n.backgroundLoops.Go(func() { n.schemaRegistry.Validator.PreloadLoop(n.backgroundLoopCtx) })
	n.grpcServer = grpcapi.NewServer(n.clientListener, n.grpcServerConfig(), n.grpcServices)
	n.grpcServer.Start()
	n.console.Store(n.newConsole())
	n.kafkaServer = n.newKafkaServer()
	n.backgroundLoops.Go(func() { n.finishStartup(n.backgroundLoopCtx) })
	n.backgroundLoops.Go(func() { n.serveKafka(n.backgroundLoopCtx) })
	n.backgroundLoops.Go(func() {
		// Wait until the gRPC server stops. Its Err is nil if Node.Close stopped it.
		<-n.grpcServer.Done()
		if err := n.grpcServer.Err(); err != nil {
			n.fail(fmt.Errorf("cannot serve gRPC clients: %w", err))
		}
	})
	return nil
}

// serveHTTP starts the HTTP server early, so that health probes report the node as live but not
// ready while it opens its store or waits for bootstrap.
func (n *Node) serveHTTP(context.Context) (err error) {
	if n.httpListener == nil {
		return nil
	}

	n.httpServer, err = n.newHTTPServer()
	if err != nil {
		return err
	}

	n.backgroundLoops.Go(func() {
		if err := n.httpServer.Serve(optionalTLSListener{
			n.httpListener, n.certs.client,
		}); !errors.Is(err, http.ErrServerClosed) {
			n.fail(fmt.Errorf("cannot serve HTTP: %w", err))
		}
	})
	return nil
}

// tickLoop sends clock ticks to all Raft groups until ctx is done.
func (n *Node) tickLoop(ctx context.Context) {
	runPeriodically(ctx, n.clock.startTime, n.cfg.ElectionTimeout/ticksPerElectionTimeout, n.core.Tick)
}

// Done returns a channel that is closed when the node fails. [Node.Err] then returns the cause.
func (n *Node) Done() <-chan struct{} { return n.done }

// Err returns the error that made the node fail, or nil if the node has not failed.
func (h *sharedNodeState) Err() error {
	select {
	case <-h.done:
		return h.failureErr
	default:
		return nil
	}
}

func (h *sharedNodeState) fail(err error) {
	h.failOnce.Do(func() {
		h.failureErr = err
		h.cfg.Logger.Error("node failed", "err", err)
		close(h.done)
	})
}

func (n *Node) onStoreFailure(err error) {
	n.fail(&StorageError{Err: datadir.WithReplacementHint(err, cmp.Or(n.identity().NodeID, n.cfg.ID))})
}
