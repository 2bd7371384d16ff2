package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"runtime"
	"runtime/metrics"
	"slices"
	"testing"
	"time"

	"golang.org/x/net/http2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/client"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/guardtest"
)

const (
	hostileTestTimeout    = 10 * time.Minute // stops a test that hangs; not a performance bound
	clientConnectionLimit = 600              // limit on each node's client connections
)

// inProcessCluster is an in-process cluster of three nodes. It has a topic "t" with one partition,
// and a well-behaved client.
type inProcessCluster struct {
	*testCluster
	t            *testing.T // the current subtest
	topLevelTest *testing.T
	ctx          context.Context
	client       *client.Client
	topicID      uint64
	// partitionRaftGroup is the Raft group of the topic's only partition. Its ID varies, because
	// the Raft groups of the consumer group coordinators may be created before or after the topic.
	partitionRaftGroup raftcore.GroupID
	slowReaderTopicID  uint64 // ID of the topic that createSlowReaderTopic creates

	floodSourceIP       string // source IP address of the connections in the current flood test
	appendedRecordCount int    // number of records that the client has appended
}

func startInProcessCluster(t *testing.T, options ...func(*Config)) *inProcessCluster {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), hostileTestTimeout)
	t.Cleanup(cancel)
	limit := func(cfg *Config) { cfg.ClientConnectionsMax = clientConnectionLimit }
	l := &inProcessCluster{testCluster: startCluster(t, 3, append(options, limit)...), t: t, topLevelTest: t, ctx: ctx}
	l.client = openClient(t, client.Config{Addrs: clientAddrs(l.testCluster)})
	var err error
	var ready bool
	l.topicID, ready, err = l.client.CreateTopic(ctx, "t", 1, 3)
	l.must(err)
	if !ready {
		t.Fatal("CreateTopic() = ready false, want true")
	}

	topic, err := l.client.Describe(ctx, "t", false)
	l.must(err)
	l.partitionRaftGroup = raftcore.GroupID(topic.GetPartitions()[0].GetGroupId())
	l.appendRecord()
	testkit.Eventually(l.t, "every node has applied the metadata voters and the coordinator groups", func() bool {
		told := false
		for _, n := range l.Nodes {
			h, ok := n.core.Table().Replica(raftcore.MetadataGroup)
			if !ok || h.Status.Load() == nil || h.Status.Load().FollowedTarget == 0 ||
				n.core.Table().Meta.Coordinators() == nil {
				return false
			}
			told = told || h.Status.Load().Told
		}
		return told
	})
	return l
}

func (l *inProcessCluster) must(err error) {
	l.t.Helper()
	if err != nil {
		l.t.Fatal(err)
	}
}

// appendRecord appends one record with the well-behaved client.
func (l *inProcessCluster) appendRecord() {
	l.t.Helper()
	receipt, err := l.client.AppendOnce(l.ctx, "t", 0, client.Record{
		Value: fmt.Appendf(nil, "record %d", l.appendedRecordCount),
	})
	l.must(err)
	if receipt.Offset != int64(l.appendedRecordCount) {
		l.t.Fatalf("AppendOnce() = offset %d, want %d", receipt.Offset, l.appendedRecordCount)
	}
	l.appendedRecordCount++
}

// assertAppendedRecordsStored checks that the partition holds exactly the records that appendRecord
// has stored.
func (l *inProcessCluster) assertAppendedRecordsStored() {
	l.t.Helper()
	r, err := l.client.NewReader(l.ctx, "t", client.ReadConfig{})
	l.must(err)
	defer r.Close()

	for i := 0; ; i++ {
		rec, err := r.Next(l.ctx)
		if errors.Is(err, io.EOF) {
			if i != l.appendedRecordCount {
				l.t.Fatalf("read %d records, want %d", i, l.appendedRecordCount)
			}
			return
		}

		l.must(err)
		if string(rec.Value) != fmt.Sprintf("record %d", i) {
			l.t.Fatalf(`value at offset %d = %q, want "record %[1]d"`, i, rec.Value)
		}
	}
}

