package node

import (
	"context"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/lineage"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/transport"
)

// createTopic creates a topic with three replicas and returns the Raft group of its first
// partition.
func (m *metricsFixture) createTopic(name string, partitions uint32, keep client.Retention) raftcore.GroupID {
	m.t.Helper()
	_, ready, err := m.client.CreateTopicOf(m.ctx, client.NewRequestID(), client.NewTopic{
		Name: name, Partitions: partitions, Replicas: 3, Retention: keep,
	})
	if err != nil || !ready {
		m.t.Fatalf("CreateTopicOf(%q) = ready %v, %v, want a ready topic", name, ready, err)
	}
	return m.raftGroupOf(name)
}

// awaitLeader waits until a Raft group has a leader, and returns that node.
func (m *metricsFixture) awaitLeader(g raftcore.GroupID) (leader raftcore.NodeID) {
	m.t.Helper()
	testkit.Eventually(m.t, fmt.Sprintf("group %d has a leader", g), func() bool {
		m.scrape()
		leader = 0
		for id := raftcore.NodeID(1); id <= 3; id++ {
			if st := m.replicaStatus(id, g); st.Role == raftcore.Leader && st.Failure == "" {
				leader = id
			}
		}
		return leader != 0
	})
	return leader
}

// moveLeader makes a node the leader of a topic's only partition.
func (m *metricsFixture) moveLeader(topic string, id raftcore.NodeID) {
	m.t.Helper()
	g := m.raftGroupOf(topic)
	testkit.Eventually(m.t, fmt.Sprintf("node %d leads %s", id, topic), func() bool {
		if m.awaitLeader(g) == id {
			return true
		}
		ctx, cancel := context.WithTimeout(m.ctx, time.Second)
		defer cancel()
		// The error is ignored, because the transfer is retried.
		_, _ = m.client.TransferLeader(ctx, topic, 0, uint64(id))
		return m.awaitLeader(g) == id
	})
}

// appendAndRead appends records and reads them back.
func (m *metricsFixture) appendAndRead() {
	m.createTopic("orders", 6, client.Retention{})
	p, err := m.client.NewProducer(m.ctx, "orders", client.ProducerConfig{BatchBytes: 512})
	must(m.t, err)
	for i := range 3000 {
		_, err := p.Append(m.ctx, i%6, client.Record{Value: recordValue(i, 100)})
		must(m.t, err)
		if i%100 == 0 {
			m.scrape()
		}
	}

	must(m.t, p.Close(m.ctx))
	for id := raftcore.NodeID(1); id <= 3; id++ {
		_, err := m.clientFor(id).ListTopics(m.ctx)
		must(m.t, err)
	}

	r, err := m.client.NewReader(m.ctx, "orders", client.ReadConfig{})
	must(m.t, err)
	for _, err := range r.All(m.ctx) {
		must(m.t, err)
	}
	must(m.t, r.Close())
}

// exceedQuota sets a low default quota for all users, and appends more than it allows.
func (m *metricsFixture) exceedQuota() {
	must(m.t, m.client.SetQuota(m.ctx, "", &multiraftv1.UserQuota{AppendBytes: 1000, ReadBytes: 1000}))
	for _, n := range m.Nodes { // the order does not matter
		testkit.Eventually(m.t, "the node has the quota", func() bool {
			return n.core.Table().Meta.Access().QuotaOf("").GetAppendBytes() > 0
		})
	}

	for i := range 3 {
		_, err := m.client.AppendOnce(m.ctx, "orders", 0, client.Record{Value: recordValue(i, 600)})
		must(m.t, err)
	}
	testkit.Eventually(m.t, "quota_owed_seconds changes", m.metricsChangedCondition("quota_owed_seconds"))
	must(m.t, m.client.SetQuota(m.ctx, "", &multiraftv1.UserQuota{}))
}

