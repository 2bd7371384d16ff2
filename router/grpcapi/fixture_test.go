package grpcapi

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/internal/lineage"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/broker"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/test/testkit"
	_ "github.com/multiraftd/multiraftd/test/testkit/zstdinit" // for zstd on the fake clock
	"github.com/multiraftd/multiraftd/transport"
)

func TestMain(m *testing.M) {
	goleak.VerifyTestMain(m)
}

const (
	testElectionTimeout = time.Second // a shorter timeout causes elections on a busy machine
	testRecordBytesMax  = 1000
	testBatchBytesMax   = 4000
)

// testNode is a complete node: a Core, its services and a server on a free port. It uses an
// in-memory store and an in-process network to its peers.
type testNode struct {
	t                *testing.T
	id               raftcore.NodeID
	startTime        time.Time
	kv               store.KV
	core             *dispatch.Core
	peerLink         *transport.InprocEndpoint
	interceptingCore *interceptingCore
	services         *Services
	servicesConfig   ServicesConfig
	server           *Server
	addr             string
	routerCounters   dispatch.Counters
	actorCounters    actors.Counters
	diskSpace        actors.Space
	logWriterErr     atomic.Pointer[error]
	// panicOnPropose makes a replica panic when it proposes an append. The panic comes from
	// testNode.NowMillis, which the replica calls to read the clock.
	panicOnPropose atomic.Bool
	clientConn     *grpc.ClientConn
	logClient      multiraftv1.LogServiceClient
	adminClient    multiraftv1.AdminServiceClient
	stopTicker     func()
}

// Send implements dispatch.Sender.
func (n *testNode) Send(to raftcore.NodeID, e *raftv1.Envelope) { n.peerLink.Send(uint64(to), e) }

func (n *testNode) SendReport(to raftcore.NodeID, r *raftv1.NodeReport) {
	n.peerLink.SendNodeReport(uint64(to), r)
}

func (n *testNode) SendControl(to raftcore.NodeID, c *raftv1.Control) {
	n.peerLink.SendControl(uint64(to), c)
}

// SendSnapshot implements actors.SnapshotSender.
func (n *testNode) SendSnapshot(to raftcore.NodeID, s *actors.SnapshotSource) {
	n.peerLink.SendSnapshot(uint64(to), s)
}

func (n *testNode) NowMillis() int64 {
	if n.panicOnPropose.Load() && bytes.Contains(debug.Stack(), []byte("(*proposer).proposeQueued(")) {
		panic("planted")
	}
	return time.Now().UnixMilli()
}

func (n *testNode) SteadyMillis() int64 { return time.Since(n.startTime).Milliseconds() }

// interceptingCore wraps a real Core so that tests can intercept messages, and serve reads from a
// fixed view of the store.
type interceptingCore struct {
	*dispatch.Core
	mu            sync.Mutex
	interceptFunc func(dispatch.Routed) bool // returns true to withhold the message
	// If set, reads use this view instead of the current store.
	frozenView store.View
	// If set, the services see this routing table instead of the current one.
	frozenTable atomic.Pointer[dispatch.Table]
}

func (h *interceptingCore) Table() *dispatch.Table {
	return cmp.Or(h.frozenTable.Load(), h.Core.Table())
}

func (h *interceptingCore) View() (store.View, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.frozenView != nil {
		return noCloseView{h.frozenView}, nil
	}
	return h.Core.View()
}

// noCloseView is a View whose Close does nothing.
type noCloseView struct{ store.View }

func (noCloseView) Close() error { return nil }

// freezeStore makes the services see the store's current contents, and no later writes, until
// unfreeze is called.
func (h *interceptingCore) freezeStore(t *testing.T) (unfreeze func()) {
	t.Helper()
	v, err := h.Core.View()
	must(t, err)
	set := func(v store.View) {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.frozenView = v
	}

	set(v)
	return func() {
		set(nil)
		must(t, v.Close())
	}
}

func (h *interceptingCore) Dispatch(items ...dispatch.Routed) {
	h.mu.Lock()
	take := h.interceptFunc
	h.mu.Unlock()

	var rest []dispatch.Routed
	for _, it := range items {
		if take == nil || !take(it) {
			rest = append(rest, it)
		}
	}
	h.Core.Dispatch(rest...)
}

