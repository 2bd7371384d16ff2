package console

import (
	"cmp"
	"context"
	"slices"
	"time"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/broker/inspect"
)

// clusterStats summarizes all nodes and topics. It keeps only totals for each topic, because there
// may be thousands of topics.
type clusterStats struct {
	Nodes                []nodeStats
	topicsByID           map[uint64]topicStats
	LeaderlessPartitions int
	RecordsPerSecond     float64
	Bytes                int64
	raftGroupStatuses    []inspect.GroupSummary // sorted by Raft group ID
	outOfSyncNodes       map[raftcore.GroupID][]raftcore.NodeID
	remoteBytes          map[raftcore.GroupID]int64
	oldestTransactions   map[raftcore.GroupID]*multiraftv1.OldestTransaction
}

type nodeStats struct {
	*metav1.Node
	IsUp           bool
	IsLocalNode    bool
	LeaderCount    int
	StatusResponse *multiraftv1.NodeStatusResponse // nil if the node did not respond
}

// topicStats holds the totals of a topic's partitions.
type topicStats struct {
	Name                 string
	Partitions           int
	LeaderlessPartitions int
	// UnderReplicatedPartitions counts the partitions that have a leader, but fewer in-sync
	// replicas than the replication factor.
	UnderReplicatedPartitions int
	ReplicationKnown          bool // false until the status of every partition has been queried
	// Records is the sum of end offset minus start offset over all partitions. It overstates the
	// number of records if offsets have gaps, as after compaction.
	Records          int64
	Bytes            int64
	RemoteBytes      int64   // size of the records that are only in the bucket
	RecordsPerSecond float64 // negative if not known yet
	// Lag identifies the consumer group that lags most in this topic, and holds its lag. listTopics
	// sets Lag only where it is needed: for display, or to sort the topics by lag.
	Lag *consumerGroupLag
	// Traffic is set by listTopics, unless it is not known yet.
	Traffic *multiraftv1.TopicTraffic
}

// fetchClusterStats queries all nodes and summarizes the nodes and topics.
func (c *Console) fetchClusterStats(ctx context.Context) (*clusterStats, error) {
	now := endOffsetsSample{at: time.Now()}
	// Read the metadata before querying the nodes. Otherwise a topic created in between would have
	// no replica statuses, and its partitions would count as leaderless.
	meta := c.cfg.Meta()
	found := c.cfg.Services.QueryAllNodes(ctx)
	now.raftGroupStatuses = found.Groups

	before := c.history.addClusterOffsetSample(now)
	f := &clusterStats{
		raftGroupStatuses:  found.Groups,
		outOfSyncNodes:     found.OutOfSync,
		oldestTransactions: found.OldestTransactions,
		remoteBytes:        found.RemoteBytes,
		topicsByID:         make(map[uint64]topicStats, meta.TopicCount()),
	}

	leads := map[raftcore.NodeID]int{}
	for _, g := range found.Groups {
		leads[g.Leader]++
	}

	for t := range meta.TopicsByName() {
		sum := f.summarizeTopic(t, meta.ReplicationFactorOf(t), before, now)
		sum.RemoteBytes = f.remoteBytesOf(t)
		f.topicsByID[t.GetTopicId()] = sum
		f.LeaderlessPartitions += sum.LeaderlessPartitions
		f.Bytes += sum.Bytes
		f.RecordsPerSecond += max(sum.RecordsPerSecond, 0)
	}

	for _, n := range meta.Nodes() {
		id := raftcore.NodeID(n.GetNodeId())
		f.Nodes = append(f.Nodes, nodeStats{
			Node:           n,
			IsUp:           found.Nodes[id] != nil,
			IsLocalNode:    id == c.cfg.Node,
			LeaderCount:    leads[id],
			StatusResponse: found.Nodes[id],
		})
	}

	c.history.recordDiskChanges(f.Nodes, time.Now())
	return f, nil
}

// summarizeTopic sums the statistics of a topic's partitions. It computes the append rate from the
// growth of the end offsets between the two samples.
func (f *clusterStats) summarizeTopic(t *metav1.Topic, replicas uint32, before, now endOffsetsSample) topicStats {
	all := topicStats{
		Name:             t.GetName(),
		Partitions:       len(t.GetPartitions()),
		RecordsPerSecond: -1,
		ReplicationKnown: true,
	}

	seconds := now.at.Sub(before.at).Seconds()
	for _, p := range t.GetPartitions() {
		id := raftcore.GroupID(p.GetGroupId())
		st, ok := findRaftGroupStatus(now.raftGroupStatuses, id)
		if !ok || st.Leader == 0 {
			all.LeaderlessPartitions++
		} else if len(metadata.RaftGroupOfPartition(p).Current)-len(f.outOfSyncNodes[id]) < int(replicas) {
			all.UnderReplicatedPartitions++
		}

		all.Records += st.End - st.Start
		all.Bytes += st.Bytes
		if was, known := findRaftGroupStatus(before.raftGroupStatuses, id); known && ok {
			all.RecordsPerSecond = max(all.RecordsPerSecond, 0) + float64(max(st.End-was.End, 0))/seconds
		}
	}

	return all
}

// statsOf returns the statistics of a topic. If f is nil or was fetched before the topic was
// created, only the topic's name and partition count are known.
func (f *clusterStats) statsOf(t *metav1.Topic) topicStats {
	if f != nil {
		// Compare the name too, because a deleted topic that is restored under a new name keeps its
		// ID.
		if sum, ok := f.topicsByID[t.GetTopicId()]; ok && sum.Name == t.GetName() {
			return sum
		}
	}
	return topicStats{Name: t.GetName(), Partitions: len(t.GetPartitions()), RecordsPerSecond: -1}
}

func findRaftGroupStatus(all []inspect.GroupSummary, g raftcore.GroupID) (inspect.GroupSummary, bool) {
	i, ok := slices.BinarySearchFunc(all, g, func(st inspect.GroupSummary, id raftcore.GroupID) int {
		return cmp.Compare(st.Group, id)
	})
	if !ok {
		return inspect.GroupSummary{}, false
	}
	return all[i], true
}

// DiskBarWidth returns the width of the disk usage bar, from 0 to 60.
func (n nodeStats) DiskBarWidth() svgLength {
	return svgLength(
		60 * (1 - float64(n.StatusResponse.GetDiskFreeBytes())/float64(max(n.StatusResponse.GetDiskBytes(), 1))))
}

// DiskLow reports whether the node rejects appends for lack of disk space.
func (n nodeStats) DiskLow() bool {
	return n.StatusResponse.GetDiskSpace() > multiraftv1.DiskSpace_DISK_SPACE_ENOUGH
}

// Draining reports whether the node's replicas are being moved to other nodes.
func (n nodeStats) Draining() bool { return n.GetState() == metav1.NodeState_NODE_STATE_DRAINING }

// remoteBytesOf returns the size of a topic's records in the bucket.
func (f *clusterStats) remoteBytesOf(t *metav1.Topic) (bytes int64) {
	for _, p := range t.GetPartitions() {
		bytes += f.remoteBytes[raftcore.GroupID(p.GetGroupId())]
	}
	return bytes
}