// catchUpFromSnapshot makes node 3 catch up from a snapshot, through a proxy that cuts connections
// and flips bits.
func (m *metricsFixture) catchUpFromSnapshot() {
	m.proxy.disconnectsToInject.Store(2)
	m.proxy.bitFlipsToInject.Store(2)
	g, _ := m.createTopicNeedingSnapshot("kept")
	m.scrape()
	m.startNodes(3)
	m.scrape()
	testkit.Eventually(m.t, "node 3 has caught up", func() bool {
		m.scrape()
		return m.isNode3CaughtUp(g)
	})
}

// createManyTopics creates and deletes 12 topics. This lengthens the log of the metadata Raft
// group. It also creates more Raft groups than may have their own metric series.
func (m *metricsFixture) createManyTopics() {
	for i := range 12 {
		m.createTopic(fmt.Sprint("topic", i), 1, client.Retention{})
	}
	m.scrape()
	for i := range 12 {
		_, err := m.client.DeleteTopicNow(m.ctx, fmt.Sprint("topic", i))
		must(m.t, err)
	}
}

// exceedConcurrentSnapshotLimit makes node 3 need more snapshots than node 1 may send concurrently.
// The proxy in front of node 3 blocks the snapshots, so that they pile up. The scenario then stops
// node 1 while it is sending.
func (m *metricsFixture) exceedConcurrentSnapshotLimit() {
	const topics, recordBytes = 6, 64 << 10
	var groups [topics]raftcore.GroupID
	name := func(i int) string { return fmt.Sprint("slow", i) }
	for i := range groups {
		groups[i] = m.createTopic(name(i), 1, client.Retention{Bytes: 1 << 20})
	}

	m.stopNode(3)
	for i := range groups {
		for j := range 10 { // each call appends one Raft log entry of four records
			m.appendRecords(name(i), 4*j, 4*j+4, recordBytes)
		}
	}

	for i, g := range groups {
		m.moveLeader(name(i), 1)
		testkit.Eventually(m.t, "node 1 has truncated its log", func() bool {
			return m.replicaStatus(1, g).LogStart > 0 && m.replicaStatus(1, g).FirstIndex > 5
		})
	}

	gate := make(chan struct{})
	m.proxy.unblockSnapshots.Store(&gate)
	m.startNodes(3)
	testkit.Eventually(m.t, "a snapshot is refused", m.metricsChangedCondition("transport_snapshots_refused_total"))

	one := m.Nodes[1]
	m.stopNode(1)
	m.recordChangedMetrics("1", one.collectMetrics())
	m.proxy.unblockSnapshots.Store(nil)
	close(gate)
	m.startNodes(1)

	for _, g := range groups {
		testkit.Eventually(m.t, "node 3 has caught up", func() bool {
			m.scrape()
			return m.isNode3CaughtUp(g)
		})
	}
}

// fillDisks fills the disk of a leader, and then that of a follower.
func (m *metricsFixture) fillDisks() {
	g := m.createTopic("full", 1, client.Retention{})
	m.moveLeader("full", 1)
	m.freeDiskBytes[1].Store(fakeDiskBytes/8 + 1)
	testkit.Eventually(m.t, "node 1 refuses appends", func() bool {
		m.scrape()
		return m.Nodes[1].diskSpace.Level() != actors.DiskSpaceEnough
	})
	m.appendRecords("full", 0, 1, 100)
	if m.awaitLeader(g) == 1 {
		m.t.Error("node 1 is still the leader after an append with its disk full, want another leader")
	}

	// Stop node 3, so that node 1 has to drop the "disk full" control messages that it sends to
	// node 3.
	m.stopNode(3)
	testkit.Eventually(m.t, "control messages to the stopped node are dropped",
		m.metricsChangedCondition("transport_controls_dropped_total"))
	m.startNodes(3)
	m.freeDiskBytes[1].Store(fakeDiskBytes)
	testkit.Eventually(m.t, "node 1 has enough disk space", func() bool {
		m.scrape()
		return m.Nodes[1].diskSpace.Level() == actors.DiskSpaceEnough
	})
	m.freeDiskBytes[3].Store(1)
	testkit.Eventually(m.t, "node 3's disk space is critical", func() bool {
		return m.Nodes[3].diskSpace.Level() == actors.DiskSpaceCritical
	})
	testkit.Eventually(m.t, "an append is rejected for lack of space", func() bool {
		m.appendRecords("full", 0, 1, 8<<10)
		return m.metricsChangedCondition("replica_appends_short_of_space_total")()
	})
	m.freeDiskBytes[3].Store(fakeDiskBytes)
	testkit.Eventually(m.t, "node 3 has caught up", func() bool { return m.isNode3CaughtUp(g) })
}