// replicaStatus returns the latest status of the replica of Raft group g on a node.
func (l *inProcessCluster) replicaStatus(id raftcore.NodeID, g raftcore.GroupID) actors.Status {
	l.t.Helper()
	h, ok := l.Nodes[id].core.Table().Replica(g)
	if !ok {
		l.t.Fatalf("node %d has no replica of group %d", id, g)
	}

	s := h.Status.Load()
	if s == nil {
		return actors.Status{}
	}
	if s.Failure != "" {
		l.t.Fatalf("node %d's replica of group %d has failed: %s", id, g, s.Failure)
	}
	return *s
}

// raftGroupStatuses maps each Raft group to the status on which all of its replicas agree. The
// status includes the applied index and the hash of the applied entries.
type raftGroupStatuses map[raftcore.GroupID]actors.Status

// awaitReplicasInSync waits until, in each Raft group, all replicas report the same status and have
// applied their whole log.
func (l *inProcessCluster) awaitReplicasInSync() raftGroupStatuses {
	l.t.Helper()
	s := raftGroupStatuses{}
	for _, g := range []raftcore.GroupID{raftcore.MetadataGroup, l.partitionRaftGroup} {
		testkit.Eventually(l.t, "the replicas agree", func() bool {
			var all []actors.Status
			for _, id := range slices.Sorted(maps.Keys(l.Nodes)) {
				all = append(all, l.replicaStatus(id, g))
			}
			s[g] = all[0]
			return !slices.ContainsFunc(all, func(r actors.Status) bool {
				return r.Leader == 0 || r.Last != r.Applied || r.Applied != all[0].Applied || r.Term != all[0].Term
			})
		})

		for id := range l.Nodes {
			if r := l.replicaStatus(id, g); r.Applied == s[g].Applied && r.Hash != s[g].Hash {
				l.t.Fatalf("group %d at index %d: log hash on node %d = %x, want %x",
					g, r.Applied, id, r.Hash, s[g].Hash)
			}
		}
	}
	return s
}

// assertNoEntriesApplied checks that no Raft group has applied an entry since the statuses in the
// before parameter were taken. It allows the empty entry that a newly elected leader appends, and the
// use of a topic by earlier requests, which nodes store in the background.
func (l *inProcessCluster) assertNoEntriesApplied(before, after raftGroupStatuses) {
	l.t.Helper()
	for g, b := range before {
		hash := b.Hash
		for i := b.Applied + 1; i <= after[g].Applied; i++ {
			at, data := l.readEntry(g, i)
			if g != raftcore.MetadataGroup || !isTopicUse(data) {
				data = nil
			}
			hash = raftcore.AddEntryToLogHash(hash, at, 0, data)
		}
		if after[g].Applied < b.Applied || hash != after[g].Hash {
			l.t.Fatalf("status of group %d changed from %+v to %+v, want only empty entries applied", g, b, after[g])
		}
	}
}

// isTopicUse reports whether an entry of the metadata group only stores the use of topics.
func isTopicUse(data []byte) bool {
	entry, err := raftcore.DecodeEntry(data)
	return err == nil && !slices.ContainsFunc(entry.Payloads, func(payload []byte) bool {
		var c metav1.Command
		return proto.Unmarshal(payload, &c) != nil || c.GetRecordTopicUse() == nil
	})
}

// readEntry returns a log entry, read from any node.
func (l *inProcessCluster) readEntry(g raftcore.GroupID, i raftcore.Index) (at raftcore.Position, data []byte) {
	l.t.Helper()
	for _, n := range l.Nodes {
		v, err := n.kv.View()
		l.must(err)
		generation, err := store.CurrentKeyGeneration(v, g)
		if err == nil {
			at, data, err = store.ReadEntryData(v, g, generation, i)
		}
		l.must(errors.Join(err, v.Close()))
		break
	}
	return at, data
}

