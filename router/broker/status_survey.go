package broker

import (
	"cmp"
	"context"
	"slices"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/access"
)

// Standing says how far a group is that has a replica here. It asks nobody.
func (s *Status) Standing(g raftcore.GroupID) (Standing, bool) { return s.inspector.Standing(g) }

// StandingHere says how far the groups are that have a replica here, ascending.
func (s *Status) StandingHere() []Standing {
	groups := s.core.Table().Groups()
	all := make([]Standing, 0, len(groups))
	for _, g := range groups {
		if st, ok := s.inspector.Standing(g); ok {
			all = append(all, st)
		}
	}
	return all
}

// Survey is what a look at all nodes has found.
type Survey struct {
	// Nodes are those that answered, without their replicas.
	Nodes map[raftcore.NodeID]*multiraftv1.NodeStatusResponse
	// Groups are all of which somebody knows, ascending.
	Groups []Standing
}

// Survey asks the nodes that are heard how they are, and for the groups that have no replica here. It is for the node itself, not for a
// caller: whoever shows something of it asks what that one may see.
func (s *Status) Survey(ctx context.Context) *Survey {
	found := &Survey{Groups: s.StandingHere()}
	ask := s.questions(found.Groups)
	nodes := make([]raftcore.NodeID, 0, len(ask))
	for n := range ask {
		nodes = append(nodes, n)
	}
	found.Nodes = s.inspector.askEach(access.AsNode(ctx), nodes, func(ctx context.Context, n raftcore.NodeID) (*multiraftv1.NodeStatusResponse, error) {
		return s.inspector.askNode(ctx, n, &multiraftv1.NodeStatusRequest{GroupIds: ask[n]})
	})
	var others []Standing
	for n, resp := range found.Nodes {
		for _, st := range resp.GetReplicas() {
			if n != s.core.Node() && st.GetFailure() == "" && st.GetGroupId() != uint64(raftcore.MetadataGroup) {
				others = append(others, Standing{raftcore.GroupID(st.GetGroupId()), raftcore.NodeID(st.GetLeader()), st.GetLogStart(), st.GetHighWatermark(), st.GetRecordBytes()})
			}
		}
		resp.Replicas = nil
	}
	found.Groups = merged(found.Groups, others)
	return found
}

// questions says which groups to ask each node for that is heard. Each is asked for the metadata group too: who is asked for none, tells of all.
func (s *Status) questions(here []Standing) map[raftcore.NodeID][]uint64 {
	t, live := s.core.Table(), s.core.Liveness()
	ask := map[raftcore.NodeID][]uint64{}
	for _, n := range t.Meta.Nodes() {
		if id := raftcore.NodeID(n.GetNodeId()); id == s.core.Node() || live.Alive(id) {
			ask[id] = []uint64{uint64(raftcore.MetadataGroup)}
		}
	}
	t.Meta.Groups(func(g metadata.Group) bool {
		if _, ok := slices.BinarySearchFunc(here, g.ID, func(st Standing, id raftcore.GroupID) int { return cmp.Compare(st.Group, id) }); !ok {
			for _, m := range g.Current {
				if ask[m.Node] != nil && len(ask[m.Node]) < metadata.GroupsMax {
					ask[m.Node] = append(ask[m.Node], uint64(g.ID))
				}
			}
		}
		return true
	})
	return ask
}

// merged has each group once, as the replica says that is furthest.
func merged(here, others []Standing) []Standing {
	all := append(here, others...)
	slices.SortFunc(all, func(a, b Standing) int { return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(b.End, a.End)) })
	return slices.CompactFunc(all, func(a, b Standing) bool { return a.Group == b.Group })
}