// stallFollowerDisk stalls a follower's disk and tries to transfer the leadership to it.
func (m *metricsFixture) stallFollowerDisk() {
	g := m.createTopic("slowly", 1, client.Retention{})
	m.moveLeader("slowly", 1)
	m.appendRecords("slowly", 0, 5, 100)
	testkit.Eventually(m.t, "node 3 has caught up", func() bool { return m.isNode3CaughtUp(g) })

	release := m.faultInjectingStores[3].blockCommits()
	defer release()

	ctx, cancel := context.WithTimeout(m.ctx, 5*time.Second)
	if to, err := m.client.TransferLeader(ctx, "slowly", 0, 3); err == nil {
		m.t.Errorf("TransferLeader(node 3 with a stalled disk) = leader %d, want an error", to)
	}

	cancel()
	testkit.Eventually(m.t, "the apply lag metrics change", func() bool {
		// Only the first Raft groups have their own series, so append to the first topic.
		m.appendRecords("orders", 0, 1, 100)
		return m.metricsChangedCondition("apply_lag_entries", "group_apply_lag_entries")()
	})

	release()
	testkit.Eventually(m.t, "node 3 has caught up", func() bool { return m.isNode3CaughtUp(g) })
}

// stallLeaderDisk stalls a leader's disk during an append.
func (m *metricsFixture) stallLeaderDisk() {
	g := m.createTopic("stuck", 1, client.Retention{})
	m.moveLeader("stuck", 2)
	release := m.faultInjectingStores[2].blockCommits()
	defer release()

	var appending sync.WaitGroup
	appending.Go(func() {
		p, err := m.client.NewProducer(m.ctx, "stuck", client.ProducerConfig{})
		if err == nil {
			_, err = p.Append(m.ctx, 0, client.Record{Value: []byte("x")})
		}
		if err == nil {
			err = p.Close(m.ctx)
		}
		if err != nil {
			m.t.Error(err)
		}
	})

	testkit.Eventually(m.t, "the stalled leader transfers its leadership", func() error {
		for _, name := range []string{"replica_leader_messages_held_total", "replica_stall_handovers_total"} {
			if !m.metricsChangedCondition(name)() {
				return fmt.Errorf("%s is unchanged; the replica on node 2 is %+v", name, *m.replicaStatus(2, g))
			}
		}
		return nil
	})

	release()
	appending.Wait()
}

// joinAndDrainNode adds node 4, moves a partition and its leadership there, and drains the node.
func (m *metricsFixture) joinAndDrainNode() {
	m.createTopic("moving", 1, client.Retention{})
	n, err := Start(m.ctx, m.joiningNodeConfig())
	must(m.t, err)
	m.mu.Lock()
	m.Nodes[4] = n
	m.kvs[4] = nopCloseKV{}
	m.mu.Unlock()
	must(m.t, n.Ready(m.ctx))

	id := uint64(n.ID())
	move, err := m.client.MovePartition(m.ctx, "moving", 0, []uint64{id, 1, 2})
	must(m.t, err)
	testkit.Eventually(m.t, "the partition has moved", func() bool {
		m.scrape()
		p, err := m.client.MoveProgress(m.ctx, "moving", 0, move.GetTargetId())
		must(m.t, err)
		return p.GetDone()
	})

	testkit.Eventually(m.t, "node 4 leads the partition", func() bool {
		ctx, cancel := context.WithTimeout(m.ctx, time.Second)
		defer cancel()
		// The error is ignored, because Eventually retries the transfer.
		to, _ := m.client.TransferLeader(ctx, "moving", 0, id)
		return to == id
	})

	testkit.Eventually(m.t, "node 4 is drained", func() bool {
		m.scrape()
		d, err := m.client.DrainNode(m.ctx, id, false)
		must(m.t, err)
		return d.GetDone()
	})

	m.scrape()
	must(m.t, m.client.RemoveNode(m.ctx, id, false))
	m.stopNode(4)
}

