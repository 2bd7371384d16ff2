package coordinator

import (
	"cmp"
	"maps"
	"slices"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
)

// GroupOffsetsRequest asks for all consumer groups with their committed offsets, for periodic
// monitoring. The Raft leader responds from memory without confirming its leadership, so that
// monitoring does not wake an idle Raft group. As a result, the response of a just-deposed leader
// may lack the latest commits.
type GroupOffsetsRequest struct {
	// MaxOffsets limits the number of committed offsets in the response. The response lists the
	// consumer groups that have members, sorted by ID, and then the empty ones, sorted by ID.
	MaxOffsets int
	Reply      func(GroupOffsetsResponse, error)
}

// GroupOffsetsResponse is the response to GroupOffsetsRequest.
type GroupOffsetsResponse struct {
	Groups            []GroupOffsets
	OmittedGroupCount int // number of consumer groups left out to stay within MaxOffsets
}

// GroupOffsets holds a consumer group's description and its committed offsets.
type GroupOffsets struct {
	GroupDescription
	CommittedOffsets []*coordinatorv1.Committed
}

// Refuse implements Request.
func (r *GroupOffsetsRequest) Refuse(err error) { r.Reply(GroupOffsetsResponse{}, err) }

func (r *GroupOffsetsRequest) serveOnCoordinator(c *Coordinator) {
	ids := slices.Collect(maps.Keys(c.classicGroups))
	for id := range c.stateMachine.groups { // sorted below, so map order does not matter
		if c.classicGroups[id] == nil {
			ids = append(ids, id)
		}
	}

	rest := func(id string) int {
		if c.classicGroups[id] != nil || c.serverAssignedGroups[id] != nil {
			return 0
		}
		return 1
	}

	slices.SortFunc(ids, func(a, b string) int { return cmp.Or(rest(a)-rest(b), cmp.Compare(a, b)) })
	s := GroupOffsetsResponse{Groups: make([]GroupOffsets, 0, len(ids))}
	remaining := r.MaxOffsets
	for i, id := range ids {
		if stored := c.stateMachine.groups[id]; stored != nil {
			remaining -= len(stored.offsets)
		}
		if remaining < 0 {
			s.OmittedGroupCount = len(ids) - i
			break
		}
		s.Groups = append(s.Groups, GroupOffsets{c.describeGroup(id), c.stateMachine.committedOffsets(id, nil)})
	}

	r.Reply(s, nil)
}
