package health

import (
	"fmt"
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/internal/healthkind"
	"github.com/multiraftd/multiraftd/internal/units"
	"github.com/multiraftd/multiraftd/internal/usertext"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

const fixBucketAdvice = "check the object store, and the nodes' --remote-storage, --s3-* and --azure-* settings; " +
	"the cluster then continues by itself"

// tieringFindings reports why records do not reach the bucket, or cannot be read from it. A bucket that
// no topic uses yet gives only notes.
func (c *ClusterView) tieringFindings() (reasons, notes []*multiraftv1.HealthReason) {
	if !c.meta.UsesRemoteStorage() {
		return nil, c.bucketFindings()
	}

	var cluster FindingList
	if err := c.meta.CheckRemoteStorageOfNodes(); err != nil {
		cluster.Add(OfKind(healthkind.RemoteStorageDiffers),
			"some nodes cannot read the remote records of tiered topics", err.Error(),
			"restart those nodes one at a time. If you are moving to a new location, give it to all nodes instead, "+
				"and run mrctl remote claim --move")
	}
	if claimed := c.meta.RemoteStorage(); claimed.GetHasConflict() {
		cluster.Add(OfKind(healthkind.RemoteStorageConflict),
			fmt.Sprintf("another cluster with the same ID has used %s", claimed.GetLocation()),
			"that happens with a clone or an outdated copy of the cluster's disks, and can happen after a disaster "+
				"recovery. No object is deleted, and new objects cannot be restored from the bucket",
			"decide which cluster has the right data, and stop the other permanently. Then run mrctl remote claim, "+
				"which replaces the other's history in the bucket")
	}

	return slices.Concat(cluster.findingsWithOverflowSummary(), c.bucketFindings(), c.uploadProblems(),
		c.backlogProblems(), c.lostObjectProblems()), c.earlyUploadNotes()
}

func (c *ClusterView) bucketFindings() []*multiraftv1.HealthReason {
	var found FindingList
	for _, n := range c.nodes {
		id := n.GetNodeId()
		switch s := c.statusByNode[raftcore.NodeID(id)].GetRemoteStorage(); {
		case s.GetProblem() != "":
			found.Add(ofNode(healthkind.RemoteStorageUnavailable, id),
				fmt.Sprintf("node %d cannot use the remote storage %s", id, s.GetLocation()),
				s.GetProblem(), fixBucketAdvice)
		case s.GetMaintenanceProblem() != "":
			found.Add(ofNode(healthkind.RemoteStorageMaintenanceFailing, id),
				fmt.Sprintf("node %d cannot maintain the remote storage %s", id, s.GetLocation()),
				s.GetMaintenanceProblem(), fixBucketAdvice)
		}
	}
	return found.findingsWithOverflowSummary()
}

// tieredTopic holds some partitions of one topic.
type tieredTopic struct {
	name         string
	partitions   []*raftGroupState
	backlogBytes int64
}

// topicsWhere returns the partitions whose tiering matches, by topic.
func (c *ClusterView) topicsWhere(matches func(*multiraftv1.PartitionTiering) bool) (topics []*tieredTopic) {
	byName := map[string]*tieredTopic{}
	for i := range c.raftGroups {
		g := &c.raftGroups[i]
		if !matches(g.tiering) {
			continue
		}

		t := byName[g.topic]
		if t == nil {
			t = &tieredTopic{name: g.topic}
			byName[g.topic], topics = t, append(topics, t)
		}
		t.partitions, t.backlogBytes = append(t.partitions, g), t.backlogBytes+g.tiering.GetBacklogBytes()
	}
	return topics
}

// uploadProblems returns one finding for each topic, with the cause of its first failing partition.
func (c *ClusterView) uploadProblems() []*multiraftv1.HealthReason {
	var found FindingList
	for _, t := range c.topicsWhere(func(p *multiraftv1.PartitionTiering) bool { return p.GetProblem() != "" }) {
		first := t.partitions[0]
		found.Add(OfKind(healthkind.UploadsFailing),
			fmt.Sprintf("tiered storage fails in %d of the partitions of topic %s", len(t.partitions), t.name),
			fmt.Sprintf("in partition %d on node %d: %s. No record is lost: the nodes keep an upload backlog "+
				"of %s%s", first.partition, first.leader, first.tiering.GetProblem(),
				units.FormatRoundedSize(float64(t.backlogBytes)), c.diskForecast()),
			fixBucketAdvice)
	}
	return found.findingsWithOverflowSummary()
}

// backlogProblems leaves the partitions with a failure to uploadProblems.
func (c *ClusterView) backlogProblems() []*multiraftv1.HealthReason {
	isSlow := func(p *multiraftv1.PartitionTiering) bool { return p.GetLagging() && p.GetProblem() == "" }

	var found FindingList
	for _, t := range c.topicsWhere(isSlow) {
		first := t.partitions[0]
		found.Add(OfKind(healthkind.UploadBacklog),
			fmt.Sprintf("uploads fall behind in %d of the partitions of topic %s", len(t.partitions), t.name),
			fmt.Sprintf("their upload backlog of %s is not shrinking, for example in partition %d on node %d%s",
				units.FormatRoundedSize(float64(t.backlogBytes)), first.partition, first.leader, c.diskForecast()),
			"check the speed of the object store and of the network to it. A partition uploads one object at a time, "+
				"so more partitions can help, and so can more --memory on nodes with less than 4 GiB")
	}
	return found.findingsWithOverflowSummary()
}

func (c *ClusterView) earlyUploadNotes() []*multiraftv1.HealthReason {
	var found FindingList
	for _, t := range c.topicsWhere((*multiraftv1.PartitionTiering).GetUploadingEarly) {
		found.Add(OfKind(healthkind.LocalRetentionIgnored),
			fmt.Sprintf("%d of the partitions of topic %s ignore their local retention", len(t.partitions),
				t.name),
			"the disk of a replica is 80% full or close to rejecting writes, so their records move to the bucket "+
				"as early as possible, and consumers read more from there",
			"free or add disk space; mrctl node list shows each node's disk")
	}
	return found.findingsWithOverflowSummary()
}

// diskForecast returns a sentence about the disk that will be full first, or "" if none is filling up.
func (c *ClusterView) diskForecast() string {
	var node uint64
	var soonest time.Duration
	for _, n := range c.nodes {
		millis := c.statusByNode[raftcore.NodeID(n.GetNodeId())].GetRemoteStorage().GetDiskFullInMs()
		if d := time.Duration(millis) * time.Millisecond; d > 0 && (node == 0 || d < soonest) {
			node, soonest = n.GetNodeId(), d
		}
	}

	if node == 0 {
		return ""
	}
	if soonest > 3*time.Hour {
		soonest = soonest.Truncate(time.Hour)
	}
	return fmt.Sprintf(". At the recent rate, the disk of node %d is full in %s",
		node, units.FormatMillis(max(time.Minute, soonest.Round(time.Minute)).Milliseconds()))
}

func (c *ClusterView) lostObjectProblems() []*multiraftv1.HealthReason {
	var found FindingList
	isReported := map[string]bool{}
	for _, n := range c.nodes {
		for _, o := range c.statusByNode[raftcore.NodeID(n.GetNodeId())].GetRemoteStorage().GetLost() {
			topic, partition, ok := c.meta.Partition(raftcore.GroupID(o.GetGroupId()))
			if !ok || isReported[o.GetName()] {
				continue
			}

			isReported[o.GetName()] = true
			found.Add(ofGroup(healthkind.RemoteObjectLost, o.GetGroupId()),
				fmt.Sprintf("offsets %d to %d of topic %s partition %d cannot be read from the bucket",
					o.GetFirstOffset(), o.GetEndOffset()-1, topic.GetName(), partition),
				o.GetProblem()+". Consumers that reach these offsets wait, and skip nothing",
				"restore the object, for example from an earlier version or from a copy of the bucket "+
					"that the nodes have used, and check the bucket's lifecycle rules. "+
					"To delete these records and all earlier ones, run "+
					usertext.Command("mrctl topic delete-records %s", topic.GetName())+
					fmt.Sprintf(" --partition %d --before %d", partition, o.GetEndOffset()))
		}
	}
	return found.findingsWithOverflowSummary()
}