func (m *metricsFixture) joiningNodeConfig() Config {
	cfg := Config{
		DataDir:    m.t.TempDir(),
		Join:       []string{m.Configs[1].ClientAddr},
		ClientAddr: testkit.ReserveAddr(m.t),
		PeerAddr:   testkit.ReserveAddr(m.t),
	}
	m.configureNode(&cfg)
	return cfg
}

// loseMetadataLeader makes the metadata leader unreachable, first by blackholing its connections
// and then by stopping it.
func (m *metricsFixture) loseMetadataLeader() {
	m.moveMetadataLeader(3)
	m.proxy.dropNewConns.Store(true)
	m.proxy.closeAllConns()
	testkit.Eventually(m.t, "queued reports to node 3 are merged",
		m.metricsChangedCondition("transport_reports_folded_total"))
	m.proxy.dropNewConns.Store(false)
	m.proxy.closeAllConns()
	m.moveMetadataLeader(3)
	m.stopNode(3)
	testkit.Eventually(m.t, "reports to the stopped leader are dropped",
		m.metricsChangedCondition("transport_reports_dropped_total", "replica_leaders_gone_total"))
	m.startNodes(3)
	must(m.t, m.Nodes[3].Ready(m.ctx))
}

// moveMetadataLeader makes a node the leader of the metadata Raft group.
func (m *metricsFixture) moveMetadataLeader(id raftcore.NodeID) {
	testkit.Eventually(m.t, fmt.Sprintf("node %d leads the metadata group", id), func() bool {
		if led := m.awaitLeader(raftcore.MetadataGroup); led != id {
			m.Nodes[led].core.Dispatch(dispatch.Routed{
				Group: raftcore.MetadataGroup,
				Msg:   &actors.TransferLeadership{ToNode: id},
			})
		}
		return m.replicaStatus(id, raftcore.MetadataGroup).Role == raftcore.Leader
	})
}

// makeReplicaFailToOpen makes store reads fail on node 2 while it opens a new replica.
func (m *metricsFixture) makeReplicaFailToOpen() {
	m.faultInjectingStores[2].failReads.Store(true)
	defer m.faultInjectingStores[2].failReads.Store(false)
	_, _, err := m.client.CreateTopic(m.ctx, "broken", 1, 3)
	must(m.t, err)
	testkit.Eventually(m.t, "the replica on node 2 has failed",
		m.metricsChangedCondition("router_replicas_failed_total"))
}

// exceedConnectionLimit opens more connections to a node's addresses than one host may have.
func (m *metricsFixture) exceedConnectionLimit() {
	var conns []net.Conn
	defer func() {
		for _, c := range conns {
			_ = c.Close() // nothing was sent, so a close error does not matter
		}
	}()

	n := m.Nodes[1]
	// Addresses are independent: the order does not matter.
	for addr, refused := range map[string]*atomic.Uint64{
		m.Configs[1].PeerAddr:   &n.peerTransport.Counters().ListenerRejections.Connections,
		m.Configs[1].ClientAddr: &n.counters.router.Shed.Connections,
	} {
		for refused.Load() == 0 && m.ctx.Err() == nil {
			c, err := net.Dial("tcp", addr)
			must(m.t, err)
			conns = append(conns, c)
		}
	}
}

