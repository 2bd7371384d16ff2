package raftcore

import (
	"cmp"
	"slices"

	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

// MemberState is the leader's replication state for a member (etcd/raft's tracker.StateType).
type MemberState uint8

// Replication states. A non-leader reports MemberUnknown for all members.
const (
	MemberUnknown   MemberState = iota
	MemberProbe                 // sending one message at a time to find the member's last index
	MemberReplicate             // streaming entries without waiting for responses
	MemberSnapshot              // waiting for a snapshot transfer to finish
)

// Member is the leader's detailed view of one member. On a non-leader only Replica, Node and Voter
// are set.
type Member struct {
	Progress
	State                MemberState
	NextIndex            Index // index of the next entry to send to the member
	SendingPaused        bool  // sending is paused until the member responds
	InflightAppends      int   // unacknowledged append messages
	PendingSnapshotIndex Index // index of the snapshot being sent, or 0
}

// statusObserver provides read-only views of the replica's status and of its members' progress.
type statusObserver struct {
	*coreState
	commitPiggybacker *commitIndexPiggybacker
	membership        *membershipChanger

	// lastContactTick holds the tick at which this leader last received a message from each member.
	lastContactTick map[ReplicaID]int
	lag             lagTracker
}

// InspectMembers returns the members in ascending ID order. It allocates and is meant for
// diagnostics only.
func (o *statusObserver) InspectMembers() []Member {
	progress := map[uint64]tracker.Progress{}
	if o.requireLeader() == nil {
		progress = o.rawNode.Status().Progress
	}

	var all []Member
	for _, ids := range [][]uint64{
		o.confState.GetVoters(), o.confState.GetVotersOutgoing(), o.confState.GetLearners(),
	} {
		for _, id := range ids {
			if r := ReplicaID(id); !slices.ContainsFunc(all, func(m Member) bool { return m.Replica == r }) {
				all = append(all, o.describeMember(id, progress))
			}
		}
	}

	slices.SortFunc(all, func(a, b Member) int { return cmp.Compare(a.Replica, b.Replica) })
	return all
}

func (o *statusObserver) describeMember(id uint64, progress map[uint64]tracker.Progress) Member {
	r := ReplicaID(id)
	m := Member{
		Progress: Progress{Replica: r, Node: o.members[r], Voter: !slices.Contains(o.confState.GetLearners(), id)},
	}

	if p, ok := progress[id]; ok {
		m.Match, m.Active, m.InSync = Index(p.Match), p.RecentActive, o.isInSync(r, &p)
		m.State, m.NextIndex, m.SendingPaused = memberStateByTrackerState[p.State], Index(p.Next), p.IsPaused()
		m.InflightAppends = p.Inflights.Count()
		m.PendingSnapshotIndex = Index(p.PendingSnapshot)
	}

	return m
}

var memberStateByTrackerState = map[tracker.StateType]MemberState{
	tracker.StateProbe: MemberProbe, tracker.StateReplicate: MemberReplicate, tracker.StateSnapshot: MemberSnapshot,
}

// EntrySummary describes a log entry without its payloads.
type EntrySummary struct {
	Position     Position
	Kind         string
	PayloadCount int
	Bytes        int
	TimeMillis   int64 // the leader's clock, in Unix milliseconds; 0 if the entry has no timestamp
}

// SummarizeEntry describes e for diagnostics.
func SummarizeEntry(e *raftpb.Entry) EntrySummary {
	s := EntrySummary{Position: Position{Index(e.GetIndex()), e.GetTerm()}, Bytes: len(e.GetData())}
	switch decoded, err := DecodeEntry(e.GetData()); {
	case e.GetType() != raftpb.EntryNormal:
		s.Kind = "membership change"
	case len(e.GetData()) == 0:
		s.Kind = "empty"
	case err != nil:
		s.Kind = "undecodable"
	default:
		s.Kind = "appends"
		s.PayloadCount = len(decoded.Payloads)
		s.TimeMillis = decoded.Time
	}
	return s
}
