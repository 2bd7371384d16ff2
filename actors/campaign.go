package actors

import (
	"errors"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/multiraftd/multiraftd/raftcore"
)

// earlyCampaignAttemptsMax is the number of times a replica tries to start an election before its
// election timeout expires. One attempt is not enough: peers may not have started their replicas
// yet, or may not have noticed that the leader's process has exited.
const earlyCampaignAttemptsMax = 10

// campaignStaggerTicks is the delay between one voter's campaign and the next voter's, after the
// leader is lost. Like Raft's randomized election timeouts, the delay avoids split votes.
const campaignStaggerTicks = 3

// overloadTickSlowdown is the factor by which Raft's clock slows down on an overloaded node.
const overloadTickSlowdown = 3

// campaigner starts early campaigns, which are elections that do not wait for the election timeout.
type campaigner struct {
	*sharedState
	campaignAttemptsLeft int // attempts left before the election timeout
	ticksUntilCampaign   int // ticks until the next attempt
	// exitedLeader is the previous leader if this replica is campaigning because that leader's
	// process has exited. Otherwise it is 0.
	exitedLeader raftcore.ReplicaID
	// ticksIgnoredInOverload counts the ticks that were not passed to Raft because the node is
	// overloaded. It restarts at 0 whenever Raft is ticked.
	ticksIgnoredInOverload int
	// campaignsWhenWoken is true for a first voter that has started, until the Raft group has a leader
	// or another voter campaigns.
	campaignsWhenWoken bool
}

// scheduleStartupCampaign makes the first voter of a new Raft group campaign immediately. The first
// voter of the metadata Raft group campaigns when another voter wakes it, or immediately if there is
// no other voter. The Router paces the campaigns of all other replicas.
func (c *campaigner) scheduleStartupCampaign() {
	voters := c.appliedState.ConfState.GetVoters()
	isFirstMetadataVoter := c.cfg.Group == raftcore.MetadataGroup && len(voters) > 0 &&
		slices.Min(voters) == uint64(c.log.Replica())

	c.campaignsWhenWoken = c.cfg.Campaign || isFirstMetadataVoter
	if c.cfg.Campaign || isFirstMetadataVoter && len(voters) == 1 {
		c.campaignAttemptsLeft = earlyCampaignAttemptsMax
	}
}

// onWoken adds an attempt to campaign now. Another voter has just started, and may have missed the
// earlier attempts.
func (c *campaigner) onWoken() {
	if c.campaignsWhenWoken && (c.campaignAttemptsLeft == 0 || c.ticksUntilCampaign > 0) {
		c.campaignAttemptsLeft++
		c.ticksUntilCampaign = 0
	}
}

// advanceTicks ticks Raft, which may start an election, and then starts a scheduled campaign if one
// is due.
func (c *campaigner) advanceTicks(ticks int) {
	c.campaignsWhenWoken = c.campaignsWhenWoken && c.raftCore.Status().Leader == 0
	ticks = c.ticksToPassToRaft(ticks)
	if ticks > 0 && !c.isEarlyCampaignPending() && !c.isDiskBacklogged() {
		c.raftCore.Tick()
	}
	if c.campaignAttemptsLeft > 0 {
		c.campaignIfDue(ticks)
	}
}

// ticksToPassToRaft returns how many of the pending ticks Raft should receive. Raft uses ticks for
// heartbeats and election timeouts.
//
// Raft receives at most one tick per event loop iteration. Several pending ticks mean that the
// replica had to wait for a CPU. Its peers' messages are then probably late too, so timeouts must
// stretch with the delay.
//
// On an overloaded node, Raft receives only one in overloadTickSlowdown ticks, because one network
// round trip includes several waits for a CPU. At the normal rate, heartbeats and repeated
// campaigns would take CPU time from the elections in progress. The leader of the metadata Raft
// group is exempt, and keeps its heartbeat interval.
func (c *campaigner) ticksToPassToRaft(ticks int) int {
	isMetadataLeader := c.cfg.Group == raftcore.MetadataGroup && c.leaderTerm != 0
	if ticks == 0 || !c.cfg.Backlog.Overloaded() || isMetadataLeader {
		return min(ticks, 1)
	}

	c.ticksIgnoredInOverload++
	if c.ticksIgnoredInOverload < overloadTickSlowdown {
		return 0
	}

	c.ticksIgnoredInOverload = 0
	return 1
}

func (c *campaigner) hasPendingWork() bool { return c.campaignAttemptsLeft > 0 }

func (c *campaigner) shutdown() {}

// isEarlyCampaignPending reports whether the replica has scheduled a campaign ahead of its election
// timeout, and is waiting for it to start or for pre-vote responses. The election timeout is paused
// meanwhile. Otherwise it could fire out of turn, while another voter is campaigning.
func (c *campaigner) isEarlyCampaignPending() bool {
	if c.campaignAttemptsLeft == 0 {
		return false
	}
	st := c.raftCore.Status()
	return st.Leader == 0 && st.Role != raftcore.Candidate
}

// isDiskBacklogged reports whether this replica should avoid campaigning because the node's disk is
// too slow. That is the case for a non-leader whose node's log writes wait longer than an election
// timeout. Its own vote, and its first entry as leader, would become durable too late to be useful.
// Such a replica pauses its election timeout and does not campaign, even for a leadership transfer.
func (c *campaigner) isDiskBacklogged() bool {
	return c.leaderTerm == 0 && c.cfg.Backlog.Log() > c.cfg.ElectionTicks
}

