package health

import (
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/internal/healthkind"
	"github.com/multiraftd/multiraftd/internal/units"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// ByCause returns a view whose findings are merged: it reports one finding for each cause, with the
// number of affected Raft groups, where c reports one for each Raft group.
func (c *ClusterView) ByCause() *ClusterView {
	merged := *c
	merged.mergesByCause = true
	return &merged
}

// namedGroupsMax limits the Raft groups that a merged finding names.
const namedGroupsMax = 3

// groupFindingList collects findings of one kind that each concern one Raft group.
type groupFindingList struct {
	mergesByCause bool
	all           FindingList
	causes        []*cause
	causeByKey    map[string]*cause
}

// cause holds the findings that are merged into one.
type cause struct {
	FindingList
	groupNames []string
	// predicate completes the merged finding's summary, which starts with "N Raft groups".
	predicate string
}

func (c *ClusterView) newGroupFindingList() *groupFindingList {
	return &groupFindingList{mergesByCause: c.mergesByCause, causeByKey: map[string]*cause{}}
}

// about returns the list to which the caller must add one finding about g. Findings have the same
// cause if their predicates and details are equal.
func (l *groupFindingList) about(g *raftGroupState, predicate string, details ...any) *FindingList {
	if !l.mergesByCause {
		return &l.all
	}

	key := fmt.Sprint(predicate, details)
	c := l.causeByKey[key]
	if c == nil {
		c = &cause{predicate: predicate}
		l.causeByKey[key] = c
		l.causes = append(l.causes, c)
	}

	c.groupNames = append(c.groupNames, g.displayName)
	return &c.FindingList
}

func (l *groupFindingList) findingsWithOverflowSummary() []*multiraftv1.HealthReason {
	if !l.mergesByCause {
		return l.all.findingsWithOverflowSummary()
	}

	var merged FindingList
	for _, c := range l.causes {
		merged.add(c.mergedFinding())
	}
	return merged.findingsWithOverflowSummary()
}

// mergedFinding returns the first finding, extended to stand for all of them.
func (c *cause) mergedFinding() *multiraftv1.HealthReason {
	count := len(c.groupNames)
	merged := proto.CloneOf(c.findings[0])
	merged.RaftGroups = uint32(count)
	if count == 1 {
		return merged
	}

	names := strings.Join(c.groupNames[:min(count, namedGroupsMax)], ", ")
	if count > namedGroupsMax {
		names += fmt.Sprintf(" and %d more", count-namedGroupsMax)
	}

	merged.GroupId = 0
	if slices.ContainsFunc(c.findings, func(f *multiraftv1.HealthReason) bool { return f.NodeId != merged.NodeId }) {
		merged.NodeId = 0
	}

	merged.What = fmt.Sprintf("%d Raft groups %s", count, c.predicate)
	merged.Why = fmt.Sprintf("this affects %s. In the first of them, %s", names, merged.GetWhy())

	hasOtherAdvice := func(f *multiraftv1.HealthReason) bool { return f.GetTry() != merged.GetTry() }
	if slices.ContainsFunc(c.findings, hasOtherAdvice) {
		merged.Try += fmt.Sprintf(". This advice is for the first Raft group; with -o json, the command "+
			"lists it for up to %d of them", FindingsPerKindMax)
	}
	return merged
}

// isDown reports whether node n belongs to the cluster and did not respond.
func (c *ClusterView) isDown(n raftcore.NodeID) bool {
	return c.statusByNode[n] == nil && c.nodeRecord(n) != nil
}

// addAffectedGroups adds to the finding about a node that is down how many Raft groups lack their
// replica on it. A merged report has no other finding about their under-replication.
func (c *ClusterView) addAffectedGroups(f *multiraftv1.HealthReason, n raftcore.NodeID) {
	if !c.mergesByCause {
		return
	}

	for i := range c.raftGroups {
		if slices.Contains(c.raftGroups[i].nodesWithoutRunningReplica, n) {
			f.RaftGroups++
		}
	}

	if f.GetRaftGroups() > 0 {
		f.Why += fmt.Sprintf(". This leaves %s under-replicated",
			units.FormatCount(int(f.GetRaftGroups()), "Raft group"))
	}
}

// controllerFindingsMax is the number of findings after which a controller reports no more.
const controllerFindingsMax = 50

// mergeLagFindings merges the controller's findings about lagging replicas by node. A controller of
// release 0.6.0 reports no kinds, so its findings stay separate.
func (c *ClusterView) mergeLagFindings(findings []*multiraftv1.HealthReason) (others []*multiraftv1.HealthReason) {
	lagging := c.newGroupFindingList()

	for _, f := range findings {
		i := slices.IndexFunc(c.raftGroups, func(g raftGroupState) bool { return uint64(g.id) == f.GetGroupId() })
		if f.GetKind() != healthkind.ReplicaLagging || i < 0 {
			others = append(others, f)
			continue
		}

		predicate := fmt.Sprintf("have a replica on node %d that lags behind the leader", f.GetNodeId())
		lagging.about(&c.raftGroups[i], predicate).add(f)
	}

	merged := lagging.findingsWithOverflowSummary()
	if len(findings) >= controllerFindingsMax {
		for _, f := range merged {
			f.Why += fmt.Sprintf(". More Raft groups may lag, because the controller reports at most %d problems",
				controllerFindingsMax)
		}
	}
	return append(others, merged...)
}
