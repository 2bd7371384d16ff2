package actors

import (
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// commitRequester asks the leader for commit updates while this follower has readers. Without the
// request, readers would see a record only after the leader's next append or heartbeat (see
// replicationFilter). A lost request has the same effect, until the next one.
type commitRequester struct {
	*sharedState
	readWaiters *readWaiters

	requestTerm uint64 // term of the latest request
	// ticksUntilRenewal is the time until the request is repeated. The leader honors a request for
	// twice as long.
	ticksUntilRenewal int
}

// requestIfNeeded sends a request if a reader may be waiting for uncommitted entries. Call it after
// the status is published, because a new Watch relies on that status to wake the replica.
func (c *commitRequester) requestIfNeeded(st raftcore.Status) {
	awaitsCommit := st.Role == raftcore.Follower && st.Leader != 0 && st.LastIndex > st.Commit
	if !awaitsCommit || c.ticksUntilRenewal > 0 && c.requestTerm == st.Term {
		return
	}

	hasReaders := c.cfg.Status.watches.takeHadReaders() || len(c.readWaiters.waitingReads) > 0
	if !hasReaders {
		return
	}

	c.requestTerm = st.Term
	c.ticksUntilRenewal = c.cfg.ElectionTicks / 2
	c.cfg.Sender.SendControl(c.nodeOf(st.Leader), &raftv1.Control{
		Kind:      raftv1.Control_KIND_COMMIT_WANTED,
		GroupId:   uint64(c.cfg.Group),
		ReplicaId: uint64(c.log.Replica()),
	})
}

// recordTicks must also count the ticks for which the follower was quiesced. The leader may have
// been awake at those ticks, so the request would otherwise expire unnoticed.
func (c *commitRequester) recordTicks(ticks int) {
	c.ticksUntilRenewal = max(0, c.ticksUntilRenewal-ticks)
}
