package stored

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"path/filepath"
	"slices"
	"testing"

	"github.com/cespare/xxhash/v2"
	"google.golang.org/grpc"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/node"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/nodes"
)

// cluster is a running cluster of the current code.
type cluster struct {
	*testkit.Cluster[raftcore.NodeID, node.Config, *node.Node]
	t        *testing.T
	ctx      context.Context
	client   *client.Client
	registry registry
}

// relocatedStore is a directory that reports the location under which a fixture's nodes used it.
type relocatedStore struct{ node.RemoteStore }

func (relocatedStore) String() string { return remoteLocation }

// start starts nodes on the fixture's data directories. It must run on the fake clock.
func (f *fixture) start(t *testing.T, ids ...raftcore.NodeID) *cluster {
	configs := map[raftcore.NodeID]node.Config{}
	for _, id := range ids {
		addrs := f.Addrs[id]
		cfg := node.Config{
			DataDir: f.dataDir(id), ClientAddr: addrs.Client, PeerAddr: addrs.Peer, HTTPAddr: addrs.HTTP,
			KafkaAddrs: []string{addrs.Kafka}, Listen: testkit.NetworkOf(t).Listen, Dial: testkit.NetworkOf(t).Dial,
			FreeSpace: func(string) (free, total uint64, err error) { return 1 << 40, 1 << 40, nil },
		}
		f.addRemoteStorage(t, &cfg, filepath.Join(f.dir, remoteDir))
		configs[id] = cfg
	}

	started := testkit.NewCluster(t, configs, node.Start)
	started.Start(ids...)
	return connect(t, started)
}

func (f *fixture) addRemoteStorage(t *testing.T, cfg *node.Config, dir string) {
	if f.ClusterVersion.Has(raftcore.FeatureTieredStorage) {
		remote, err := node.RemoteDirectory(dir)
		testkit.Must(t, err)
		cfg.RemoteStorage = relocatedStore{remote}
	}
}

func connect(t *testing.T, started *testkit.Cluster[raftcore.NodeID, node.Config, *node.Node]) *cluster {
	c := &cluster{Cluster: started, t: t, ctx: t.Context()}
	c.client = c.openClient(client.Config{})
	c.registry = registry{
		http: &http.Client{Transport: &http.Transport{DialContext: testkit.NetworkOf(t).DialContext}},
		addr: c.Configs[1].HTTPAddr,
	}
	return c
}

func (c *cluster) must(err error) {
	c.t.Helper()
	testkit.Must(c.t, err)
}

func (c *cluster) openClient(cfg client.Config) *client.Client {
	cfg.Addrs = []string{c.Configs[1].ClientAddr}
	cfg.DialOptions = []grpc.DialOption{nodes.DialOption(c.t)}
	cl, err := client.Open(cfg)
	c.must(err)
	c.t.Cleanup(func() { c.must(cl.Close()) })
	return cl
}

// awaitAgreement waits until every Raft group has a leader and a replica on each node, and all
// replicas have applied the leader's whole log. It compares their hashes, and returns the leaders'
// statuses by Raft group.
func (c *cluster) awaitAgreement() map[uint64]*multiraftv1.ReplicaStatus {
	var byGroup map[uint64][]*multiraftv1.ReplicaStatus
	leaders := map[uint64]*multiraftv1.ReplicaStatus{}
	testkit.Eventually(c.t, "all replicas have applied their logs", func() error {
		byGroup = map[uint64][]*multiraftv1.ReplicaStatus{}
		clear(leaders)
		for _, id := range c.IDs() {
			status, err := c.client.NodeStatus(c.ctx, uint64(id))
			if err != nil {
				return err
			}
			for _, r := range status.GetReplicas() {
				byGroup[r.GetGroupId()] = append(byGroup[r.GetGroupId()], r)
				if r.GetRole() == multiraftv1.ReplicaRole_REPLICA_ROLE_LEADER {
					leaders[r.GetGroupId()] = r
				}
			}
		}

		for group, replicas := range byGroup {
			lags := func(r *multiraftv1.ReplicaStatus) bool { return r.GetApplied() != leaders[group].GetLastIndex() }
			if leaders[group] == nil || len(replicas) != len(c.Nodes) || slices.ContainsFunc(replicas, lags) {
				return fmt.Errorf("replicas of Raft group %d: %v", group, replicas)
			}
		}
		return nil
	})

	for group, replicas := range byGroup {
		leader := leaders[group]
		for _, r := range replicas {
			if r.GetHash() != leader.GetHash() || r.GetMachineHash() != leader.GetMachineHash() {
				c.t.Errorf("replicas of Raft group %d have different hashes:\n%v\n%v", group, r, leader)
			}
		}
	}
	return leaders
}

// writeToEveryGroup makes each Raft group apply a write at the given cluster version, and compares
// the replicas' hashes. It adds the writes to want.
func (c *cluster) writeToEveryGroup(want *contents, version raftcore.Version) {
	before := c.awaitAgreement()
	label := fmt.Sprint("written-at-", before[uint64(raftcore.MetadataGroup)].GetApplied())

	want.Defaults["num.partitions"] = fmt.Sprint(version)
	_, err := c.client.AlterClusterDefaults(c.ctx, want.Defaults)
	c.must(err)

	for _, name := range slices.Sorted(maps.Keys(want.Topics)) {
		partitions := want.Topics[name].Partitions
		for p := range partitions {
			receipt, err := c.client.AppendOnce(c.ctx, name, p, client.Record{Key: []byte(label), Value: []byte(label)})
			c.must(err)
			partitions[p] = append(partitions[p], record{Offset: receipt.Offset, Key: label, Value: label})
		}
	}
	if want.Queue != nil {
		want.Queue.Waiting++
	}

	if len(want.Schemas) > 0 {
		text := fmt.Sprintf(`{"title":%q}`, label)
		id, err := c.registry.register(c.ctx, label, "JSON", text)
		c.must(err)
		if old, isTaken := want.Schemas[id]; isTaken {
			c.t.Errorf("a new schema got the ID %d of the schema %s", id, old)
		}
		want.Schemas[id] = text
	}
	c.commitOnEveryCoordinator(want, label)

	after := c.awaitAgreement()
	for group, old := range before {
		if now := after[group]; now.GetApplied() <= old.GetApplied() || now.GetVersion() != uint32(version) {
			c.t.Errorf("Raft group %d took no write at cluster version %d:\nbefore: %v\nafter: %v",
				group, version, old, now)
		}
	}
}

func (c *cluster) commitOnEveryCoordinator(want *contents, groupPrefix string) {
	plain, err := c.client.Describe(c.ctx, "plain", true)
	c.must(err)

	written := map[uint64]bool{}
	for i := 0; len(written) < metadata.CoordinatorCountDefault; i++ {
		group := fmt.Sprint(groupPrefix, "-", i)
		coordinator := xxhash.Sum64String(group) % metadata.CoordinatorCountDefault
		if !written[coordinator] {
			offset := &multiraftv1.OffsetToCommit{TopicId: plain.GetTopicId(), Offset: 1}
			c.must(c.client.CommitOffsets(c.ctx, group, offset))
			written[coordinator] = true
			want.Offsets[group] = 1
		}
	}
}
