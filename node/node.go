package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/google/uuid"
	sdkmetric "go.opentelemetry.io/otel/sdk/metric"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/node/httpapi"
	"github.com/multiraftd/multiraftd/node/internal/workers"
	"github.com/multiraftd/multiraftd/node/tracing"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/api"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/kafka"
	"github.com/multiraftd/multiraftd/router/tokens"
	"github.com/multiraftd/multiraftd/transport"
)

// StorageError reports that the node's storage has failed or is corrupt. The node acknowledges no
// writes after the failure.
type StorageError struct{ Err error }

// Error describes the storage failure.
func (e *StorageError) Error() string { return fmt.Sprintf("storage failed: %v", e.Err) }

// Unwrap returns the cause.
func (e *StorageError) Unwrap() error { return e.Err }

// Node is a running node. Its methods are safe for concurrent use.
type Node struct {
	host
	registration
	origin
	pages
	figures

	security  security
	budget    budget
	peerLis   net.Listener
	tracer    *tracing.Tracer
	workers   workers.Cache // of core's actors
	server    *api.Server
	kafka     *kafka.Server
	http      *http.Server
	stopSpace context.CancelFunc // ends the watch over the disk
	intake    *intake
	life      context.Context // of the loops, and of frames that wait
	stop      context.CancelFunc
	loops     sync.WaitGroup
	closing   sync.Once
	closeErr  error
}

// host is what all parts of a Node share: its configuration, its store and its connections.
type host struct {
	cfg                Config
	kv                 store.KV
	counters           counters
	space              actors.Space
	recent             *store.Recent // entries of all logs
	certs              certs
	tokens             *tokens.Checker // nil = no client can log in by one
	clientLis, httpLis net.Listener
	idMu               sync.Mutex
	id                 store.Node // as Probe shows it; self once it is fixed
	self               store.Node
	peers              *transport.Transport
	core               *dispatch.Core
	opened             atomic.Bool // store and peers are there; for those who may ask before
	started            atomic.Bool // core is there
	kafkaServed        atomic.Bool
	gate               *access.Gate
	passwords          *access.Passwords
	audit              *audit // nil = there is none
	quotas             *access.Quotas
	services           *api.Services
	apiOnce            sync.Once
	apiHandler         *httpapi.Handler
	meters             *sdkmetric.MeterProvider
	ready              chan struct{}
	failOnce           sync.Once
	done               chan struct{}
	err                error // valid when done is closed
}

// newNode gives each part what it works with.
func newNode() *Node {
	n := &Node{host: host{ready: make(chan struct{}), done: make(chan struct{})}}
	b := &n.host
	n.registration.host = b
	n.registration.origin = &n.origin
	n.origin.host = b
	n.origin.registration = &n.registration
	n.pages.host = b
	n.pages.figures = &n.figures
	n.pages.registration = &n.registration
	n.figures.host, n.figures.registration = b, &n.registration
	n.security = security{host: b, registration: &n.registration}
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
//     another node or cluster, was written by a newer build, or is empty although the cluster in
//     cfg.Bootstrap already exists.
//   - [*StorageError] if the store cannot be opened or written, or is corrupt.
//   - Another error, such as an address that is already in use.
func Start(ctx context.Context, cfg Config) (*Node, error) {
	if err := cmp.Or(cfg.Validate(), cfg.checkConnections()); err != nil {
		return nil, err
	}
	n := newNode()
	n.cfg, n.budget = cfg.withDefaults(), budgetOf(cfg.MemoryBytes)
	n.cfg.lenient = n.asksRules
	n.recent = store.NewRecent(n.budget.recent)
	n.counters.actors.Nanos, n.counters.router.Nanos = nanos, nanos
	for _, step := range []func(context.Context) error{
		n.security.loadCerts, n.security.openAudit, n.security.loadTokens, n.listen, n.serveHTTP, n.openStore,
		n.security.ownCert, n.servePeers, n.found, n.security.ownCert, n.startCore, n.serve,
	} {
		if err := step(ctx); err != nil {
			return nil, errors.Join(err, n.Close())
		}
	}
	return n, nil
}

// listen takes the addresses first, so that a port in use changes nothing.
func (n *Node) listen(ctx context.Context) error {
	for _, l := range []struct {
		flag, addr string
		to         *net.Listener
	}{
		{"--client-addr", n.cfg.ClientAddr, &n.clientLis}, {"--peer-addr", n.cfg.PeerAddr, &n.peerLis}, {"--http-addr", n.cfg.HTTPAddr, &n.httpLis},
	} {
		if l.addr == "" {
			continue
		}
		lis, err := listenPatiently(ctx, l.addr)
		if err != nil {
			return fmt.Errorf("%s: %w", l.flag, err)
		}
		*l.to = lis
	}
	n.cfg.AdvertiseClient = cmp.Or(n.cfg.AdvertiseClient, boundAddr(n.cfg.ClientAddr, n.clientLis))
	n.cfg.AdvertisePeer = cmp.Or(n.cfg.AdvertisePeer, boundAddr(n.cfg.PeerAddr, n.peerLis))
	return n.probeKafka(ctx)
}

// boundAddr is addr with the port that lis has: a name stays one, since certificates are for names.
func boundAddr(addr string, lis net.Listener) string {
	host, _, _ := net.SplitHostPort(addr) // Validate has seen it
	_, port, _ := net.SplitHostPort(lis.Addr().String())
	return net.JoinHostPort(host, port)
}

// listenTimeout is how long a node that starts waits for an address in use to become free: while a killed node
// was down, an outgoing connection of some process may have been given its port for a moment.
const (
	listenTimeout  = 3 * time.Second
	listenInterval = 50 * time.Millisecond
)

func listenPatiently(ctx context.Context, addr string) (net.Listener, error) {
	for deadline := time.Now().Add(listenTimeout); ; {
		lis, err := net.Listen("tcp", addr)
		if !errors.Is(err, syscall.EADDRINUSE) || time.Now().After(deadline) {
			return lis, err
		}
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(listenInterval):
		}
	}
}