// setInterceptFunc passes every later message to f, which returns true to keep the message from the
// replica. A nil f stops the interception.
func (h *interceptingCore) setInterceptFunc(f func(dispatch.Routed) bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.interceptFunc = f
}

// testCluster is a set of testNodes on one in-process network.
type testCluster struct {
	t     *testing.T
	net   *transport.InprocNetwork
	nodes map[raftcore.NodeID]*testNode
}

// newEmptyCluster returns a cluster without nodes. Add nodes with startNode.
func newEmptyCluster(t *testing.T) *testCluster {
	var mu sync.Mutex // guards random
	random := testkit.Rand()
	return &testCluster{t: t, nodes: map[raftcore.NodeID]*testNode{}, net: transport.NewInprocNetwork(
		func(d time.Duration, f func()) { time.AfterFunc(d, f) },
		func(n uint64) uint64 {
			mu.Lock()
			defer mu.Unlock()
			return random.Uint64N(n)
		})}
}

// metadataMembers returns the initial members of the metadata Raft group: nodes 1 to n.
func (c *testCluster) metadataMembers(n int) map[raftcore.ReplicaID]raftcore.NodeID {
	members := map[raftcore.ReplicaID]raftcore.NodeID{}
	for id := 1; id <= n; id++ {
		members[raftcore.ReplicaID(id)] = raftcore.NodeID(id)
	}
	return members
}

// newCluster starts n nodes and waits until all are registered.
func newCluster(t *testing.T, n int) *testCluster {
	t.Helper()
	return newClusterWithWrappedKV(t, n, nil)
}

// newClusterWithWrappedKV is like newCluster, but applies wrap to each node's store.
func newClusterWithWrappedKV(t *testing.T, n int, wrap func(raftcore.NodeID, store.KV) store.KV) *testCluster {
	t.Helper()
	c := newEmptyCluster(t)
	for id := range raftcore.NodeID(n) {
		var own func(store.KV) store.KV
		if wrap != nil {
			own = func(kv store.KV) store.KV { return wrap(id+1, kv) }
		}
		c.startNode(id+1, c.metadataMembers(n), own)
	}

	ctx := testkit.Context(t)
	// Register the nodes in the cluster metadata concurrently. Registering them one by one could
	// hang, because a follower can register only after the metadata leader has.
	var all sync.WaitGroup
	for _, node := range c.nodes {
		all.Go(func() { node.registerInMetadata(ctx) })
	}

	all.Wait()
	for _, node := range c.nodes {
		testkit.Eventually(t, "all nodes are registered everywhere", func() bool {
			return len(node.core.Table().Meta.Nodes()) == n
		})
	}
	return c
}

// newSingleNode starts a one-node cluster and returns its node.
func newSingleNode(t *testing.T) *testNode {
	t.Helper()
	return newCluster(t, 1).nodes[1]
}

