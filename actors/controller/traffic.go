package controller

import (
	"fmt"
	"slices"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/internal/healthkind"
	"github.com/multiraftd/multiraftd/internal/units"
	"github.com/multiraftd/multiraftd/internal/usertext"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/leadership"
	"github.com/multiraftd/multiraftd/raftcore/rebalance"
)

// A partition's rate is the median of its latest samples. A new rate therefore counts once it has lasted
// for most of them, and a burst of up to 90 seconds never counts.
const (
	trafficSamplesPerMinute = 2
	trafficSampleCount      = 9
	trafficSampleMajority   = trafficSampleCount/2 + 1
)

// trafficMeter measures the lasting traffic of a Raft group's leader, across leader changes.
type trafficMeter struct {
	bytesPerSecond uint64
	// missingSamples counts the samples that are needed until bytesPerSecond is known.
	missingSamples int
	samples        [trafficSampleCount]uint64 // in bytes per second, the newest first
	// bytes and ticks belong to the unfinished sample.
	bytes uint64
	ticks int
}

func (m *trafficMeter) add(bytes uint64, ticks, minuteTicks int) {
	m.bytes += bytes
	m.ticks += ticks
	if m.ticks*trafficSamplesPerMinute < minuteTicks {
		return
	}

	copy(m.samples[1:], m.samples[:])
	m.samples[0] = m.bytes * uint64(minuteTicks) / uint64(60*m.ticks)
	m.bytes, m.ticks, m.missingSamples = 0, 0, max(0, m.missingSamples-1)

	sorted := m.samples
	slices.Sort(sorted[:])
	m.bytesPerSecond = sorted[trafficSampleCount/2]
}

// measureTraffic passes a Raft group's meter on from the previous report, which may be nil, and updates it.
func (c *controller) measureTraffic(report, before *groupLeaderReport, countsClientBytes bool) {
	if before != nil {
		report.traffic = before.traffic
	} else {
		report.traffic = new(trafficMeter)
	}

	switch {
	case !countsClientBytes, before == nil && raftcore.GroupID(report.GetGroupId()) < c.firstGroupOfTerm:
		*report.traffic = trafficMeter{missingSamples: trafficSampleMajority}
	case before != nil && before.GetTerm() == report.GetTerm() && before.GetClientBytes() <= report.GetClientBytes():
		// Each leader has its own counter, so the time between two terms is left out of the sample.
		report.traffic.add(report.GetClientBytes()-before.GetClientBytes(), report.receivedTick-before.receivedTick,
			c.cfg.MinuteTicks)
	}
}

// clusterTraffic sums the meters of the Raft groups that have a leader. Rates are in bytes per second.
type clusterTraffic struct {
	isKnown bool
	total   uint64
	byNode  map[raftcore.NodeID]uint64
	groups  []raftcore.GroupID // those with traffic, in no particular order
}

func (l *leaderPlanner) sumTraffic() {
	sum := clusterTraffic{isKnown: true, byNode: map[raftcore.NodeID]uint64{}}
	for id, report := range l.controller.leaderReports { // The order does not matter for sums.
		meter := report.traffic
		isIdle := meter.bytesPerSecond == 0 && meter.missingSamples == 0
		if isIdle || id == raftcore.MetadataGroup || l.controller.leaderReport(id) == nil {
			continue
		}
		if meter.missingSamples > 0 {
			return
		}

		sum.total += meter.bytesPerSecond
		sum.byNode[report.leaderNode] += meter.bytesPerSecond
		sum.groups = append(sum.groups, id)
	}
	l.traffic = sum
}

// describeTraffic adds the nodes' traffic and the proposed transfers to the status of rebalancing.
func (l *leaderPlanner) describeTraffic(status *rebalance.Status) {
	if !l.traffic.isKnown {
		return
	}

	for _, n := range l.clusterMetadata.Nodes() {
		id := raftcore.NodeID(n.GetNodeId())
		status.LeaderTraffic = append(status.LeaderTraffic,
			rebalance.LeaderTraffic{Node: id, BytesPerSecond: l.traffic.byNode[id]})
	}

	c := l.controller
	for _, t := range l.proposedTransfers {
		report := c.leaderReport(t.Group)
		status.Transfers = append(status.Transfers, rebalance.Transfer{
			Group: t.Group, From: report.leaderNode, To: t.To, BytesPerSecond: report.traffic.bytesPerSecond,
		})
	}
	status.TransferWaitTicks = max(0, c.leaderTimers.trafficDueTick-c.nowTicks)
}

// reportHotPartitions adds a note for each partition that would overload any leader.
func (l *leaderPlanner) reportHotPartitions() {
	c := l.controller
	nodeCount := len(c.leaderTimers.fitNodes)
	if nodeCount == 0 {
		return
	}

	share := l.traffic.total / uint64(nodeCount)
	hot := slices.DeleteFunc(slices.Clone(l.traffic.groups), func(id raftcore.GroupID) bool {
		return !leadership.IsTooHot(c.leaderReports[id].traffic.bytesPerSecond, share)
	})
	slices.Sort(hot)

	for _, id := range hot {
		report := c.leaderReports[id]
		topic, partition, _ := l.clusterMetadata.Partition(id) // pruneDeletedGroups has run
		l.addHealthFinding(actors.Finding{
			Kind: healthkind.HotPartition, IsNote: true, Node: report.leaderNode, Group: id,
			What: fmt.Sprintf("topic %s partition %d has too much traffic to be balanced", topic.GetName(), partition),
			Why: fmt.Sprintf("its clients write and read %s/s, and a node's even share of all traffic is %s/s. "+
				"Any node that leads the partition carries more than its share",
				units.FormatRoundedSize(float64(report.traffic.bytesPerSecond)),
				units.FormatRoundedSize(float64(share))),
			Try: "if a few keys have most of the records, choose a key with more values. Otherwise add partitions: " +
				usertext.Command("mrctl topic alter %s --partitions %s", topic.GetName(),
					nodeCount*len(topic.GetPartitions())),
		})
	}
}