func (n *Node) openStore(context.Context) (err error) {
	if n.cfg.KV == nil {
		if err := cmp.Or(checkDataDir(n.cfg.DataDir), checkExcluded(n.cfg.DataDir)); err != nil {
			return err
		}
		defer n.tellOpening()()
	}
	n.watchSpace()
	if n.kv, err = openStore(n.cfg, n.budget, n.storeFailed, &n.counters.store); err != nil {
		return err
	}
	if n.id, err = loadIdentity(n.kv, n.cfg); err != nil {
		return err
	}
	return checkMarks(n.kv, n.id.NodeID)
}

// openingInterval is how often a node says that it still opens its store.
const openingInterval = 5 * time.Second

// tellOpening says what the node does, until what it returns is called. After kill -9 or a power loss the store reads its log
// again, and writes what is in it: hundreds of megabytes, perhaps on a busy disk.
func (n *Node) tellOpening() (opened func()) {
	n.cfg.Logger.Info("opening the store", "data", n.cfg.DataDir)
	ctx, cancel := context.WithCancel(context.Background())
	n.loops.Go(func() {
		t := time.NewTicker(openingInterval)
		defer t.Stop()
		for began := time.Now(); ; {
			select {
			case <-ctx.Done():
				return
			case <-t.C:
				n.cfg.Logger.Info("still opening the store: the storage engine is replaying its write-ahead log", "data", n.cfg.DataDir, "for", time.Since(began).Round(time.Second))
			}
		}
	})
	return cancel
}

// watchSpace looks at the disk for the first time: on a full one the store needs what the reserve frees to open.
func (n *Node) watchSpace() {
	free := n.cfg.FreeSpace
	if free == nil {
		if free = freeSpace; n.cfg.KV != nil || n.cfg.DataDir == "" {
			return
		}
	}
	w := &spaceWatch{dir: n.cfg.DataDir, free: free, alloc: allocate, space: &n.space, log: n.cfg.Logger}
	if _, err := os.Stat(w.dir); err == nil { // else the store makes it
		w.look()
	}
	var ctx context.Context
	ctx, n.stopSpace = context.WithCancel(context.Background())
	n.loops.Go(func() { w.run(ctx) })
}

// servePeers answers Probe from now on: nodes that found a cluster wait for each other.
func (n *Node) servePeers(context.Context) (err error) {
	n.peers, err = transport.Listen(transport.Config{
		Listener: n.peerLis, Probe: n.probe, Logger: n.cfg.Logger, Known: n.known, OldDisk: n.diskIsOld, TLS: n.certs.peer,
		SnapshotBytesPerSecond: n.cfg.SnapshotBytesPerSecond, QueueBytesMax: n.budget.queue, PartialBytesMax: n.budget.partial,
	})
	if err != nil {
		return err
	}
	n.opened.Store(true)
	return n.keepRaised()
}

// found makes the node a member of a cluster, unless it is one.
func (o *origin) found(ctx context.Context) error {
	o.cfg.Logger.Info("starting", "node", o.id.NodeID, "version", o.cfg.Version, "data", o.cfg.DataDir,
		"client", o.cfg.AdvertiseClient, "peer", o.cfg.AdvertisePeer, "http", addrOf(o.httpLis))
	if o.id.State == raftv1.StoreState_STORE_STATE_FORMED {
		return nil
	}
	become, err := o.founder()
	if o.id.Bootstrap == "" {
		become, err = o.joiner(), nil
	}
	if err != nil {
		return err
	}
	// Clients are refused meanwhile, rather than accepted and left without an answer.
	addr := o.clientLis.Addr().String()
	if err := o.clientLis.Close(); err != nil {
		return err
	}
	if err := become(ctx); err != nil {
		return err
	}
	if o.clientLis, err = listenPatiently(ctx, addr); err != nil {
		return fmt.Errorf("--client-addr: %w", err)
	}
	return nil
}