// startNode starts a node. If wrap is not nil, it is applied to the node's store.
func (c *testCluster) startNode(
	id raftcore.NodeID, members map[raftcore.ReplicaID]raftcore.NodeID, wrap func(store.KV) store.KV,
) *testNode {
	n := &testNode{t: c.t, id: id, startTime: time.Now(), kv: store.NewMem()}
	b := new(store.Batch)
	store.PutBirth(b, store.Birth{Group: raftcore.MetadataGroup, Replica: raftcore.ReplicaID(id), Members: members})
	must(c.t, n.kv.Commit(b, true))
	if wrap != nil {
		n.kv = wrap(n.kv)
	}

	lis, err := testkit.NetworkOf(c.t).Listen(testkit.ReserveAddr(c.t))
	must(c.t, err)
	n.addr = lis.Addr().String()
	boot := make([]byte, 16)
	boot[0] = byte(id)

	to := new(coreFrameReceiver)
	n.peerLink = c.net.Attach(transport.Identity{
		ClusterID:   "test",
		DataDirID:   fmt.Sprint("store-", id),
		NodeID:      uint64(id),
		BootHistory: lineage.Start{Number: 1, ID: boot},
	}, to)

	n.core = dispatch.StartCore(n.coreConfig())
	to.core.Store(n.core)
	n.peerLink.SetSnapshotReceiver(SnapshotChunkReceiver{n.core})
	n.interceptingCore = &interceptingCore{Core: n.core}
	n.servicesConfig = ServicesConfig{
		Core:            n.interceptingCore,
		Cluster:         "test",
		Start:           1,
		BootID:          boot,
		Counters:        &n.routerCounters,
		RecordBytesMax:  testRecordBytesMax,
		BatchBytesMax:   testBatchBytesMax,
		ElectionTimeout: testElectionTimeout,
		Dial:            testkit.NetworkOf(c.t).Dial,
		Space:           &n.diskSpace,
		Authorizer: access.NewAuthorizer(access.Config{
			Meta:   func() *metadata.State { return n.core.Table().Meta },
			Admins: []string{"User:root"},
		}),
	}
	n.services = NewServices(n.servicesConfig)

	n.server = NewServer(lis, ServerConfig{}, n.services)
	n.server.Start()
	n.dialGRPCClients()
	n.startTicker()
	c.nodes[id] = n
	c.t.Cleanup(n.close)
	return n
}

// coreFrameReceiver passes peer traffic to a Core, and drops it until the Core has started.
type coreFrameReceiver struct{ core atomic.Pointer[dispatch.Core] }

func (r *coreFrameReceiver) Frame(from uint64, f *raftv1.Frame) {
	if c := r.core.Load(); c != nil {
		c.Frame(from, f)
	}
}

func (r *coreFrameReceiver) Lost(node uint64, groups []uint64) {
	if c := r.core.Load(); c != nil {
		c.Lost(node, groups)
	}
}

func (r *coreFrameReceiver) Gone(node uint64) {
	if c := r.core.Load(); c != nil {
		c.Gone(node)
	}
}

func (n *testNode) coreConfig() dispatch.Config {
	return dispatch.Config{
		Replica: actors.ReplicaConfig{
			Node:           n.id,
			Start:          1,
			Log:            n.kv,
			Clock:          n,
			Snapshots:      n,
			VersionGate:    actors.NewVersionGate(raftcore.OldestRunningVersion, nil),
			Counters:       &n.actorCounters,
			Core:           &raftcore.Counters{},
			Logger:         slog.New(slog.DiscardHandler),
			Space:          &n.diskSpace,
			RetentionTicks: 10,
		},
		Sender: n, Tables: dispatch.NewTables(), Counters: &n.routerCounters,
		Controller: actors.ControllerConfig{Cluster: "test"},
		Writer: actors.LogWriterConfig{
			OnFailure: func(err error) { n.logWriterErr.Store(&err) },
			Counters:  &actors.Counters{},
		},
	}
}

// dialServer returns a gRPC connection to addr on the test's network. The caller closes it.
func dialServer(t *testing.T, addr string, options ...grpc.DialOption) *grpc.ClientConn {
	t.Helper()
	options = append(options,
		grpc.WithContextDialer(testkit.NetworkOf(t).Dial),
		grpc.WithTransportCredentials(insecure.NewCredentials()))

	conn, err := grpc.NewClient(addr, options...)
	must(t, err)
	return conn
}

func (n *testNode) dialGRPCClients() {
	n.clientConn = dialServer(n.t, n.addr)
	n.logClient = multiraftv1.NewLogServiceClient(n.clientConn)
	n.adminClient = multiraftv1.NewAdminServiceClient(n.clientConn)
}

// startTicker ticks the node's Core until n.stopTicker is called.
func (n *testNode) startTicker() {
	end := make(chan struct{})
	var loop sync.WaitGroup
	loop.Go(func() {
		t := time.NewTicker(testElectionTimeout / 10)
		defer t.Stop()

		for {
			select {
			case <-end:
				return
			case <-t.C:
				n.core.Tick()
			}
		}
	})

	n.stopTicker = sync.OnceFunc(func() {
		close(end)
		loop.Wait()
	})
}

