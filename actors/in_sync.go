package actors

import (
	"slices"

	"github.com/multiraftd/multiraftd/raftcore"
)

// IsInSyncVoter reports whether the member with the progress p is an in-sync voter. s must be the
// leader's Status.
func (s *Status) IsInSyncVoter(p raftcore.Progress) bool {
	return p.InSync && slices.Contains(s.VoterIDs, p.Replica)
}

// UnderReplicated reports whether a leader has a member that is not in sync.
func (s *Status) UnderReplicated() bool {
	return slices.ContainsFunc(s.Progress, func(p raftcore.Progress) bool { return !p.InSync })
}

// NodesOutsideISR returns the nodes that a leader omits from the in-sync replicas that Kafka
// clients see. A new leader omits none for an election timeout. Otherwise every election and every
// new topic would look like under-replication until the followers had responded.
func (s *Status) NodesOutsideISR() (nodes []raftcore.NodeID) {
	for _, p := range s.Progress {
		if s.isOutsideISR(p) {
			nodes = append(nodes, p.Node)
		}
	}
	return nodes
}

// outsideISRMask returns a bit for each position in Progress that NodesOutsideISR covers.
func (s *Status) outsideISRMask() (mask uint64) {
	for i, p := range s.Progress {
		if s.isOutsideISR(p) {
			mask |= 1 << i
		}
	}
	return mask
}

func (s *Status) isOutsideISR(p raftcore.Progress) bool {
	return s.ledForElectionTimeout && p.Voter && !p.InSync
}
