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

// leadersPlan evens out leaders, and explains what can't be done.
type leadersPlan struct {
	*survey

	findings []actors.Finding
}

// balance moves leaders from the node with the most to nodes with at least two fewer. It waits until it has heard of everybody
// for a minute, and while replicas move: no group's leader moves twice in a minute. Transfers that it has asked for in that
// time count as done, since they may show only after the next plan, which would ask for as much again, and the one after that
// for some of it back. Nodes that are about to stop, or whose disk is full, lead less and less, and get nothing back. One that
// has died leads least of all, and so does one that is just back. Those to which Kafka's clients can't be sent lead nothing, if there
// are others.
func (l *leadersPlan) balance() {
	c := l.c
	if l.open > 0 || len(l.commands) > 0 || len(l.asks) > 0 || c.now-c.since < c.cfg.MinuteTicks {
		return
	}
	leaders := map[raftcore.NodeID]int{}
	for _, n := range l.meta.Nodes() {
		id := raftcore.NodeID(n.GetNodeId())
		if !c.alive(id) {
			continue
		}
		rep := c.fresh(id)
		if rep == nil {
			return
		}
		if !l.draining(id) && !slices.Contains(c.w.Leaving, id) && !slices.Contains(c.w.Absent, id) && !rep.GetDiskFull() {
			leaders[id] = 0
		}
	}
	hidden := l.hide(leaders)
	for _, g := range slices.Sorted(maps.Keys(c.led)) {
		if news := c.leader(g); news != nil {
			node := news.node
			if news.promised != 0 && c.now-c.moved[g] < c.cfg.MinuteTicks {
				node = news.promised
			}
			if _, counts := leaders[node]; counts {
				leaders[node]++
			}
		}
	}
	for range c.cfg.Plan.Balance {
		if !l.showOne(hidden, leaders) && !l.moveOne(leaders) {
			return
		}
	}
}

// hide takes the nodes that Kafka's clients can't be sent to out of those that should lead, and returns them; none where no node has an
// address for them. These clients go to leaders themselves, and others are served wherever the leader is.
func (l *leadersPlan) hide(leaders map[raftcore.NodeID]int) (hidden []raftcore.NodeID) {
	for _, id := range slices.Sorted(maps.Keys(leaders)) {
		if n, _ := l.meta.Node(id); len(n.GetKafkaAddrs()) == 0 {
			hidden = append(hidden, id)
		}
	}
	if len(hidden) == len(leaders) {
		return nil
	}
	for _, id := range hidden {
		delete(leaders, id)
	}
	return hidden
}

// showOne asks for one move from a hidden node to the one that leads least, of those that could.
func (l *leadersPlan) showOne(hidden []raftcore.NodeID, leaders map[raftcore.NodeID]int) bool {
	nodes := byLeaders(leaders)
	for _, from := range hidden {
		for _, to := range slices.Backward(nodes) {
			if l.move(from, to) {
				leaders[to]++
				return true
			}
		}
	}
	return false
}

// byLeaders returns nodes with those first that lead most.
func byLeaders(leaders map[raftcore.NodeID]int) []raftcore.NodeID {
	return slices.SortedFunc(maps.Keys(leaders), func(a, b raftcore.NodeID) int {
		return cmp.Or(cmp.Compare(leaders[b], leaders[a]), cmp.Compare(a, b))
	})
}

// move asks one node to hand something that it leads to another one, if there is anything, and notes that.
func (l *leadersPlan) move(from, to raftcore.NodeID) bool {
	news, replica := l.movable(from, to)
	if news == nil {
		return false
	}
	l.ask(news, replica)
	l.c.moved[raftcore.GroupID(news.GetGroupId())] = l.c.now
	news.promised = to
	return true
}

