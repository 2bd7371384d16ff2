package actors

import (
	"errors"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/multiraftd/multiraftd/raftcore"
)

// earlyCampaignsMax is how often a replica campaigns without waiting for its election timeout.
// Several attempts are needed because peers may not yet have started their replicas or noticed the
// leader's exit.
const earlyCampaignsMax = 10

// campaignStaggerTicks is the delay between the campaigns of two voters that have both lost their
// leader. Like etcd/raft's randomized timeouts, it avoids split votes.
const campaignStaggerTicks = 3

// campaigner starts early campaigns, which are elections that do not wait for the election timeout.
type campaigner struct {
	*sharedState
	campaignsLeft   int                // remaining attempts to campaign before the election timeout
	ticksToCampaign int                // ticks until the next attempt
	lostLeader      raftcore.ReplicaID // the leader whose exit triggered the campaigns, or 0
}

// advance ticks Raft, which may start an election, and then starts a scheduled campaign if one is
// due.
func (c *campaigner) advance(ticks int) {
	if !c.awaitingCampaign() && !c.diskBacklogged() {
		for range ticks {
			c.core.Tick()
		}
	}
	if c.campaignsLeft > 0 {
		c.campaign(ticks)
	}
}

func (c *campaigner) busy() bool { return c.campaignsLeft > 0 }

func (c *campaigner) shutdown() {}

// awaitingCampaign reports whether the replica is waiting for a scheduled campaign or for pre-vote
// responses. Its election timeout is paused meanwhile, so that the voters campaign one after
// another as scheduled.
func (c *campaigner) awaitingCampaign() bool {
	if c.campaignsLeft == 0 {
		return false
	}
	st := c.core.Status()
	return st.Leader == 0 && st.Role != raftcore.Candidate
}

// diskBacklogged reports whether this non-leader's log writes lag by more than an election timeout.
// Its own vote, and its first entry as leader, would become durable too late to be useful. It
// therefore pauses its election timeout and does not campaign, even for a leadership transfer.
func (c *campaigner) diskBacklogged() bool {
	return c.leaderTerm == 0 && c.cfg.Backlog.Log() > c.cfg.ElectionTicks
}

// campaign starts a scheduled campaign, at most once per tick, while the group has no leader. A
// needless campaign is harmless, because a pre-vote changes no state on peers.
func (c *campaigner) campaign(ticks int) {
	c.ticksToCampaign -= ticks
	if c.ticksToCampaign > 0 {
		return
	}
	st := c.core.Status()
	if st.Leader != 0 {
		c.campaignsLeft = 0
		return
	}
	if st.Role == raftcore.Candidate || c.diskBacklogged() {
		return
	}
	c.campaignsLeft--
	c.ticksToCampaign = 1
	if err := c.core.Campaign(); err != nil {
		c.cfg.Logger.Warn("cannot start leader election", "group", c.cfg.Group, "err", err)
	}
}

// onVoteRequest reacts to a vote or pre-vote request that arrives while there is no leader.
//
// If this replica's log is more up to date, it has rejected the candidate and campaigns instead.
// That happens in about half of the groups when a node fails under load, and in every group whose
// first voter was down before a full cluster restart.
//
// Otherwise it defers its own campaign. With thousands of concurrent elections, one can outlast the
// stagger, and a second candidate would split the vote until the election timeouts expire.
func (c *campaigner) onVoteRequest(m *raftpb.Message) {
	if t := m.GetType(); t != raftpb.MsgPreVote && t != raftpb.MsgVote || c.core.Status().Leader != 0 {
		return
	}
	last, err := c.log.LastIndex()
	if err != nil {
		// Without the last index the logs cannot be compared, so leave the schedule unchanged.
		return
	}
	term, err := c.log.Term(last)
	switch {
	case err != nil: // the logs cannot be compared; leave the schedule unchanged
	case term > m.GetLogTerm() || term == m.GetLogTerm() && last > m.GetIndex():
		c.campaignInstead(m.GetFrom())
	case m.GetType() == raftpb.MsgVote:
		c.campaignsLeft = 0 // granting the vote restarts the election timeout
	default:
		c.ticksToCampaign = max(c.ticksToCampaign, campaignStaggerTicks)
	}
}

// campaignInstead schedules a campaign because the given candidate's log is too old to win. Several
// voters may do this together, so they stagger their campaigns to avoid repeated split votes
// (simulator seed 340013316). Each repeated vote request shortens the delay by one tick, because a
// replica on a starting node may not receive ticks yet.
func (c *campaigner) campaignInstead(candidate uint64) {
	lost := uint64(c.lostLeader)
	if c.campaignsLeft == 0 {
		lost = 0
	}
	rank, ok := campaignRank(c.cfg.Group, c.state.ConfState.GetVoters(), uint64(c.log.Replica()), candidate, lost)
	switch {
	case !ok:
	case c.campaignsLeft == 0:
		c.campaignsLeft, c.ticksToCampaign = 1, rank*campaignStaggerTicks
	default:
		c.ticksToCampaign = min(c.ticksToCampaign-1, rank*campaignStaggerTicks)
	}
}

// onNodeGone handles the exit of node n's process. If the leader was on n, the replica forgets that
// leader and schedules a campaign without waiting for the election timeout.
//
// The first remaining voter campaigns after the given number of ticks, and the others follow in
// case its log is too short. The order differs per group, so that no single node inherits all
// leaderships.
//
// A false report is safe: a live leader keeps its term unless a majority has forgotten it.
func (c *campaigner) onNodeGone(n raftcore.NodeID, after int) {
	leader := c.core.Status().Leader
	if leader == 0 || c.nodeOf(leader) != n || leader == c.log.Replica() {
		return
	}
	if err := c.core.ForgetLeader(); err != nil {
		if !errors.Is(err, raftcore.ErrQuarantine) {
			c.cfg.Logger.Warn("Raft leader's process has exited, but this follower cannot start an early election", "group", c.cfg.Group, "err", err)
		}
		return
	}
	c.cfg.Counters.LeadersGone.Add(1)
	if rank, ok := campaignRank(c.cfg.Group, c.state.ConfState.GetVoters(), uint64(c.log.Replica()), uint64(leader)); ok {
		c.campaignsLeft, c.ticksToCampaign, c.lostLeader = earlyCampaignsMax, after+rank*campaignStaggerTicks, leader
	}
}

// campaignRank returns how many voters campaign before self, not counting those in without. It
// returns false if self is not an eligible voter.
func campaignRank(g raftcore.GroupID, voters []uint64, self uint64, without ...uint64) (rank int, ok bool) {
	left := slices.DeleteFunc(slices.Clone(voters), func(id uint64) bool { return slices.Contains(without, id) })
	at := slices.Index(left, self)
	if at < 0 {
		return 0, false
	}
	return (at + int(g%raftcore.GroupID(len(left)))) % len(left), true
}
