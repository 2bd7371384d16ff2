package coordinator

// pendingJoin is a member ID that a client has received with ErrMemberIDRequired, and has not joined
// with yet.
type pendingJoin struct {
	group    *classicGroup
	memberID string
	timeout  *timer
}

// pendingJoinBytes includes a classicGroup, because the join may be the only one of its group.
const pendingJoinBytes = 896

func (j *pendingJoin) memoryBytes() int64 {
	return pendingJoinBytes + int64(len(j.group.id)+len(j.memberID))
}

// issueMemberID replies with a new member ID and ErrMemberIDRequired. The client must join again
// with that ID within its session timeout.
//
// If there are too many such IDs, the oldest is abandoned. A working client uses its ID within one
// round trip, and asks for another if it is too late.
func (g *classicGroup) issueMemberID(r *JoinRequest) {
	c := g.coordinator
	j := &pendingJoin{group: g, memberID: r.GeneratedMemberID}
	g.removePendingJoin(j.memberID)
	j.timeout = c.scheduleAfter(r.SessionTimeoutMillis, func() { g.abandonPendingJoin(j.memberID) })
	g.pendingMemberIDs[j.memberID] = c.pendingJoins.PushBack(j)
	c.pendingJoinBytes += j.memoryBytes()
	r.Reply(JoinResponse{MemberID: j.memberID}, ErrMemberIDRequired)

	for c.pendingJoins.Len() > 1 && c.hasTooManyPendingJoins() {
		oldest := c.pendingJoins.Front().Value.(*pendingJoin)
		oldest.group.abandonPendingJoin(oldest.memberID)
	}
}

func (c *Coordinator) hasTooManyPendingJoins() bool {
	return c.pendingJoins.Len() > c.limits.Members ||
		c.memberMemory.bytesMax > 0 && c.pendingJoinBytes > c.memberMemory.reserveBytes()
}

func (g *classicGroup) removePendingJoin(memberID string) {
	if e := g.pendingMemberIDs[memberID]; e != nil {
		c := g.coordinator
		j := c.pendingJoins.Remove(e).(*pendingJoin)
		c.pendingJoinBytes -= j.memoryBytes()
		c.cancel(j.timeout)
		delete(g.pendingMemberIDs, memberID)
	}
}

// abandonPendingJoin stops waiting for a member.
func (g *classicGroup) abandonPendingJoin(memberID string) {
	g.removePendingJoin(memberID)
	g.maybeCompleteJoin()
	g.dropFromMemoryIfEmpty()
}
