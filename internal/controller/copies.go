package controller

import (
	"cmp"
	"slices"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// copiesPlan gives partitions as many replicas as their topics should have.
type copiesPlan struct {
	*survey
}

// resize returns nodes with as many more, or fewer, as the group should have replicas, and whether that are others. Of what is
// missing it places as much as there are nodes for. Health says what is left.
func (c *copiesPlan) resize(g metadata.Group, nodes []raftcore.NodeID) (next []raftcore.NodeID, changed bool) {
	want := g.Copies()
	if len(nodes) > want {
		return c.fewer(g, nodes, want)
	}
	taken, racks := map[raftcore.NodeID]bool{}, map[string]int{}
	for _, m := range g.Current {
		taken[m.Node] = true
	}
	for _, n := range nodes {
		taken[n] = true
		racks[c.rack(n)]++
	}
	next = nodes
	for len(next) < want {
		n := c.best(g, taken, racks)
		if n == 0 {
			break
		}
		taken[n] = true
		racks[c.rack(n)]++
		c.load[n]++
		next = append(next, n)
	}
	return next, len(next) > len(nodes)
}

// fewer returns the nodes that keep a replica. Those go first that have the least to offer: on nodes that are not there, then
// that lag, then in racks with several, then on nodes with many. Nobody goes while one of those that would stay is not sound:
// the copies that are left have to be whole ones.
func (c *copiesPlan) fewer(g metadata.Group, nodes []raftcore.NodeID, want int) (next []raftcore.NodeID, changed bool) {
	news := c.c.leader(g.ID)
	if news == nil {
		return nodes, false
	}
	next = slices.Clone(nodes)
	for len(next) > want {
		worst := slices.MaxFunc(next, func(a, b raftcore.NodeID) int {
			return cmp.Or(cmp.Compare(c.weakness(g, news, a), c.weakness(g, news, b)), cmp.Compare(c.sharing(next, a), c.sharing(next, b)),
				cmp.Compare(c.load[a], c.load[b]), cmp.Compare(slices.Index(next, a), slices.Index(next, b)))
		})
		next = slices.DeleteFunc(next, func(n raftcore.NodeID) bool { return n == worst })
	}
	if slices.ContainsFunc(next, func(n raftcore.NodeID) bool { return c.weakness(g, news, n) > isSound }) {
		return nodes, false
	}
	for _, n := range nodes {
		if !slices.Contains(next, n) {
			c.load[n]--
		}
	}
	return next, true
}

// Reasons against keeping a replica where there are too many, the worst last.
const (
	leads = iota
	isSound
	lags
	isAway
)

func (c *copiesPlan) weakness(g metadata.Group, news *groupNews, n raftcore.NodeID) int {
	i := slices.IndexFunc(g.Current, func(m metadata.Member) bool { return m.Node == n })
	if i < 0 || !c.c.alive(n) || c.c.unwanted(g.ID, g.Current[i]) != "" {
		return isAway
	}
	_, failed := c.c.failed[replicaKey{g.ID, g.Current[i].ID}]
	switch {
	case failed || slices.Contains(news.GetLagging(), uint64(g.Current[i].ID)):
		return lags
	case n == news.node:
		return leads
	}
	return isSound
}

// sharing counts the nodes that are in one rack with n.
func (c *copiesPlan) sharing(nodes []raftcore.NodeID, n raftcore.NodeID) (shared int) {
	for _, other := range nodes {
		if c.rack(other) == c.rack(n) {
			shared++
		}
	}
	return shared
}
