package clienttest

import (
	"fmt"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/health"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/multiraftd/multiraftd/internal/clusterversion"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

// DefaultClusterID is the initial ID of a cluster created by Start.
const DefaultClusterID = "6f1b0a52-6f0d-4d5e-9d6c-000000000001"

// messageBytesMax is the gRPC message size limit. It is larger than any batch.
const messageBytesMax = 64 << 20

// Fault is a failure to inject into one append or read. See [Cluster.SetFault].
type Fault int

// The faults that can be injected.
const (
	None           Fault = iota // no fault; the zero value
	NotLeader                   // reject with NOT_LEADER and the leader's address
	NoLeader                    // reject with NO_LEADER
	Overloaded                  // reject with OVERLOADED and a retry delay
	DiskFull                    // reject with DISK_FULL and a retry delay
	TooLarge                    // reject with BATCH_TOO_LARGE, which is not retriable
	UnknownLost                 // return OUTCOME_UNKNOWN without storing the batch
	UnknownStored               // store the batch, then return OUTCOME_UNKNOWN
	BreakBefore                 // break the stream without storing the batch
	BreakAfter                  // store the batch, then break the stream before the response
	SwallowedReply              // store the batch and never send a response
	Behind                      // reject a read with UNKNOWN_TOPIC, like a node with stale metadata
	Truncated                   // delete the partition's first batch during a read
	Denied                      // reject with NOT_ALLOWED, as if no ACL allowed the request
	VersionUnknown              // reject with UPGRADE_INCOMPLETE, like a node of a cluster that has just started
)

// Call describes one incoming request. The function passed to [Cluster.SetFault] receives a Call
// and chooses the Fault to inject.
type Call struct {
	Node      uint64 // ID of the node that received the request
	Read      bool   // true for a read, false for a write
	Partition uint32
}

// Cluster is an in-memory cluster of nodes that share a set of topics.
type Cluster struct {
	mu                       sync.Mutex
	listen                   ListenFunc // nil means TCP
	nodes                    nodeList
	topics                   map[string]*topic
	chooseFault              func(Call) Fault
	nonLeadersAcceptAppends  bool
	lastProducerID           int64
	topicIDByCreateRequestID map[string]uint64
	// lastTopicID is the ID of the newest topic. It equals the number of topics ever created,
	// including deleted ones.
	lastTopicID   uint64
	deletedTopics []*topic // topics that can be undeleted, oldest first
	// undeletePeriodMillis is how long a deleted topic can be undeleted. The KeepDeletedTopics RPC
	// sets it.
	undeletePeriodMillis int64
	recordBytesMax       uint32
	batchBytesMax        uint32
	retryAfterMillis     uint32 // set by SetRetryAfter; 0 means defaultRetryAfterMillis
	describeRequestCount int
	clusterID            string
	clockUnixSeconds     int64 // the fake clock, set by SetTime
	// lastDisasterRecoveryID identifies the latest simulated "multiraftd recover". SetRecovery
	// sets it, and every response header carries it.
	lastDisasterRecoveryID string
	requiredAuthHeader     string // required authorization header, set by SetLogin; "" if none
	clusterVersion         uint32 // the cluster version; set by SetVersion
	coordinator            groupCoordinator
}

type topic struct {
	name                   string
	id                     uint64
	partitions             []*partition
	retention              *multiraftv1.Retention
	topicConfigs           []*multiraftv1.TopicSetting
	initialLogStartOffsets []int64 // initial log start offset of each partition; nil means 0
	replicationFactor      int     // 0 means the number of nodes
	// compactionEnabled marks the topic as compacted in responses to clients. It has no other
	// effect on the stored records: a test must call Cluster.Compact to remove any.
	compactionEnabled bool
	restoreState      multiraftv1.RestoreState
}

// Start starts a cluster of n nodes with IDs 1 to n.
func Start(n int) (*Cluster, error) {
	return StartAt(DefaultClusterID, slices.Repeat([]string{"127.0.0.1:0"}, n)...)
}

// StartAt starts a cluster with the given cluster ID and one node per address. Use it to start a
// different cluster at the addresses of stopped nodes.
func StartAt(id string, addrs ...string) (*Cluster, error) {
	return StartOn(nil, id, addrs...)
}

// ListenFunc opens the listener of a node at addr (host:port).
type ListenFunc func(addr string) (net.Listener, error)

// StartOn is like StartAt, but calls listen each time a node starts. Use it to run the cluster on
// an in-memory network, as testing/synctest requires. The caller must keep the addresses of stopped
// nodes free. If listen is nil, StartOn behaves like StartAt.
func StartOn(listen ListenFunc, id string, addrs ...string) (*Cluster, error) {
	c := &Cluster{
		topics:                   make(map[string]*topic),
		topicIDByCreateRequestID: make(map[string]uint64),
		recordBytesMax:           4 << 20,
		batchBytesMax:            messageBytesMax,
		clusterID:                id,
		clusterVersion:           clusterversion.CompleteCopies,
	}

	c.listen = listen
	c.coordinator = groupCoordinator{
		cluster: c,
		groups:  make(map[string]*multiraftv1.DescribeConsumerGroupResponse),
		members: make(map[string]*groupMember),
	}

	for i, addr := range addrs {
		c.nodes = append(c.nodes, &node{id: uint64(i + 1), addr: addr})
		if err := c.StartNode(uint64(i + 1)); err != nil {
			c.Close()
			return nil, err
		}
	}

	return c, nil
}

// StartNode restarts a stopped node at its previous address.
func (c *Cluster) StartNode(id uint64) error {
	c.mu.Lock()
	defer c.mu.Unlock()

	n := c.nodes[id-1]
	if n.server != nil {
		return fmt.Errorf("clienttest: node %d is already running", id)
	}

	lis, err := n.openListener(c.listen)
	if err != nil {
		return fmt.Errorf("clienttest: %w", err)
	}

	n.addr = lis.Addr().String()
	n.server = grpc.NewServer(grpc.MaxRecvMsgSize(messageBytesMax), grpc.MaxSendMsgSize(messageBytesMax),
		grpc.UnaryInterceptor(authInterceptor{c}.interceptUnary),
		grpc.StreamInterceptor(authInterceptor{c}.interceptStream))
	multiraftv1.RegisterLogServiceServer(n.server, &logService{cluster: c, nodeID: n.id})
	multiraftv1.RegisterAdminServiceServer(n.server, &adminService{cluster: c, nodeID: n.id})
	multiraftv1.RegisterConsumerServiceServer(n.server, &consumerService{cluster: c, nodeID: n.id})
	multiraftv1.RegisterQueueServiceServer(n.server, queueService{})
	multiraftv1.RegisterAccessServiceServer(n.server, accessService{})
	multiraftv1.RegisterTransactionAdminServiceServer(n.server,
		multiraftv1.UnimplementedTransactionAdminServiceServer{})
	healthv1.RegisterHealthServer(n.server, health.NewServer())
	n.serverStopped = make(chan struct{})
	go serveGRPC(n.server, lis, n.serverStopped)
	return nil
}

// serveGRPC runs s until it is stopped. It ignores errors, which clients see as an unreachable
// node.
func serveGRPC(s *grpc.Server, lis net.Listener, serveDone chan<- struct{}) {
	defer close(serveDone)
	_ = s.Serve(lis)
}

// StopNode simulates a crash by stopping a node and breaking its connections. The next running node
// becomes the leader of its partitions.
func (c *Cluster) StopNode(id uint64) {
	c.mu.Lock()
	server := c.nodes[id-1].server
	served := c.nodes[id-1].serverStopped
	c.nodes[id-1].server = nil

	for _, t := range c.topics {
		for _, p := range t.partitions {
			if p.leaderNodeID == id {
				p.leaderNodeID = c.nodes.nextRunning(id)
			}
		}
	}
	c.mu.Unlock()

	if server == nil {
		return
	}

	server.Stop()
	// Wait for Serve to return and close the listener. Stop alone leaves the listener open if Serve
	// has not started yet.
	<-served
}

// Close stops all nodes.
func (c *Cluster) Close() {
	for _, n := range c.nodes {
		c.StopNode(n.id)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, n := range c.nodes {
		n.releaseReservedPort()
	}
}

// Addrs returns the client addresses of all nodes.
func (c *Cluster) Addrs() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	var addrs []string
	for _, n := range c.nodes {
		addrs = append(addrs, n.addr)
	}
	return addrs
}

// SetFault installs f, which chooses the Fault for every later append and read. f is called with
// the cluster's lock held, so it must not call methods of the Cluster.
func (c *Cluster) SetFault(f func(Call) Fault) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.chooseFault = f
}