// leaderAndFollower returns the partition's leader and one running follower.
func (l *inProcessCluster) leaderAndFollower() (leader, follower raftcore.NodeID) {
	l.t.Helper()
	leader = l.awaitReplicasInSync()[l.partitionRaftGroup].Leader
	for id := raftcore.NodeID(1); id <= 3; id++ {
		if id != leader && l.Nodes[id] != nil {
			return leader, id
		}
	}

	l.t.Fatal("the partition has no running follower, want at least 1")
	return 0, 0
}

func (l *inProcessCluster) peerAddr(id raftcore.NodeID) string   { return l.Configs[id].PeerAddr }
func (l *inProcessCluster) clientAddr(id raftcore.NodeID) string { return l.Configs[id].ClientAddr }

// dial opens a gRPC connection with message size limits far above those of a real client.
func (l *inProcessCluster) dial(addr string, opts ...grpc.DialOption) *grpc.ClientConn {
	l.t.Helper()
	opts = append([]grpc.DialOption{dialOption(l.t)}, opts...)
	conn, err := grpc.NewClient("passthrough:///"+addr,
		append(opts, grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithDefaultCallOptions(grpc.MaxCallSendMsgSize(128<<20), grpc.MaxCallRecvMsgSize(128<<20)))...)
	l.must(err)
	l.topLevelTest.Cleanup(func() {
		if err := conn.Close(); err != nil {
			l.t.Error(err)
		}
	})
	return conn
}

// hostileSourceIP is the source address of the test's misbehaving connections. Nodes apply their
// limits per host, so a separate address keeps these connections from counting against the normal
// client.
const hostileSourceIP = "127.0.0.2"

// dialRawHTTP2 opens a connection from hostileSourceIP on which the test writes raw HTTP/2 frames,
// so that it can violate the protocol.
func (l *inProcessCluster) dialRawHTTP2(addr string, settings ...http2.Setting) *guardtest.Client {
	l.t.Helper()
	conn, err := testkit.NetworkOf(l.t).From(hostileSourceIP).Dial(l.ctx, addr)
	l.must(err)

	c := guardtest.NewClient(conn, settings...)
	// The node may have closed the connection already.
	l.topLevelTest.Cleanup(func() { _ = c.Close() })
	return c
}

// peerIdentityHeader returns the identity fields that a running node sends with its peer messages:
// cluster ID, node ID, start number (a restart counter) and boot ID (random for each start). The
// fields are not secret, because nodes send them in handshakes.
func (l *inProcessCluster) peerIdentityHeader(id raftcore.NodeID) *raftv1.Header {
	n := l.Nodes[id]
	return &raftv1.Header{
		ClusterId:   n.Cluster(),
		FromNode:    uint64(id),
		StartNumber: n.self.Start,
		BootId:      n.self.BootID,
	}
}

// counterValue reads one of a node's counters; label may be empty.
func (l *inProcessCluster) counterValue(id raftcore.NodeID, name, label string) (v uint64) {
	l.t.Helper()
	known := false
	for _, s := range l.Nodes[id].counterSources() {
		s.Each(func(n, _, value, _ string, count uint64) {
			if n == name && value == label {
				v, known = count, true
			}
		})
	}

	if !known {
		l.t.Fatalf("node %d has no counter %s with label %q", id, name, label)
	}
	return v
}

// liveHeapBytes runs the garbage collector and returns the size of the live heap and goroutine
// stacks.
func liveHeapBytes() int64 {
	runtime.GC()
	runtime.GC() // a sync.Pool is emptied only by the second collection
	sample := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/heap/stacks:bytes"}}
	metrics.Read(sample)
	return int64(sample[0].Value.Uint64() + sample[1].Value.Uint64())
}
