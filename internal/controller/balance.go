package controller

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// leaderPlanner balances leaders across nodes, and reports problems that the plan cannot fix.
type leaderPlanner struct {
	*planState

	findings []actors.Finding
}

// balance moves leaders from the node with the most to nodes with at least two fewer.
//
// It waits until the controller has been active for a minute, all live nodes have reported, and no
// replicas are moving. No group's leader moves twice in a minute. Transfers requested within that
// minute count as done, because reports may not show them before the next plan, which would
// overshoot.
//
// Nodes that are draining, stopping, down, only just back or out of disk space receive no leaders.
// Nodes without a Kafka address give up theirs, unless no node has one.
func (l *leaderPlanner) balance() {
	c := l.c
	if l.openTargets > 0 || len(l.commands) > 0 || len(l.transfers) > 0 || c.now-c.termStart < c.cfg.MinuteTicks {
		return
	}
	leaders := map[raftcore.NodeID]int{}
	for _, n := range l.meta.Nodes() {
		id := raftcore.NodeID(n.GetNodeId())
		if !c.alive(id) {
			continue
		}
		rep := c.freshReport(id)
		if rep == nil {
			return
		}
		if !l.draining(id) && !slices.Contains(c.view.Leaving, id) && !slices.Contains(c.view.Absent, id) && !rep.GetDiskFull() {
			leaders[id] = 0
		}
	}
	excluded := l.excludeNonKafkaNodes(leaders)
	for _, g := range slices.Sorted(maps.Keys(c.leaderReports)) {
		if report := c.leaderReport(g); report != nil {
			node := report.node
			if report.transferTo != 0 && c.now-c.lastTransfer[g] < c.cfg.MinuteTicks {
				node = report.transferTo
			}
			if _, counts := leaders[node]; counts {
				leaders[node]++
			}
		}
	}
	for range c.cfg.Plan.Balance {
		if !l.moveOneToKafkaNode(excluded, leaders) && !l.moveOne(leaders) {
			return
		}
	}
}

// excludeNonKafkaNodes removes the nodes without a Kafka address from leaders and returns them,
// unless no node has one. Kafka clients must connect to the leader directly, whereas other clients
// are served wherever the leader is.
func (l *leaderPlanner) excludeNonKafkaNodes(leaders map[raftcore.NodeID]int) (excluded []raftcore.NodeID) {
	for _, id := range slices.Sorted(maps.Keys(leaders)) {
		if n, _ := l.meta.Node(id); len(n.GetKafkaAddrs()) == 0 {
			excluded = append(excluded, id)
		}
	}
	if len(excluded) == len(leaders) {
		return nil
	}
	for _, id := range excluded {
		delete(leaders, id)
	}
	return excluded
}

// moveOneToKafkaNode requests one transfer from an excluded node to the eligible node with the
// fewest leaders, and reports whether it did.
func (l *leaderPlanner) moveOneToKafkaNode(excluded []raftcore.NodeID, leaders map[raftcore.NodeID]int) bool {
	nodes := sortByLeaderCount(leaders)
	for _, from := range excluded {
		for _, to := range slices.Backward(nodes) {
			if l.move(from, to) {
				leaders[to]++
				return true
			}
		}
	}
	return false
}

// sortByLeaderCount returns the nodes in descending order of their leader counts.
func sortByLeaderCount(leaders map[raftcore.NodeID]int) []raftcore.NodeID {
	return slices.SortedFunc(maps.Keys(leaders), func(a, b raftcore.NodeID) int {
		return cmp.Or(cmp.Compare(leaders[b], leaders[a]), cmp.Compare(a, b))
	})
}

// move requests the transfer of one group's leadership between two nodes. It returns false if no
// group is eligible.
func (l *leaderPlanner) move(from, to raftcore.NodeID) bool {
	report, replica := l.findMovableGroup(from, to)
	if report == nil {
		return false
	}
	l.requestTransfer(report, replica)
	l.c.lastTransfer[raftcore.GroupID(report.GetGroupId())] = l.c.now
	report.transferTo = to
	return true
}

// moveOne requests one transfer that improves the balance, and updates the counts in leaders.
func (l *leaderPlanner) moveOne(leaders map[raftcore.NodeID]int) bool {
	nodes := sortByLeaderCount(leaders)
	for _, from := range nodes {
		for _, to := range slices.Backward(nodes) {
			if leaders[from]-leaders[to] < 2 {
				break
			}
			if l.move(from, to) {
				leaders[from]--
				leaders[to]++
				return true
			}
		}
	}
	return false
}

