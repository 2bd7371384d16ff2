package health

import (
	"fmt"
	"slices"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// Partitions may have fewer replicas than their topic is meant to have: somebody has moved them so. Somebody who means it says
// so by altering the topic, which takes a cluster of Version3. Until then it is a note, so that a rolling upgrade that waits
// for a healthy cluster comes to its end.

func (c *ClusterView) mayResize() bool {
	return max(c.meta.Version(), c.raised).Has(raftcore.FeatureAlterReplicationFactor)
}

// fewCopies lists the partitions with fewer replicas than their topic is meant to have.
func (c *ClusterView) fewCopies() []*multiraftv1.HealthReason {
	var few List
	most := map[*metav1.Topic]int{}
	for _, g := range c.groups {
		most[g.placed.Topic] = max(most[g.placed.Topic], len(g.voters))
	}
	for _, g := range c.groups {
		if want := meant(&g); g.leader != 0 && !g.joint && len(g.voters) < want {
			few.Add(fmt.Sprintf("%s has only %d of %d replicas", g.what, len(g.voters), want),
				fmt.Sprintf("the replication factor is %d, but the partition has replicas only on nodes %v", want, g.voters), c.fewTry(&g, most[g.placed.Topic]))
		}
	}
	return few.all()
}

// meant is how many replicas a group should have: a partition as many as its topic says, a coordinator as many as there can be. For the
// metadata group it is 0: fewVotes looks after that.
func meant(g *groupState) int {
	if g.placed.Coordinates() {
		return g.placed.Copies()
	}
	return int(g.placed.Topic.GetReplicas())
}

// fewTry is how to have as many as are meant, or to mean as many as there are. The latter is said only where it takes nothing
// away from other partitions of the topic, the fullest of which has most replicas.
func (c *ClusterView) fewTry(g *groupState, most int) string {
	want := meant(g)
	free := c.free(g.members)
	missing := want - len(g.voters)
	switch {
	case len(free) < missing:
		return fmt.Sprintf("add a node to hold the missing replicas of topic %s: multiraftd start --data-dir NEW_DIR --client-addr HOST:PORT --peer-addr HOST:PORT --http-addr HOST:PORT --join %s", g.topic, c.someAddr(0))
	case g.placed.Moving || g.placed.Copies() == want:
		return "wait while the controller creates the missing replicas"
	case !c.mayResize():
		return fmt.Sprintf("mrctl partition move %s %d --to %s", g.topic, g.partition, commas(append(slices.Clone(g.voters), free[:missing]...)))
	}
	try := fmt.Sprintf("restore the missing replicas: mrctl topic alter %s --replicas %d", g.topic, want)
	if most < want {
		try += fmt.Sprintf(". If you want the topic to have fewer replicas, lower its replication factor instead: mrctl topic alter %s --replicas %d", g.topic, most)
	}
	return try
}

// free returns the nodes that could take something that others hold.
func (c *ClusterView) free(held []raftcore.NodeID) (free []raftcore.NodeID) {
	for _, n := range c.nodes {
		id := raftcore.NodeID(n.GetNodeId())
		if c.answers[id] != nil && n.GetState() != metav1.NodeState_NODE_STATE_DRAINING && !slices.Contains(held, id) {
			free = append(free, id)
		}
	}
	return free
}

// fewVotes says that the metadata group, without which nothing can be changed, hangs on one or two nodes. Where there are no more
// nodes that is as it has to be. Where there are, drains have taken the votes.
func (c *ClusterView) fewVotes() (reasons, notes []*multiraftv1.HealthReason) {
	var few List
	votes := c.groups[0].voters
	if c.groups[0].leader == 0 || len(votes) > 2 || len(c.nodes) < 2 {
		return nil, nil
	}
	few.Add(fmt.Sprintf("the metadata Raft group has voters only on nodes %v", votes),
		"the metadata Raft group has fewer than three voters. If one voter goes down, you cannot change topics, nodes or partitions", c.votesTry())
	if len(votes) == 1 && len(c.nodes) > 2 {
		return few.all(), nil
	}
	return nil, few.all()
}

func (c *ClusterView) votesTry() string {
	for _, n := range c.nodes {
		if n.GetState() == metav1.NodeState_NODE_STATE_DRAINING {
			return fmt.Sprintf("cancel the drain: mrctl node drain %d --cancel. Alternatively, add a new node, which replaces the draining node as a voter in the metadata Raft group", n.GetNodeId())
		}
	}
	return fmt.Sprintf("add nodes until at least three are running: multiraftd start --data-dir NEW_DIR --client-addr HOST:PORT --peer-addr HOST:PORT --http-addr HOST:PORT --join %s", c.someAddr(0))
}