// SetForward sets whether nodes accept appends for partitions that they do not lead.
func (c *Cluster) SetForward(on bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.nonLeadersAcceptAppends = on
}

// SetRecordBytesMax sets the record size limit that Describe reports.
func (c *Cluster) SetRecordBytesMax(n uint32) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.recordBytesMax = n
}

// SetBatchBytesMax sets the batch size limit that Describe reports.
func (c *Cluster) SetBatchBytesMax(n uint32) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.batchBytesMax = n
}

// SetRetryAfter sets the retry delay in the response to a rejected append. The default is 2 ms.
func (c *Cluster) SetRetryAfter(d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.retryAfterMillis = uint32(d.Milliseconds())
}

// SetVersion sets the cluster version that the nodes report. It does not change their behavior.
func (c *Cluster) SetVersion(version uint32) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.clusterVersion = version
}

// SetTime sets the fake clock, which gives each stored batch its append time. The clock does not
// advance by itself. Until the first call to SetTime, nodes report no append times even if a reader
// requests them.
func (c *Cluster) SetTime(t time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.clockUnixSeconds = t.Unix()
}

// Truncate deletes the first batch of a partition, as retention would.
func (c *Cluster) Truncate(name string, partition int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.topics[name].partitions[partition].dropFirstBatch()
}