// impersonateNode poses as a restarted node 3 and sends messages that a real node never would.
func (m *metricsFixture) impersonateNode() {
	g := m.createTopic("victim", 1, client.Retention{})
	m.moveLeader("victim", 1)
	m.appendRecords("victim", 0, 3, 100)
	testkit.Eventually(m.t, "node 2 has caught up", func() bool {
		return m.replicaStatus(2, g).Applied == m.replicaStatus(1, g).Applied
	})

	self := m.Nodes[3].self
	m.stopNode(3)
	identity := transport.Identity{
		ClusterID:               self.Cluster,
		DataDirID:               self.StoreID,
		NodeID:                  3,
		BootHistory:             self.LatestStart().Next(make([]byte, lineage.IDBytes)),
		SupportedClusterVersion: uint32(raftcore.LatestSupportedVersion),
	}

	l, err := net.Listen("tcp", m.Configs[3].PeerAddr)
	must(m.t, err)
	tr, err := transport.Listen(transport.Config{
		Listener: l,
		Probe:    func() *raftv1.ProbeResponse { return &raftv1.ProbeResponse{} },
	})
	must(m.t, err)
	must(m.t, tr.Start(identity, nopReceiver{}, nil))
	tr.SetPeers(map[uint64]string{1: m.Configs[1].AdvertisePeer, 2: m.Configs[2].AdvertisePeer})
	testkit.Eventually(m.t, "the fake node 3 is connected to nodes 1 and 2", func() bool {
		return tr.Connected(1) && tr.Connected(2)
	})

	two := m.replicaStatus(2, g)
	tr.Send(1, &raftv1.Envelope{GroupId: uint64(g), FromReplica: 3, ToReplica: 1, Term: 1})
	tr.SendControl(1, &raftv1.Control{Kind: raftv1.Control_KIND_REPLICA_FAILED, GroupId: uint64(g), ReplicaId: 3})
	testkit.Eventually(m.t, "the invalid message and the replica failure are counted",
		m.metricsChangedCondition("raft_messages_refused_total", "router_peer_replica_failed_total"))
	m.sendInvalidRPCs(identity, g, two)

	st := m.replicaStatus(2, g)
	tr.Send(2, &raftv1.Envelope{
		GroupId:     uint64(g),
		FromReplica: voterIDOnNode(3, st),
		ToReplica:   uint64(st.Replica),
		Type:        raftv1.MessageType_MESSAGE_TYPE_HEARTBEAT,
		Term:        st.Term + 5,
		Commit:      uint64(st.Last) + 1000,
	})

	testkit.Eventually(m.t, "node 2 quarantines its replica", m.metricsChangedCondition("raft_quarantines_total"))
	must(m.t, tr.Close())

	// Check that the real node 3 can still start. Each start of a node has a sequence number, and
	// the impersonator has already used the number of node 3's next start.
	m.startNodes(3)
}

// voterIDOnNode returns the ID of the voter replica on a node, or 0 if there is none.
func voterIDOnNode(id raftcore.NodeID, st *actors.Status) uint64 {
	for i, n := range st.Voters {
		if n == id {
			return uint64(st.VoterIDs[i])
		}
	}
	return 0
}

