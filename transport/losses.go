package transport

import "slices"

// lostAppendTracker collects the Raft groups that must be notified that an append message to the
// peer was lost. Each Raft group is reported once per lost connection (invariant 21 in
// docs/internals/invariants.md).
//
// When a connection breaks, the sender cannot know which appends arrived. It assumes that at least
// the last bytesAssumedLostOnDisconnect were lost, which covers all buffers between the two
// processes. A false report is cheap: the Raft leader probes the follower once. A missed report is
// worse: until the next heartbeat response, the leader keeps sending entries that the follower
// cannot append.
type lostAppendTracker struct {
	bytesAssumedLostOnDisconnect int
	raftGroupsToNotify           raftGroupSet
	// notifiedRaftGroups holds the Raft groups already reported during the current outage, so that
	// none is reported twice.
	notifiedRaftGroups map[uint64]struct{}
	// groupsWithRecentAppends holds the Raft groups whose append messages may still be in flight.
	// Index 0 has the Raft groups in the current window of sent data, and index 1 those in the
	// previous window. A window ends after bytesAssumedLostOnDisconnect bytes.
	groupsWithRecentAppends [recentAppendWindowCount]raftGroupSet
	bytesSentInWindow       int
}

// recordSentAppend records that a Raft group's append message of the given size was put into a
// frame for sending.
func (l *lostAppendTracker) recordSentAppend(group uint64, size int) {
	l.groupsWithRecentAppends[0].add(group)
	l.bytesSentInWindow += size
	if l.bytesSentInWindow >= l.bytesAssumedLostOnDisconnect {
		l.groupsWithRecentAppends[0], l.groupsWithRecentAppends[1] =
			l.groupsWithRecentAppends[1], l.groupsWithRecentAppends[0]
		l.groupsWithRecentAppends[0].reset()
		l.bytesSentInWindow = 0
	}
}

// recordDroppedAppend records that a Raft group's append message was dropped instead of queued,
// although the connection was up.
func (l *lostAppendTracker) recordDroppedAppend(group uint64) { l.raftGroupsToNotify.add(group) }

// recordAppendLostInOutage records that a Raft group lost an append message because the connection
// broke or was down. Each Raft group is reported only once until the next connection is
// established.
func (l *lostAppendTracker) recordAppendLostInOutage(group uint64) {
	if _, alreadyReported := l.notifiedRaftGroups[group]; alreadyReported {
		return
	}
	if l.notifiedRaftGroups == nil {
		l.notifiedRaftGroups = make(map[uint64]struct{})
	}
	l.notifiedRaftGroups[group] = struct{}{}
	l.raftGroupsToNotify.add(group)
}

func (l *lostAppendTracker) recordConnectionLost() {
	for i := range l.groupsWithRecentAppends {
		for _, group := range l.groupsWithRecentAppends[i].list {
			l.recordAppendLostInOutage(group)
		}
		l.groupsWithRecentAppends[i].reset()
	}
	l.bytesSentInWindow = 0
}

func (l *lostAppendTracker) resetNotifiedRaftGroups() { l.notifiedRaftGroups = nil }

func (l *lostAppendTracker) takeGroupsWithLostAppends() []uint64 {
	groups := l.raftGroupsToNotify.list
	l.raftGroupsToNotify = raftGroupSet{}
	slices.Sort(groups)
	return groups
}

// raftGroupSet is a set of Raft group IDs with a deterministic iteration order. As a fast path, add
// first compares the ID with the most recently added one, because consecutive appends often belong
// to the same Raft group.
type raftGroupSet struct {
	list    []uint64
	members map[uint64]struct{}
}

func (s *raftGroupSet) len() int { return len(s.list) }

func (s *raftGroupSet) add(group uint64) {
	if n := len(s.list); n > 0 && s.list[n-1] == group {
		return
	}
	if _, ok := s.members[group]; ok {
		return
	}
	if s.members == nil {
		s.members = make(map[uint64]struct{})
	}

	s.members[group] = struct{}{}
	s.list = append(s.list, group)
}

func (s *raftGroupSet) reset() {
	s.list = s.list[:0]
	s.members = nil
}