// campaignIfDue starts a scheduled election if its delay has passed and the Raft group has no
// leader. It makes at most one attempt per tick. An unnecessary attempt is harmless, because a
// pre-vote changes no state on peers.
func (c *campaigner) campaignIfDue(ticks int) {
	c.ticksUntilCampaign -= ticks
	if c.ticksUntilCampaign > 0 {
		return
	}

	st := c.raftCore.Status()
	if st.Leader != 0 {
		c.campaignAttemptsLeft = 0
		return
	}
	if st.Role == raftcore.Candidate || c.isDiskBacklogged() {
		return
	}

	c.campaignAttemptsLeft--
	c.ticksUntilCampaign = 1
	if err := c.raftCore.Campaign(); err != nil {
		c.cfg.Logger.Warn("cannot start leader election", "group", c.cfg.Group, "err", err)
	}
}

// onVoteRequest adjusts this replica's scheduled campaign when a vote or pre-vote request arrives
// and there is no leader.
//
// If this replica's log is more up to date than the candidate's, it rejects the candidate and
// campaigns itself. When a node fails under load, that happens in about half of the Raft groups. It
// also happens after a full cluster restart, if the first candidate was down before the restart.
//
// Otherwise this replica postpones its own campaign, so that the candidate can finish. With
// thousands of concurrent elections, an election can take longer than the planned gap between two
// voters' campaigns (campaignStaggerTicks). A second candidate would split the vote, and the Raft
// group would have no leader until the election timeouts expire.
func (c *campaigner) onVoteRequest(m *raftpb.Message) {
	if t := m.GetType(); t != raftpb.MsgPreVote && t != raftpb.MsgVote || c.raftCore.Status().Leader != 0 {
		return
	}
	c.campaignsWhenWoken = false

	last, err := c.log.LastIndex()
	if err != nil {
		// This replica's log cannot be compared with the candidate's, so keep any scheduled
		// campaign.
		return
	}

	term, err := c.log.Term(last)
	switch {
	case err != nil: // the logs cannot be compared; keep any scheduled campaign
	case term > m.GetLogTerm() || term == m.GetLogTerm() && last > m.GetIndex():
		c.campaignInsteadOfCandidate(m.GetFrom())
	case m.GetType() == raftpb.MsgVote:
		// Cancel the scheduled campaign. Granting the vote restarts the election timeout.
		c.campaignAttemptsLeft = 0
	default:
		c.ticksUntilCampaign = max(c.ticksUntilCampaign, campaignStaggerTicks)
	}
}

// campaignInsteadOfCandidate schedules this replica's own campaign after a vote request from a
// candidate whose log is too old to win. Other voters may do the same, so each voter uses a
// different delay to avoid repeated split votes (simulator seed 340013316).
//
// Each further vote request counts as one tick of the delay. A replica may receive no real ticks
// while its node is starting, and would otherwise never campaign.
func (c *campaigner) campaignInsteadOfCandidate(candidate uint64) {
	lost := uint64(c.exitedLeader)
	if c.campaignAttemptsLeft == 0 {
		lost = 0
	}

	rank, ok := positionInCampaignOrder(c.cfg.Group, c.appliedState.ConfState.GetVoters(), uint64(c.log.Replica()),
		candidate, lost)
	switch {
	case !ok:
	case c.campaignAttemptsLeft == 0:
		c.campaignAttemptsLeft = 1
		c.ticksUntilCampaign = rank * campaignStaggerTicks
	default:
		c.ticksUntilCampaign = min(c.ticksUntilCampaign-1, rank*campaignStaggerTicks)
	}
}

// onNodeExited handles a report that node n's process has exited. If the leader was on node n, this
// replica schedules a campaign without waiting for the election timeout.
//
// The remaining voters campaign one after another, because the first may have too short a log to
// win. The first voter waits delayTicks. The order differs between Raft groups, so that the new
// leaders are spread over the nodes.
//
// A false report is safe: a live leader keeps its term unless a majority stops following it.
func (c *campaigner) onNodeExited(n raftcore.NodeID, delayTicks int) {
	leader := c.raftCore.Status().Leader
	if leader == 0 || c.nodeOf(leader) != n || leader == c.log.Replica() {
		return
	}

	if err := c.raftCore.ForgetLeader(); err != nil {
		if !errors.Is(err, raftcore.ErrReplicaQuarantined) {
			c.cfg.Logger.Warn("Raft leader's process has exited, but this follower cannot start an early election",
				"group", c.cfg.Group, "err", err)
		}
		return
	}

	c.cfg.Counters.LeaderExits.Add(1)
	rank, ok := positionInCampaignOrder(c.cfg.Group, c.appliedState.ConfState.GetVoters(),
		uint64(c.log.Replica()), uint64(leader))
	if ok {
		c.campaignAttemptsLeft = earlyCampaignAttemptsMax
		c.ticksUntilCampaign = delayTicks + rank*campaignStaggerTicks
		c.exitedLeader = leader
	}
}

// positionInCampaignOrder returns the number of voters that campaign before the voter self. Voters
// listed in excluded do not campaign. ok is false if self is excluded or is not a voter.
func positionInCampaignOrder(g raftcore.GroupID, voters []uint64, self uint64, excluded ...uint64) (rank int, ok bool) {
	left := slices.DeleteFunc(slices.Clone(voters), func(id uint64) bool { return slices.Contains(excluded, id) })
	at := slices.Index(left, self)
	if at < 0 {
		return 0, false
	}
	return (at + int(g%raftcore.GroupID(len(left)))) % len(left), true
}
