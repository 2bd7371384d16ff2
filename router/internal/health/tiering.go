package health

import (
	"fmt"
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/internal/quote"
	"github.com/multiraftd/multiraftd/internal/units"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

const fixBucketAdvice = "check the object store, and the nodes' --remote-storage and --s3-* settings; " +
	"the cluster then continues by itself"

// tieringFindings reports why records do not reach the bucket, or cannot be read from it. A bucket that
// no topic uses yet gives only notes.
func (c *ClusterView) tieringFindings() (reasons, notes []*multiraftv1.HealthReason) {
	if !c.meta.UsesRemoteStorage() {
		return nil, c.bucketFindings()
	}

	var cluster FindingList
	if err := c.meta.CheckRemoteStorageOfNodes(); err != nil {
		cluster.Add("some nodes cannot read the remote records of tiered topics", err.Error(),
			"restart those nodes one at a time")
	}
	if claimed := c.meta.RemoteStorage(); claimed.GetHasConflict() {
		cluster.Add(fmt.Sprintf("another cluster with the same ID has used %s", claimed.GetLocation()),
			"that happens with a clone of the cluster's disks, and can happen after a disaster recovery. "+
				"No object is deleted, because each cluster may need the other's expired objects",
			"stop the other cluster permanently, then run mrctl remote claim")
	}

	return slices.Concat(cluster.findingsWithOverflowSummary(), c.bucketFindings(), c.uploadProblems(),
		c.lostObjectProblems()), nil
}

func (c *ClusterView) bucketFindings() []*multiraftv1.HealthReason {
	var found FindingList
	for _, n := range c.nodes {
		id := n.GetNodeId()
		switch s := c.statusByNode[raftcore.NodeID(id)].GetRemoteStorage(); {
		case s.GetProblem() != "":
			found.Add(fmt.Sprintf("node %d cannot use the remote storage %s", id, s.GetLocation()),
				s.GetProblem(), fixBucketAdvice)
		case s.GetMaintenanceProblem() != "":
			found.Add(fmt.Sprintf("node %d cannot maintain the remote storage %s", id, s.GetLocation()),
				s.GetMaintenanceProblem(), fixBucketAdvice)
		}
	}
	return found.findingsWithOverflowSummary()
}

// uploadProblems returns one finding for each topic, with the cause of its first failing partition.
func (c *ClusterView) uploadProblems() []*multiraftv1.HealthReason {
	var topics []string
	failing := map[string][]*raftGroupState{}
	for i := range c.raftGroups {
		if g := &c.raftGroups[i]; g.tiering.GetProblem() != "" {
			if failing[g.topic] == nil {
				topics = append(topics, g.topic)
			}
			failing[g.topic] = append(failing[g.topic], g)
		}
	}

	var found FindingList
	for _, topic := range topics {
		var backlogBytes int64
		for _, g := range failing[topic] {
			backlogBytes += g.tiering.GetBacklogBytes()
		}

		first := failing[topic][0]
		found.Add(fmt.Sprintf("tiered storage fails in %d of the partitions of topic %s", len(failing[topic]), topic),
			fmt.Sprintf("in partition %d on node %d: %s. No record is lost: the nodes keep an upload backlog "+
				"of %s%s", first.partition, first.leader, first.tiering.GetProblem(),
				units.FormatRoundedSize(float64(backlogBytes)), c.diskForecast()),
			fixBucketAdvice)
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
			found.Add(fmt.Sprintf("offsets %d to %d of topic %s partition %d cannot be read from the bucket",
				o.GetFirstOffset(), o.GetEndOffset()-1, topic.GetName(), partition),
				o.GetProblem()+". Consumers that reach these offsets wait, and skip nothing",
				"restore the object, for example from an earlier version or from a copy of the bucket "+
					"that the nodes have used, and check the bucket's lifecycle rules. "+
					"To delete these records and all earlier ones, run "+
					quote.Command("mrctl topic delete-records %s", topic.GetName())+
					fmt.Sprintf(" --partition %d --before %d", partition, o.GetEndOffset()))
		}
	}
	return found.findingsWithOverflowSummary()
}