func (o *origin) founder() (func(context.Context) error, error) {
	// The stored set, not the one of this command line, which may be left out on a second start: a node that
	// is still FOUNDING must wait for the same nodes as before.
	peers, err := parseContacts(o.id.Bootstrap)
	if err != nil {
		return nil, &DataError{fmt.Sprintf("cannot parse the --bootstrap list stored in the data directory: %v", err)}
	}
	delete(peers, o.id.NodeID)
	f := founder{
		self: o.id, kv: o.kv, peers: peers, probe: o.probePeer, uuid: uuid.NewString,
		raise: o.registration.raise, saved: o.setIdentity, log: o.cfg.Logger,
	}
	return f.run, nil
}

func (o *origin) joiner() func(context.Context) error {
	j := joiner{
		self: o.id, kv: o.kv, addrs: o.cfg.Join, secure: o.cfg.ClientTLS.Set() || o.cfg.PeerTLS.Set(), probe: o.probePeer, join: o.joinAt, saved: o.setIdentity, log: o.cfg.Logger,
		req: &multiraftv1.JoinNodeRequest{StoreId: o.id.StoreID, ClientAddr: o.cfg.AdvertiseClient, PeerAddr: o.cfg.AdvertisePeer, Rack: o.cfg.Rack, Rules: uint32(raftcore.VersionKnown)},
	}
	return j.run
}

func (n *Node) startCore(ctx context.Context) (err error) {
	self := n.identity()
	self.Known = known(self, time.Now())
	if n.self, err = NextStart(n.kv, self); err != nil {
		return &StorageError{err}
	}
	n.setIdentity(n.self)
	n.cfg.Logger.Info("starting as a cluster member", "node", n.self.NodeID, "cluster", n.self.Cluster, "start", n.self.Start)
	if err := n.startTracing(ctx); err != nil {
		return err
	}
	n.core = Assemble(n.self, n.parts())
	n.security.openDoors()
	n.services = api.NewServices(n.servicesConfig())
	n.life, n.stop = context.WithCancel(context.Background())
	n.intake = newIntake(n.life, n.core, func(id uint64) bool { _, named := n.known(id); return named })
	n.started.Store(true)
	n.setPeers()
	return n.peers.Start(transport.Identity{
		Cluster: n.self.Cluster, StoreID: n.self.StoreID, Node: uint64(n.self.NodeID), Start: n.self.LatestStart(), Version: uint32(raftcore.VersionKnown),
		Recovery: n.self.Recovery,
	}, n.intake, n.services.Peers())
}

// ticks returns how many ticks of the node's clock pass in d.
func (n *Node) ticks(d time.Duration) int { return int(d * electionTicks / n.cfg.ElectionTimeout) }

func (n *Node) serve(context.Context) error {
	n.loops.Go(func() { n.tickLoop(n.life) })
	n.loops.Go(func() { n.registrar(n.life) })
	n.startAccess()
	n.server = api.NewServer(n.clientLis, n.serverConfig(), n.services)
	n.server.Start()
	n.console.Store(n.newConsole())
	n.kafka = n.newKafka()
	n.loops.Go(func() { n.serveKafka(n.life) })
	n.loops.Go(func() {
		<-n.server.Done() // after Close without an error
		if err := n.server.Err(); err != nil {
			n.fail(fmt.Errorf("cannot serve gRPC clients: %w", err))
		}
	})
	return nil
}

// serveHTTP answers probes from now on: a node that opens its store, or waits for others to found the cluster, lives and is
// not ready.
func (n *Node) serveHTTP(context.Context) (err error) {
	if n.httpLis == nil {
		return nil
	}
	if n.http, err = n.httpServer(); err != nil {
		return err
	}
	n.loops.Go(func() {
		if err := n.http.Serve(eitherListener{n.httpLis, n.certs.client}); !errors.Is(err, http.ErrServerClosed) {
			n.fail(fmt.Errorf("cannot serve HTTP: %w", err))
		}
	})
	return nil
}

// tickLoop drives the clock of all groups.
func (n *Node) tickLoop(ctx context.Context) {
	t := time.NewTicker(n.cfg.ElectionTimeout / electionTicks)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
			n.core.Tick()
		}
	}
}

// Done returns a channel that is closed when the node fails. [Node.Err] then returns the cause.
func (n *Node) Done() <-chan struct{} { return n.done }

// Err returns the error that made the node fail, or nil if the node has not failed.
func (h *host) Err() error {
	select {
	case <-h.done:
		return h.err
	default:
		return nil
	}
}

func (h *host) fail(err error) {
	h.failOnce.Do(func() {
		h.err = err
		h.cfg.Logger.Error("node failed", "err", err)
		close(h.done)
	})
}

func (n *Node) storeFailed(err error) {
	n.fail(&StorageError{withRemedy(err, cmp.Or(n.identity().NodeID, n.cfg.ID))})
}