func (n *testNode) close() {
	must(n.t, n.clientConn.Close())
	n.server.Close()
	n.peerLink.Detach()
	n.stopTicker()
	must(n.t, n.core.Stop())

	o := n.services.broker.ResponseBuffer.Usage()
	if o.ReservedBytes != 0 || o.ClientHostCount != 0 || o.BlockedSendCount != 0 {
		n.t.Errorf(
			"node %d: response buffer holds %d bytes after shutdown (%+v), want no bytes, hosts or blocked sends",
			n.id, o.ReservedBytes, o)
	}

	if load := n.inFlightProposalCount(); load != 0 {
		n.t.Errorf("node %d: in-flight proposals after shutdown = %d, want 0", n.id, load)
	}
}

func (n *testNode) inFlightProposalCount() int64 {
	items, _ := n.services.broker.Admission.InFlight()
	return items
}

// activeReadCount returns the number of reads in progress.
func (n *testNode) activeReadCount() int64 {
	_, reads := n.services.broker.CallTracker.ActiveCalls()
	return reads
}

// responseBufferUsage returns the bytes in the response buffer and the number of calls that are
// blocked in a send.
func (n *testNode) responseBufferUsage() (bytes int64, sending int) {
	u := n.services.broker.ResponseBuffer.Usage()
	return u.ReservedBytes, u.BlockedSendCount
}

// killNode stops a node's server, peer link and ticker, so that the other nodes see it as down.
func (c *testCluster) killNode(id raftcore.NodeID) {
	n := c.nodes[id]
	n.server.Close()
	n.peerLink.Detach()
	n.stopTicker()
	delete(c.nodes, id)
}

func (n *testNode) registerInMetadata(ctx context.Context) {
	n.t.Helper()
	retryWhileRetriable(n.t, func() error {
		_, err := n.services.RegisterNode(ctx, &multiraftv1.RegisterNodeRequest{
			NodeId:      uint64(n.id),
			StoreId:     fmt.Sprint("store-", n.id),
			StartNumber: 1,
			ClientAddr:  n.addr,
			PeerAddr:    fmt.Sprint("unused-", n.id),
			Rack:        "",
			Rules:       uint32(raftcore.LatestSupportedVersion),
		})
		return err
	})
}

// createTopic creates a topic and returns its ID.
func (n *testNode) createTopic(ctx context.Context, name string, partitions, replicas uint32) uint64 {
	n.t.Helper()
	id := make([]byte, 16)
	copy(id, name)
	var resp *multiraftv1.CreateTopicResponse
	retryWhileRetriable(n.t, func() (err error) {
		resp, err = n.adminClient.CreateTopic(ctx, &multiraftv1.CreateTopicRequest{
			Name:       name,
			Partitions: partitions,
			Replicas:   replicas,
			RequestId:  id,
		})
		return err
	})

	if !resp.GetReady() {
		n.t.Fatalf("CreateTopic(%q).Ready = false, want true", name)
	}
	return resp.GetTopicId()
}

// retryWhileRetriable repeats a call while it fails with a retriable error, as the API requires of
// its clients.
func retryWhileRetriable(t *testing.T, call func() error) {
	t.Helper()
	var err error
	testkit.Eventually(t, "the call has a final result", func() error {
		if err = call(); err != nil && IsRetriable(err) {
			return err
		}
		return nil
	})
	must(t, err)
}

var must = testkit.Must

// topicWithoutHostedReplicas returns topic metadata that matches req. No node hosts the topic's
// Raft groups, so its partitions never get leaders.
func topicWithoutHostedReplicas(req *multiraftv1.CreateTopicRequest) *metav1.Topic {
	topic := &metav1.Topic{TopicId: 1000, Name: req.GetName()}
	for p := range uint64(req.GetPartitions()) {
		topic.Partitions = append(topic.Partitions, &metav1.Partition{
			GroupId:  1000 + p,
			Replicas: []*metav1.Replica{{ReplicaId: 1, NodeId: 1}},
		})
	}
	return topic
}

// direct returns the handle through which the Kafka protocol server calls the node's broker.
func (n *testNode) direct() *broker.Local {
	return n.services.broker.NewLocal(partialRequestBytesMax)
}