// sendInvalidRPCs poses as the leader of a later term. It sends node 2 a committed entry that
// cannot be decoded, and then an invalid snapshot.
func (m *metricsFixture) sendInvalidRPCs(id transport.Identity, g raftcore.GroupID, st *actors.Status) {
	conn, err := grpc.NewClient(m.Configs[2].AdvertisePeer, grpc.WithTransportCredentials(insecure.NewCredentials()))
	must(m.t, err)
	rpc := raftv1.NewRaftServiceClient(conn)
	h := &raftv1.Header{
		ClusterId:   id.ClusterID,
		FromNode:    3,
		StartNumber: id.BootHistory.Number,
		BootId:      id.BootHistory.ID,
		GroupId:     uint64(g),
		FromReplica: voterIDOnNode(3, st),
		ToReplica:   uint64(st.Replica),
	}

	var prev uint64
	testkit.Eventually(m.t, "node 2 accepts the forged AppendEntries", func() bool {
		now := m.replicaStatus(2, g)
		prev = uint64(now.Last)
		resp, err := rpc.AppendEntries(m.ctx, &raftv1.AppendEntriesRequest{
			Header:       h,
			Term:         now.Term + 1,
			LeaderId:     h.GetFromReplica(),
			PrevLogIndex: prev,
			PrevLogTerm:  now.Term,
			Entries:      []*raftv1.LogEntry{{Index: prev + 1, Term: now.Term + 1, Data: []byte("no entry")}},
			LeaderCommit: prev + 1,
		})
		must(m.t, err)
		return resp.GetSuccess()
	})

	testkit.Eventually(m.t, "the undecodable entry is counted",
		m.metricsChangedCondition("replica_entries_undecodable_total"))
	stream, err := rpc.InstallSnapshot(m.ctx)
	must(m.t, err)

	now := m.replicaStatus(2, g)
	data := []byte("\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff")
	must(m.t, stream.Send(&raftv1.InstallSnapshotRequest{
		Header:            h,
		Term:              now.Term + 1,
		LeaderId:          h.GetFromReplica(),
		LastIncludedIndex: uint64(now.Last) + 100,
		LastIncludedTerm:  now.Term,
		Data:              data,
		Done:              true,
		Checksum:          actors.SnapshotChecksum(data),
		SnapshotId:        7,
		ConfState: &raftv1.ConfState{
			Voters: []uint64{uint64(st.VoterIDs[0]), uint64(st.VoterIDs[1]), uint64(st.VoterIDs[2])},
		},
	}))

	if _, err := stream.CloseAndRecv(); err == nil {
		m.t.Error("InstallSnapshot(invalid data) succeeded, want an error")
	}
	must(m.t, conn.Close())
}

// closeWithStalledDisk closes a node while its disk is stalled and an append is in flight.
func (m *metricsFixture) closeWithStalledDisk() {
	g := m.createTopic("last", 1, client.Retention{})
	m.moveLeader("last", 1)
	h, _ := m.Nodes[1].core.Table().Replica(g)
	releases := []func(){
		m.faultInjectingStores[1].blockCommits(),
		m.faultInjectingStores[2].blockCommits(),
		m.faultInjectingStores[3].blockCommits(),
	}

	ctx, cancel := context.WithCancel(m.ctx)
	var proposing, closing sync.WaitGroup
	proposing.Go(func() {
		// The error is ignored. Only the node's metric of abandoned appends matters here.
		_, _ = m.client.AppendOnce(ctx, "last", 0, client.Record{Value: []byte("x")})
	})
	testkit.Eventually(m.t, "the append is admitted", func() bool {
		items, _ := m.Nodes[1].broker.Admission.InFlight()
		return items > 0 && h.Status.Load().Last > 2
	})

	n := m.Nodes[1]
	closing.Go(func() {
		if err := n.Close(); err != nil {
			m.t.Error(err)
		}
	})

	testkit.Eventually(m.t, "the proposal is abandoned", m.metricsChangedCondition("router_proposals_abandoned_total"))
	for _, release := range releases {
		release()
	}

	closing.Wait()
	cancel()
	proposing.Wait()
	m.stopNode(1)
	m.startNodes(1)
}

// failStoreCommit makes a write to node 1's store fail, which stops the node.
func (m *metricsFixture) failStoreCommit() {
	n := m.Nodes[1]
	m.faultInjectingStores[1].failCommits.Store(true)
	testkit.Eventually(m.t, "node 1 has stopped", func() bool {
		ctx, cancel := context.WithTimeout(m.ctx, 100*time.Millisecond)
		defer cancel()
		// Creating a topic makes the node write to its store, which triggers the injected failure.
		_, _, _ = m.client.CreateTopic(ctx, "never mind", 1, 3)
		return n.Err() != nil
	})
	m.scrape()
}

// nopReceiver is a transport.Receiver that ignores everything.
type nopReceiver struct{}

func (nopReceiver) Frame(uint64, *raftv1.Frame) {}
func (nopReceiver) Lost(uint64, []uint64)       {}
func (nopReceiver) Gone(uint64)                 {}

// nopCloseKV is a store whose Close does nothing. The fixture normally opens each
// node's store, and closes it when the node stops. If a node manages its own store, the fixture
// holds an empty nopCloseKV instead.
type nopCloseKV struct{ store.KV }

func (nopCloseKV) Close() error { return nil }