// findMovableGroup returns a group whose leader is on node from and that has a caught-up voter on
// node to. It favors a group whose preferred leader, the first replica, is on to.
func (l *leaderPlanner) findMovableGroup(from, to raftcore.NodeID) (found *groupReport, replica raftcore.ReplicaID) {
	c := l.c
	for _, id := range slices.Sorted(maps.Keys(c.leaderReports)) {
		report := c.leaderReport(id)
		last, moved := c.lastTransfer[id]
		if report == nil || report.node != from || id == raftcore.MetadataGroup || moved && c.now-last < c.cfg.MinuteTicks || len(report.GetConfState().GetVotersOutgoing()) > 0 {
			continue
		}
		g, ok := l.meta.Group(id)
		if !ok || g.Moving {
			continue
		}
		i := slices.IndexFunc(g.Current, func(m metadata.Member) bool { return m.Node == to })
		if i < 0 || !slices.Contains(report.GetConfState().GetVoters(), uint64(g.Current[i].ID)) || slices.Contains(report.GetLagging(), uint64(g.Current[i].ID)) {
			continue
		}
		if _, corrupt := c.corrupt[replicaKey{id, g.Current[i].ID}]; corrupt {
			continue
		}
		if found == nil || i == 0 {
			found, replica = report, g.Current[i].ID
		}
		if i == 0 {
			break
		}
	}
	return found, replica
}

// reportFindings adds findings for replicas that cannot be moved and for lagging followers.
func (l *leaderPlanner) reportFindings() {
	for _, n := range slices.Sorted(maps.Keys(l.stuck)) {
		s := l.stuck[n]
		f := actors.Finding{
			Node: n,
			What: fmt.Sprintf("%d replicas cannot be moved off node %d, including a replica of %s", s.replicas, n, s.example),
			Why:  fmt.Sprintf("replicas must move off node %d (%s), but no other node can take them. Every other node is down, draining, low on disk space, or already in the same Raft group", n, s.reason),
			Try:  "add a node: multiraftd start --data-dir NEW_DIR --client-addr HOST:PORT --peer-addr HOST:PORT --http-addr HOST:PORT --join " + l.liveClientAddr(n),
		}
		if l.draining(n) {
			f.Try = fmt.Sprintf("%s. To cancel the drain instead: mrctl node drain %d --cancel", f.Try, n)
		}
		l.addFinding(f)
	}
	for _, g := range slices.Sorted(maps.Keys(l.c.leaderReports)) {
		l.reportLag(l.c.leaderReport(g))
	}
}

func (l *leaderPlanner) addFinding(f actors.Finding) {
	if len(l.findings) < findingsMax {
		l.findings = append(l.findings, f)
	}
}

// liveClientAddr returns the client address of a live node other than n, or a placeholder.
func (l *leaderPlanner) liveClientAddr(n raftcore.NodeID) string {
	for _, node := range l.meta.Nodes() {
		if id := raftcore.NodeID(node.GetNodeId()); id != n && l.c.alive(id) {
			return node.GetClientAddr()
		}
	}
	return "CLIENT_ADDR"
}

// reportLag adds a finding for each member that has lagged for lagWarningTimeouts, unless it has
// failed or its node is down.
func (l *leaderPlanner) reportLag(report *groupReport) {
	if report == nil {
		return
	}
	id := raftcore.GroupID(report.GetGroupId())
	for _, r := range report.GetLagging() {
		n := l.c.nodeOf(replicaKey{id, raftcore.ReplicaID(r)})
		if id == raftcore.MetadataGroup {
			n = raftcore.NodeID(r)
		}
		if _, failed := l.c.failed[replicaKey{id, raftcore.ReplicaID(r)}]; failed {
			continue
		}
		if _, member := l.meta.Node(n); !member || !l.c.alive(n) || l.c.now-report.laggingSince[r] < lagWarningTimeouts*l.c.cfg.ElectionTicks {
			continue
		}
		why := "the replica has lagged behind its leader (node %d) for more than %d election timeouts"
		l.addFinding(actors.Finding{
			What: fmt.Sprintf("the replica of Raft group %d on node %d lags behind the leader", id, n),
			Why:  fmt.Sprintf(why, report.node, lagWarningTimeouts),
			Try:  fmt.Sprintf("check the lag: mrctl group describe %d. If the lag is not shrinking, check the disk and load of node %d; the replica catches up automatically once the node is fast enough", id, n),
		})
	}
}
