package actors

import (
	"errors"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/multiraftd/multiraftd/raftcore"
)

// campaignsMax is how often a replica campaigns early before it waits for its election timeout like any other:
// its peers may not have spawned their replicas yet, or not have heard of the leader's end.
const campaignsMax = 10

// campaignSpacing is how many ticks lie between the early campaigns of two replicas, so that they do not
// split the vote: the timeouts of etcd/raft are drawn by lot for the same reason.
const campaignSpacing = 3

// candidacy decides when this replica stands for election without waiting for its election timeout.
type candidacy struct {
	*member
	campaigns  int                // early campaigns left, see campaign
	campaignIn int                // ticks until the next of them
	lostLeader raftcore.ReplicaID // for whose sake they are; 0 = none
}

// age passes time on to Raft, which may campaign in it, and then campaigns early if it is this replica's turn.
func (c *candidacy) age(ticks int) {
	if !c.inLine() && !c.hindered() {
		for range ticks {
			c.core.Tick()
		}
	}
	if c.campaigns > 0 {
		c.campaign(ticks)
	}
}

func (c *candidacy) underWay() bool { return c.campaigns > 0 }

func (c *candidacy) end() {}

// inLine says that this replica waits for its turn to campaign, or for an answer to its request for pre-votes. Then its
// election timeout does not run: it would cross the turns.
func (c *candidacy) inLine() bool {
	if c.campaigns == 0 {
		return false
	}
	st := c.core.Status()
	return st.Leader == 0 && st.Role != raftcore.Candidate
}

// hindered says that the node's log is more than an election timeout behind. This replica's own vote would be durable when
// nobody waits for it any more, and its first entry as a leader later still: it does not stand for election, by itself or
// because a leader hands over, and its election timeout does not run.
func (c *candidacy) hindered() bool {
	return c.leading == 0 && c.cfg.Backlog.Log() > c.cfg.ElectionTicks
}

// campaign campaigns without waiting for the election timeout, once per tick at most, while the group
// has no leader. A pre-vote changes nothing at who knows better.
func (c *candidacy) campaign(ticks int) {
	c.campaignIn -= ticks
	if c.campaignIn > 0 {
		return
	}
	st := c.core.Status()
	if st.Leader != 0 {
		c.campaigns = 0
		return
	}
	if st.Role == raftcore.Candidate || c.hindered() {
		return
	}
	c.campaigns--
	c.campaignIn = 1
	if err := c.core.Campaign(); err != nil {
		c.cfg.Logger.Warn("cannot start leader election", "group", c.cfg.Group, "err", err)
	}
}

// outdo takes a request for a vote while there is no leader. If this replica's log is longer, it has been asked in vain,
// and this replica steps in: that is about every second group when a node is lost under load, and each one in which
// the first voter was away before all nodes started again. Else it lets the other one try first: with thousands of
// elections at once one takes longer than the replicas wait for each other, and who then votes for himself leaves both
// without a majority until their election timeouts.
func (c *candidacy) outdo(m *raftpb.Message) {
	if t := m.GetType(); t != raftpb.MsgPreVote && t != raftpb.MsgVote || c.core.Status().Leader != 0 {
		return
	}
	last, err := c.log.LastIndex()
	if err != nil {
		return // the same as not having been asked: its turn comes
	}
	term, err := c.log.Term(last)
	switch {
	case err != nil: // likewise
	case term > m.GetLogTerm() || term == m.GetLogTerm() && last > m.GetIndex():
		c.stepIn(m.GetFrom())
	case m.GetType() == raftpb.MsgVote:
		c.campaigns = 0 // with the vote that it gets, the election timeout begins anew
	default:
		c.campaignIn = max(c.campaignIn, campaignSpacing)
	}
}

// stepIn campaigns in place of a voter that can't win. Several may be asked by it at the same time, and would split the
// vote, again and again (seed 340013316): so they take turns. To be asked once more counts as a tick: at the start of a
// node a replica may have none.
func (c *candidacy) stepIn(asker uint64) {
	lost := uint64(c.lostLeader)
	if c.campaigns == 0 {
		lost = 0
	}
	turn, ok := turnToCampaign(c.cfg.Group, c.state.ConfState.GetVoters(), uint64(c.log.Replica()), asker, lost)
	switch {
	case !ok:
	case c.campaigns == 0:
		c.campaigns, c.campaignIn = 1, turn*campaignSpacing
	default:
		c.campaignIn = min(c.campaignIn-1, turn*campaignSpacing)
	}
}

// nodeGone lets go of a leader whose process has ended, and campaigns: the first of the remaining voters after so many ticks,
// the others later, should the first have too short a log (see outdo). The first one is another in each group, so that no
// single node inherits all that another one led. Nothing is unsafe if the news is wrong: votes count as ever, and a leader
// that lives keeps its term unless a majority has let go of it.
func (c *candidacy) nodeGone(n raftcore.NodeID, after int) {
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
	if turn, ok := turnToCampaign(c.cfg.Group, c.state.ConfState.GetVoters(), uint64(c.log.Replica()), uint64(leader)); ok {
		c.campaigns, c.campaignIn, c.lostLeader = campaignsMax, after+turn*campaignSpacing, leader
	}
}

// turnToCampaign returns how many voters come before self, without those that can't win; false if self is none.
func turnToCampaign(g raftcore.GroupID, voters []uint64, self uint64, without ...uint64) (turn int, ok bool) {
	left := slices.DeleteFunc(slices.Clone(voters), func(id uint64) bool { return slices.Contains(without, id) })
	at := slices.Index(left, self)
	if at < 0 {
		return 0, false
	}
	return (at + int(g%raftcore.GroupID(len(left)))) % len(left), true
}