// DeleteRecords deletes a partition's oldest records by advancing the log start offset to the given
// offset. That offset must lie within the first batch. The batch itself stays stored.
func (c *Cluster) DeleteRecords(name string, partition int, before int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.topics[name].partitions[partition].logStartOffset = before
}

// Append stores an encoded batch directly, bypassing injected faults.
func (c *Cluster) Append(name string, partition int, batch []byte) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	_, refused := c.topics[name].partitions[partition].validateAndAppend(&multiraftv1.AppendItem{
		Partition: uint32(partition),
		Content:   &multiraftv1.AppendItem_Batch{Batch: batch},
	})
	if refused != nil {
		return fmt.Errorf("clienttest: %s", refused.GetMessage())
	}
	return nil
}

// Describes returns the number of Describe requests received so far.
func (c *Cluster) Describes() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.describeRequestCount
}

// CreateTopic creates a topic without an RPC and spreads its partition leaders over the nodes.
func (c *Cluster) CreateTopic(name string, partitions int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.createTopicLocked(name, partitions)
}

func (c *Cluster) createTopicLocked(name string, partitions int) *topic {
	c.lastTopicID++
	t := &topic{name: name, id: c.lastTopicID}
	c.addPartitions(t, partitions)
	c.topics[name] = t
	return t
}

// addPartitions grows t to a total of n partitions.
func (c *Cluster) addPartitions(t *topic, n int) {
	for i := len(t.partitions); i < n; i++ {
		t.partitions = append(t.partitions, newPartition(uint64(i%len(c.nodes)+1), &c.clockUnixSeconds))
	}
}

// DeleteTopic deletes a topic without an RPC.
func (c *Cluster) DeleteTopic(name string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.deleteTopicLocked(name)
}

// deleteTopicLocked removes a topic and ends its Read streams.
func (c *Cluster) deleteTopicLocked(name string) {
	for _, p := range c.topics[name].partitions {
		p.topicDeleted = true
		close(p.batchAdded)
		p.batchAdded = make(chan struct{})
	}

	for request, id := range c.topicIDByCreateRequestID {
		if id == c.topics[name].id {
			delete(c.topicIDByCreateRequestID, request)
		}
	}
	delete(c.topics, name)
}

// MoveLeader makes a node the leader of a partition. A leader of 0 leaves the partition leaderless.
func (c *Cluster) MoveLeader(name string, partition int, leader uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.topics[name].partitions[partition].leaderNodeID = leader
}

// ForgetProducers discards a partition's producer state, as if all its producer IDs had expired.
func (c *Cluster) ForgetProducers(name string, partition int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	clear(c.topics[name].partitions[partition].producers)
}

// Topics returns the names of all topics, sorted.
func (c *Cluster) Topics() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Sorted(maps.Keys(c.topics))
}

// Records returns all records stored in a partition.
func (c *Cluster) Records(name string, partition int) ([]recordbatch.Record, error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	var all []recordbatch.Record
	for _, b := range c.topics[name].partitions[partition].batches {
		plain, err := decompress(b)
		if err != nil {
			return nil, err
		}

		rs, err := recordbatch.Decode(plain)
		if err != nil {
			return nil, err
		}
		all = append(all, rs...)
	}

	return all, nil
}

// Batches returns the number of batches stored in a partition.
func (c *Cluster) Batches(name string, partition int) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.topics[name].partitions[partition].batches)
}

// Compressed returns the number of compressed batches stored in a partition.
func (c *Cluster) Compressed(name string, partition int) (n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, b := range c.topics[name].partitions[partition].batches {
		if isCompressed(b) {
			n++
		}
	}
	return n
}

func (c *Cluster) faultToInject(call Call) Fault {
	if c.chooseFault == nil {
		return None
	}
	return c.chooseFault(call)
}

func (c *Cluster) topicByID(id uint64) *topic {
	for _, t := range c.topics {
		if t.id == id {
			return t
		}
	}
	return nil
}