// moveOne asks for one move that makes leaders more even, and notes it there.
func (l *leadersPlan) moveOne(leaders map[raftcore.NodeID]int) bool {
	nodes := byLeaders(leaders)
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

// movable returns a group that from leads and to could: it has a voter there that is not behind. One that should be
// led there is preferred.
func (l *leadersPlan) movable(from, to raftcore.NodeID) (found *groupNews, replica raftcore.ReplicaID) {
	c := l.c
	for _, id := range slices.Sorted(maps.Keys(c.led)) {
		news := c.leader(id)
		last, moved := c.moved[id]
		if news == nil || news.node != from || id == raftcore.MetadataGroup || moved && c.now-last < c.cfg.MinuteTicks || len(news.GetConfState().GetVotersOutgoing()) > 0 {
			continue
		}
		g, ok := l.meta.Group(id)
		if !ok || g.Moving {
			continue
		}
		i := slices.IndexFunc(g.Current, func(m metadata.Member) bool { return m.Node == to })
		if i < 0 || !slices.Contains(news.GetConfState().GetVoters(), uint64(g.Current[i].ID)) || slices.Contains(news.GetLagging(), uint64(g.Current[i].ID)) {
			continue
		}
		if _, corrupt := c.corrupt[replicaKey{id, g.Current[i].ID}]; corrupt {
			continue
		}
		if found == nil || i == 0 {
			found, replica = news, g.Current[i].ID
		}
		if i == 0 {
			break
		}
	}
	return found, replica
}

// explain says what could not be done.
func (l *leadersPlan) explain() {
	for _, n := range slices.Sorted(maps.Keys(l.stuck)) {
		s := l.stuck[n]
		f := actors.Finding{
			Node: n,
			What: fmt.Sprintf("%d replicas cannot be moved off node %d, including a replica of %s", s.replicas, n, s.example),
			Why:  fmt.Sprintf("replicas must move off node %d (%s), but no other node can take them. Every other node is down, draining, low on disk space, or already in the same Raft group", n, s.reason),
			Try:  "add a node: multiraftd start --data-dir NEW_DIR --client-addr HOST:PORT --peer-addr HOST:PORT --http-addr HOST:PORT --join " + l.someAddr(n),
		}
		if l.draining(n) {
			f.Try = fmt.Sprintf("%s. To cancel the drain instead: mrctl node drain %d --cancel", f.Try, n)
		}
		l.find(f)
	}
	for _, g := range slices.Sorted(maps.Keys(l.c.led)) {
		l.explainLag(l.c.leader(g))
	}
}

func (l *leadersPlan) find(f actors.Finding) {
	if len(l.findings) < findingsMax {
		l.findings = append(l.findings, f)
	}
}

// someAddr is a client address that answers, other than n's.
func (l *leadersPlan) someAddr(n raftcore.NodeID) string {
	for _, node := range l.meta.Nodes() {
		if id := raftcore.NodeID(node.GetNodeId()); id != n && l.c.alive(id) {
			return node.GetClientAddr()
		}
	}
	return "CLIENT_ADDR"
}

// explainLag names members that have been behind for a while though their nodes are there and they have not failed.
func (l *leadersPlan) explainLag(news *groupNews) {
	if news == nil {
		return
	}
	id := raftcore.GroupID(news.GetGroupId())
	for _, r := range news.GetLagging() {
		n := l.c.nodeOf(replicaKey{id, raftcore.ReplicaID(r)})
		if id == raftcore.MetadataGroup {
			n = raftcore.NodeID(r)
		}
		if _, failed := l.c.failed[replicaKey{id, raftcore.ReplicaID(r)}]; failed {
			continue
		}
		if _, member := l.meta.Node(n); !member || !l.c.alive(n) || l.c.now-news.laggingSince[r] < lagPatience*l.c.cfg.ElectionTicks {
			continue
		}
		why := "the replica has lagged behind its leader (node %d) for more than %d election timeouts"
		l.find(actors.Finding{
			What: fmt.Sprintf("the replica of Raft group %d on node %d lags behind the leader", id, n),
			Why:  fmt.Sprintf(why, news.node, lagPatience),
			Try:  fmt.Sprintf("check the lag: mrctl group describe %d. If the lag is not shrinking, check the disk and load of node %d; the replica catches up automatically once the node is fast enough", id, n),
		})
	}
}
